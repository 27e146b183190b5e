//! FlowSchema matching: a request's priority level and flow distinguisher, as pure functions.
//!
//! Source: k8s.io/apiserver `util/flowcontrol/rule.go`.

use keelson_schema::{Object, Value};

use super::{CATCH_ALL, EXEMPT};
use crate::access::authorize::{Attributes, contains_or_wildcard};
use crate::access::review::listed;
use crate::access::{AUTHENTICATED, Identity, MASTERS, UNAUTHENTICATED};

const ALL: &str = "*";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FlowSchema {
    pub(super) name: String,
    pub(super) uid: String,
    /// Name of its level.
    pub(super) level: String,
    /// Lower ones are tried first.
    pub(super) precedence: i64,
    distinguisher: Distinguisher,
    rules: Vec<Rule>,
}

/// The `distinguisherMethod`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Distinguisher {
    Nothing,
    User,
    Namespace,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    subjects: Vec<Subject>,
    resources: Vec<Resources>,
    /// Verbs and paths.
    urls: Vec<(Vec<String>, Vec<String>)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Subject {
    User(String),
    Group(String),
    /// Namespace and name.
    Account(String, String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Resources {
    verbs: Vec<String>,
    groups: Vec<String>,
    resources: Vec<String>,
    namespaces: Vec<String>,
    /// `clusterScope`.
    cluster: bool,
}

fn text(object: Option<&Object>, name: &str) -> String {
    object.and_then(|object| object.str(name)).unwrap_or_default().to_owned()
}

fn objects<T>(object: &Object, name: &str, read: impl Fn(&Object) -> T) -> Vec<T> {
    object.list(name).iter().filter_map(Value::as_object).map(read).collect()
}

impl FlowSchema {
    /// Reads a FlowSchema.
    pub(super) fn of(object: &Object) -> FlowSchema {
        let (metadata, none) = (object.object("metadata"), Object::new());
        let spec = object.object("spec").unwrap_or(&none);
        FlowSchema {
            name: text(metadata, "name"),
            uid: text(metadata, "uid"),
            level: text(spec.object("priorityLevelConfiguration"), "name"),
            precedence: spec.get("matchingPrecedence").and_then(Value::as_i64).unwrap_or_default(),
            distinguisher: match text(spec.object("distinguisherMethod"), "type").as_str() {
                "ByUser" => Distinguisher::User,
                "ByNamespace" => Distinguisher::Namespace,
                _ => Distinguisher::Nothing,
            },
            rules: objects(spec, "rules", Rule::of),
        }
    }

    /// The mandatory `exempt` schema, for `system:masters`.
    pub(super) fn exempt() -> FlowSchema {
        FlowSchema::own(EXEMPT, 1, Distinguisher::Nothing, &[MASTERS])
    }

    /// The mandatory `catch-all` schema.
    pub(super) fn catch_all() -> FlowSchema {
        FlowSchema::own(CATCH_ALL, 10_000, Distinguisher::User, &[UNAUTHENTICATED, AUTHENTICATED])
    }

    fn own(name: &str, precedence: i64, distinguisher: Distinguisher, groups: &[&str]) -> FlowSchema {
        let all = || vec![ALL.to_owned()];
        let resources =
            Resources { verbs: all(), groups: all(), resources: all(), namespaces: all(), cluster: true };
        let rule = Rule {
            subjects: groups.iter().map(|group| Subject::Group((*group).to_owned())).collect(),
            resources: vec![resources],
            urls: vec![(all(), all())],
        };
        let (name, uid) = (name.to_owned(), String::new());
        FlowSchema { level: name.clone(), name, uid, precedence, distinguisher, rules: vec![rule] }
    }

    pub(super) fn matches(&self, caller: &Identity, attributes: &Attributes) -> bool {
        self.rules.iter().any(|rule| rule.matches(caller, attributes))
    }

    pub(super) fn flow_distinguisher<'a>(&self, caller: &'a Identity, attributes: &'a Attributes) -> &'a str {
        match self.distinguisher {
            Distinguisher::Nothing => "",
            Distinguisher::User => &caller.user,
            Distinguisher::Namespace => &attributes.namespace,
        }
    }
}

impl Rule {
    fn of(object: &Object) -> Rule {
        Rule {
            subjects: objects(object, "subjects", Subject::of).into_iter().flatten().collect(),
            resources: objects(object, "resourceRules", Resources::of),
            urls: objects(object, "nonResourceRules", |rule| {
                (listed(rule, "verbs"), listed(rule, "nonResourceURLs"))
            }),
        }
    }

    fn matches(&self, caller: &Identity, attributes: &Attributes) -> bool {
        self.subjects.iter().any(|subject| subject.is(caller))
            && if attributes.is_resource {
                self.resources.iter().any(|held| held.matches(attributes))
            } else {
                self.urls.iter().any(|(verbs, urls)| {
                    contains_or_wildcard(verbs, &attributes.verb)
                        && urls.iter().any(|url| covers(url, &attributes.path))
                })
            }
    }
}

impl Subject {
    fn of(object: &Object) -> Option<Subject> {
        let name = |part: &str| text(object.object(part), "name");
        Some(match object.str("kind")? {
            "User" => Subject::User(name("user")),
            "Group" => Subject::Group(name("group")),
            "ServiceAccount" => {
                Subject::Account(text(object.object("serviceAccount"), "namespace"), name("serviceAccount"))
            }
            _ => return None,
        })
    }

    fn is(&self, caller: &Identity) -> bool {
        match self {
            Subject::User(name) => name == ALL || *name == caller.user,
            Subject::Group(name) => name == ALL || caller.is_in_group(name),
            Subject::Account(namespace, name) => {
                let account = caller.user.strip_prefix("system:serviceaccount:");
                let account =
                    account.and_then(|rest| rest.strip_prefix(namespace.as_str())?.strip_prefix(':'));
                account.is_some_and(|account| name == ALL || account == name)
            }
        }
    }
}

impl Resources {
    fn of(object: &Object) -> Resources {
        Resources {
            verbs: listed(object, "verbs"),
            groups: listed(object, "apiGroups"),
            resources: listed(object, "resources"),
            namespaces: listed(object, "namespaces"),
            cluster: object.get("clusterScope").and_then(Value::as_bool).unwrap_or_default(),
        }
    }

    fn matches(&self, attributes: &Attributes) -> bool {
        let is_named = match attributes.subresource.as_str() {
            "" => contains_or_wildcard(&self.resources, &attributes.resource),
            below => contains_or_wildcard(&self.resources, &format!("{}/{below}", attributes.resource)),
        };
        let is_here = if attributes.namespace.is_empty() {
            self.cluster
        } else {
            contains_or_wildcard(&self.namespaces, &attributes.namespace)
        };
        is_named
            && is_here
            && contains_or_wildcard(&self.verbs, &attributes.verb)
            && contains_or_wildcard(&self.groups, &attributes.group)
    }
}

/// A path covers those below it, with a star at its end or without.
fn covers(url: &str, path: &str) -> bool {
    let above = url.strip_suffix('*').unwrap_or(url);
    let above = above.strip_suffix('/').unwrap_or(above);
    url == ALL || url == path || path.strip_prefix(above).is_some_and(|rest| rest.starts_with('/'))
}
