//! The CEL environment: declared variables, types, and the functions of `data/functions.txt`.
//!
//! # Invariants
//! - Functions are data, in upstream's order, which decides among overloads.
//! - The available functions depend on the compatibility version; see [`EnvType`].
//!
//! Source: k8s.io/apiserver, pkg/cel/environment/base.go; cel-go, checker/env.go.

use std::sync::{Arc, OnceLock};

use hashbrown::HashMap;

use crate::call::{self, Run};
use crate::types::{Type, split};

/// A function overload.
#[derive(Debug)]
pub(crate) struct Overload {
    pub(crate) id: &'static str,
    pub(crate) is_member: bool,
    pub(crate) arguments: Vec<Type>,
    pub(crate) result: Type,
    library: Library,
    /// The implementation; none if the function has one for all overloads.
    pub(crate) run: Option<Run>,
}

/// Functions that only some environments have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Library {
    Base,
    /// Added by the newest minor: only for stored expressions.
    Stored,
    /// For patches.
    Patch,
}

fn functions() -> &'static HashMap<&'static str, Vec<Overload>> {
    static FUNCTIONS: OnceLock<HashMap<&'static str, Vec<Overload>>> = OnceLock::new();
    FUNCTIONS.get_or_init(|| {
        let mut functions: HashMap<&'static str, Vec<Overload>> = HashMap::new();
        for line in include_str!("../data/functions.txt").lines().filter(|line| !line.starts_with('#')) {
            let (head, rest) = line.split_once(" (").expect("a line has arguments");
            let [library, name, style, id] = head.split(' ').collect::<Vec<_>>()[..] else {
                unreachable!("a line begins with four words: {line}")
            };
            let end = rest.rfind(") ").expect("a line has a result");
            let library = match library {
                "base" => Library::Base,
                "stored" => Library::Stored,
                _ => Library::Patch,
            };
            let arguments: Vec<Type> = split(&rest[..end]).into_iter().map(Type::read).collect();
            let result = Type::read(&rest[end + 2..]);
            let run = call::run(id);
            let overload = Overload { id, is_member: style == "member", arguments, result, library, run };
            functions.entry(name).or_default().push(overload);
        }
        functions
    })
}

/// For which expressions an environment is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EnvType {
    /// Being created or changed: the previous minor must understand them too.
    NewExpressions,
    /// Accepted earlier; they must keep working.
    StoredExpressions,
}

/// The fields of a type.
pub type Fields = HashMap<String, Type>;

/// The variables, types and functions available to an expression.
#[derive(Clone, Debug)]
pub struct Environment {
    env_type: EnvType,
    variables: HashMap<String, Type>,
    objects: Arc<HashMap<Arc<str>, Arc<Fields>>>,
    patches: bool,
    binds: bool,
}

impl Environment {
    /// An environment without variables.
    pub fn new(env_type: EnvType) -> Environment {
        let (variables, objects) = (HashMap::new(), Arc::default());
        Environment { env_type, variables, objects, patches: false, binds: false }
    }

    /// Adds a variable.
    pub fn with(mut self, name: &str, of: Type) -> Environment {
        self.variables.insert(name.to_owned(), of);
        self
    }

    /// Adds a type with fields.
    pub fn with_object(mut self, name: &str, fields: Fields) -> Environment {
        self.add_object(name, fields);
        self
    }

    pub(crate) fn add_object(&mut self, name: &str, fields: Fields) {
        Arc::make_mut(&mut self.objects).insert(name.into(), Arc::new(fields));
    }

    pub(crate) fn with_fields(
        mut self,
        name: &'static str,
        fields: impl Iterator<Item = (String, Type)>,
    ) -> Environment {
        self.add_object(name, fields.collect());
        self
    }

    /// Adds the types and functions that patches are made of: `Object{..}`, `JSONPatch{..}`.
    pub fn with_patches(mut self) -> Environment {
        self.patches = true;
        self
    }

    /// Adds `cel.bind`.
    pub(crate) fn with_bindings(mut self) -> Environment {
        self.binds = true;
        self
    }

    pub(crate) fn binds(&self) -> bool {
        self.binds
    }

    /// A function's overloads.
    pub(crate) fn function(&self, name: &str) -> Option<Vec<&'static Overload>> {
        let known = |overload: &&Overload| match overload.library {
            Library::Base => true,
            Library::Stored => self.env_type == EnvType::StoredExpressions,
            Library::Patch => self.patches,
        };
        // Deprecated operator names, which can no longer be used.
        if matches!(name, "__not_strictly_false__" | "_in_") {
            return None;
        }
        let all = functions().get(name.strip_prefix('.').unwrap_or(name))?;
        let list: Vec<_> = all.iter().filter(known).collect();
        (!list.is_empty()).then_some(list)
    }

    pub(crate) fn variable(&self, name: &str) -> Option<&Type> {
        self.variables.get(name.strip_prefix('.').unwrap_or(name))
    }

    /// Resolves a type name, used as a value or in an object literal.
    pub(crate) fn type_named(&self, name: &str) -> Option<Type> {
        Some(match name.strip_prefix('.').unwrap_or(name) {
            "bool" => Type::Bool,
            "bytes" => Type::Bytes,
            "double" => Type::Double,
            "int" => Type::Int,
            "uint" => Type::Uint,
            "string" => Type::String,
            "null_type" => Type::Null,
            "list" => Type::list(Type::Dyn),
            "map" => Type::map(Type::Dyn, Type::Dyn),
            "type" => Type::Type(None),
            "google.protobuf.Duration" | "duration" => Type::Duration,
            "google.protobuf.Timestamp" | "timestamp" => Type::Timestamp,
            "net.IP" => Type::Opaque("net.IP"),
            "net.CIDR" => Type::Opaque("net.CIDR"),
            "optional_type" => Type::Optional(Arc::new(Type::Dyn)),
            name if self.objects.contains_key(name) || self.is_patch(name) => Type::object(name),
            _ => return None,
        })
    }

    fn is_patch(&self, name: &str) -> bool {
        self.patches && (matches!(name, "Object" | "JSONPatch") || name.starts_with("Object."))
    }

    /// The type of a field; none if the type has no such field.
    pub(crate) fn field(&self, of: &str, name: &str) -> Option<Type> {
        if self.is_patch(of) {
            return Some(match (of, name) {
                ("JSONPatch", "op" | "path" | "from") => Type::String,
                _ => Type::Dyn,
            });
        }
        self.objects.get(of)?.get(name).cloned()
    }
}
