//! The CEL environment and cost limit of DRA device selectors.
//!
//! # Invariants
//! - An expression that could exceed the scheduler's cost limit per device is rejected when it is written.
//!
//! Source: k8s.io/dynamic-resource-allocation, cel/compile.go; k8s.io/api, resource/v1/types.go.

use std::sync::LazyLock;

use keelson_schema::Text;

use crate::compile::CompileError;
use crate::environment::{EnvType, Environment};
use crate::estimate::{Range, SizeEstimator};
use crate::program::PER_CALL_COST_LIMIT;
use crate::types::Type;

/// Attributes of a device, and its capacities.
const ENTRIES_MAX: u64 = 32;
const DOMAIN_LENGTH_MAX: u64 = 63;
const NAME_LENGTH_MAX: u64 = 32;
const VALUE_LENGTH_MAX: u64 = 64;

/// The environment of selectors.
pub fn environment() -> Environment {
    let entries = |of: Type| Type::map(Type::String, Type::map(Type::String, of));
    let fields = [
        ("driver", Type::String),
        ("allowMultipleAllocations", Type::Bool),
        ("attributes", entries(Type::Any)),
        ("capacity", entries(Type::object("kubernetes.Quantity"))),
    ];
    let fields = fields.map(|(name, of)| (name.to_owned(), of)).into_iter().collect();
    let device = "kubernetes.DRADevice";
    Environment::new(EnvType::NewExpressions)
        .with("device", Type::object(device))
        .with_object(device, fields)
        .with_bindings()
}

/// The size estimator for a device's fields.
#[derive(Clone, Copy, Debug)]
struct Device;

impl SizeEstimator for Device {
    fn size(&self, path: &[Text]) -> Option<Range> {
        let path: Vec<&str> = path.iter().map(|part| &**part).collect();
        let max = match path[..] {
            ["device"] => 0,
            ["device", "driver"] => DOMAIN_LENGTH_MAX,
            ["device", "allowMultipleAllocations"] => 1,
            ["device", "attributes" | "capacity"]
            | ["device", "attributes" | "capacity", "@values" | "@items"] => ENTRIES_MAX,
            ["device", "attributes" | "capacity", "@keys"] => DOMAIN_LENGTH_MAX,
            ["device", "attributes" | "capacity", "@values" | "@items", "@keys"] => NAME_LENGTH_MAX,
            ["device", "attributes", "@values" | "@items", _] => VALUE_LENGTH_MAX,
            ["device", "capacity", "@values" | "@items", "@values" | "@items"] => 0,
            _ => return None,
        };
        Some(Range { min: 0, max })
    }
}

/// Why a selector is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SelectorError {
    /// It does not compile.
    Compile(CompileError),
    /// Its estimated cost exceeds the limit.
    TooComplex,
}

/// Checks a selector.
///
/// # Errors
/// It does not compile, or could cost too much.
pub fn check(text: &str) -> Result<(), SelectorError> {
    static ENVIRONMENT: LazyLock<Environment> = LazyLock::new(environment);
    let compiled = ENVIRONMENT.compile(text, &[]).map_err(SelectorError::Compile)?;
    let found = compiled.checked.output();
    if !matches!(found, Type::Bool | Type::Any) {
        let text = format!("must evaluate to bool or the unknown type, not {found}");
        return Err(SelectorError::Compile(CompileError::Invalid(text)));
    }
    if compiled.checked.cost(&Device).max > PER_CALL_COST_LIMIT {
        Err(SelectorError::TooComplex)
    } else {
        Ok(())
    }
}
