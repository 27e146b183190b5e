//! The kinds of Kubernetes as data, and the codecs that this data drives: JSON, YAML and protobuf, byte for byte.
//!
//! [`table`] has the types, fields and resources, [`value`] the tree of an object. [`json`], [`proto`] and [`yaml`] are the
//! codecs, [`special`] the types with custom marshalling. [`transcode`] turns stored protobuf into JSON without a tree.
//! [`selector`], [`resource`] and [`field`] are what clients share with the server.
//!
//! # Invariants
//! - No IO, no clock, no async.
//! - The text of an error that reaches a client is upstream's.
//!
//! Source: the Go modules k8s.io/api and k8s.io/apimachinery, whose struct tags the table records.

pub mod codec;
pub mod field;
pub mod json;
mod maps;
pub mod names;
pub mod proto;
pub mod resource;
pub mod selector;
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
