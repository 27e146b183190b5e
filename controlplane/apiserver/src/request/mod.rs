//! Request parsing: path and method ([`info`]), query options ([`options`]) and media types ([`negotiation`]).

pub mod info;
pub mod negotiation;
pub mod options;
pub mod query;

pub use info::RequestInfo;
pub use query::Query;
