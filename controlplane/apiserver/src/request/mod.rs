//! What a request asks for, before anything is looked up.
//!
//! Owns the meaning of a path and a method ([`info`]), the options in its query ([`options`]), the forms of body and answer
//! ([`media`]).

pub mod duration;
pub mod info;
pub mod media;
pub mod options;
pub mod query;

pub use info::RequestInfo;
pub use query::Query;
