//! Nothing: this package exists for what its manifest makes cargo fetch.
//!
//! Owns the versions of the packages that `controlplane/openapi/build` reads.
