//! The Common Expression Language as Kubernetes configures it, with upstream's functions, errors and costs.
//!
//! # Invariants
//! - Pure, without IO and clock.
//! - An evaluation has a cost limit, and the work follows the cost.
//! - Results are cel-go's: they are recorded in `tests/recorded` and replayed.
//!
//! Source: github.com/google/cel-go; k8s.io/apiserver, pkg/cel.

pub mod access;
pub mod admission;
mod call;
mod check;
mod compile;
mod declare;
mod declared;
pub mod devices;
mod estimate;
mod expression;
mod functions;
mod map;
mod program;
mod source;
mod spelled;
mod syntax;
mod tree;
mod types;
mod value;

pub use compile::{Checked, Compiled, Refusal};
pub use declare::{Age, Environment, Fields as FieldTypes};
pub use declared::{Declared, Identity};
pub use estimate::{Range, Sizes};
/// String formats shared with CRD schema validation.
pub mod forms {
    pub use crate::functions::named::{is_date, is_datetime, is_uuid};
    pub use crate::functions::wordy::nanoseconds;
}
pub use functions::authorize::{Authorization, Decision, Judge, Question};
pub use functions::regular::pattern;
pub use map::Map;
pub use program::{COST_MOST, Evaluation, Program, Scope};
pub use source::Issues;
pub use spelled::identifier_of;
pub use syntax::RESERVED;
pub use tree::{Fields, Items, misnamed, tree_of};
pub use types::Type;
pub use value::{Failure, List, Outcome, Value};
