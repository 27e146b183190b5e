//! The Common Expression Language as Kubernetes configures it, with upstream's functions, errors and costs.
//!
//! # Invariants
//! - Pure, without IO and clock.
//! - An evaluation has a cost limit, and the work follows the cost.
//! - Results are cel-go's: they are recorded in `tests/recorded` and replayed.
//!
//! Source: github.com/google/cel-go; k8s.io/apiserver, pkg/cel.

pub mod admission;
mod ast;
pub mod auth;
mod call;
mod check;
mod compile;
mod decl_type;
pub mod devices;
mod environment;
mod escaping;
mod estimate;
mod functions;
mod map;
mod program;
mod source;
mod syntax;
mod tree;
mod types;
mod value;

pub use compile::{Checked, CompileError, Compiled};
pub use decl_type::{DeclType, ListSemantics};
pub use environment::{EnvType, Environment, Fields as FieldTypes};
pub use estimate::{Range, SizeEstimator};
/// String formats shared with CRD schema validation.
pub mod formats {
    pub use crate::functions::named_format::{is_date, is_datetime, is_uuid};
    pub use crate::functions::strfmt::parse_duration;
}
pub use escaping::escape_identifier;
pub use functions::authz::{Authorization, AuthzCheck, CelAuthorizer, Decision};
pub use map::Map;
pub use program::{CelActivation, Evaluation, PER_CALL_COST_LIMIT, Program};
pub use source::Issues;
pub use syntax::RESERVED;
pub use tree::{Fields, Items, check_type_names, to_tree};
pub use types::Type;
pub use value::{EvalError, List, Value, ValueResult};
