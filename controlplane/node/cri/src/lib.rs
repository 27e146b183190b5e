//! Messages and client of the Container Runtime Interface (`runtime.v1`).
//!
//! # Invariants
//! - `Debug` prints neither registry credentials nor the values of environment variables, which may come from Secrets.
//! - Maps are ordered, so equal messages have equal bytes.
//!
//! Source: k8s.io/cri-api and k8s.io/cri-client.

mod client;
pub mod labels;

use std::fmt;

pub use client::{Client, MESSAGE_BYTES_MAX, REQUEST_TIMEOUT, error_text};
pub use tonic::{Code, Status};

/// The messages and service stubs. A method that a server does not implement answers `Unimplemented`.
// Generated code: not ours to lint.
#[allow(unreachable_pub, deprecated, clippy::all)]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/runtime.v1.rs"));
}

/// The encoded `FileDescriptorSet` of [`v1`], for tools that turn messages into JSON.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// The version that `Version` is asked for, and must answer.
pub const API_VERSION: &str = "0.1.0";

impl fmt::Debug for v1::AuthConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthConfig").field("server_address", &self.server_address).finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::KeyValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyValue").field("key", &self.key).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::v1::{AuthConfig, KeyValue, PullImageRequest};

    #[test]
    fn debug_prints_no_credentials() {
        let secret = || "hunter2".to_owned();
        let auth = AuthConfig {
            username: secret(),
            password: secret(),
            auth: secret(),
            server_address: "registry.example".into(),
            identity_token: secret(),
            registry_token: secret(),
        };
        let text = format!("{:?}", PullImageRequest { auth: Some(auth), ..Default::default() });
        assert!(text.contains("registry.example") && !text.contains("hunter2"), "{text}");
        let variable = KeyValue { key: "PASSWORD".into(), value: secret().into_bytes() };
        assert_eq!(format!("{variable:?}"), r#"KeyValue { key: "PASSWORD", .. }"#);
    }
}
