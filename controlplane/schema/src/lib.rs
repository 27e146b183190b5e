//! The kinds of Kubernetes as data, and the codecs that this data drives: JSON, YAML and protobuf, byte for byte.
//!
//! Owns the table of types, fields and resources ([`table`]); the tree of an object ([`value`]); one codec per wire form
//! ([`json`], [`proto`], [`yaml`]), the hand-written types ([`special`]) and the way from stored protobuf to JSON without a tree
//! ([`transcode`]).
//!
//! # Invariants
//! - No IO, no clock, no async.
//! - The text of an error that reaches a client is upstream's.
//!
//! Source: the Go modules k8s.io/api and k8s.io/apimachinery, whose struct tags the table records.

pub mod codec;
pub mod json;
mod maps;
pub mod names;
pub mod proto;
pub mod special;
pub mod table;
pub mod text;
pub mod transcode;
pub mod value;
pub mod yaml;

pub use keelson_go as go;
pub use table::{Schema, Table};
pub use text::Text;
pub use value::{Object, Value};
