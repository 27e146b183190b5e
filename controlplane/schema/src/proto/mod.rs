//! Protobuf as Kubernetes stores and sends it.
//!
//! # Invariants
//! - What the generated Go code writes for a struct is what the encoder writes: numbers ascend, a field that is no pointer is
//!   always there, entries of maps are sorted.
//!
//! Source: k8s.io/api, generated.pb.go; apimachinery, pkg/runtime/serializer/protobuf.

mod decode;
mod encode;
mod envelope;
mod reverse;
mod special;
mod wire;

pub use decode::decode_message;
pub(crate) use decode::wire_type;
pub use encode::encode_message;
pub use envelope::{Envelope, PREFIX, decode, encode, parse_envelope, watch_event, wrap_envelope};
pub(crate) use envelope::{TAIL, head};
pub(crate) use special::{read_duration, read_int_or_string, read_time};
pub use wire::ProtoError;
pub(crate) use wire::WireReader;
