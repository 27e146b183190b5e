//! Small views: Namespaces, Leases, Secrets, ResourceQuotas, and metadata-only objects.
//!
//! Source: k8s.io/api `coordination/v1`, `core/v1`; k8s.io/apimachinery `apis/meta/v1` (`PartialObjectMetadata`).

use std::sync::Arc;

use serde::Deserialize;

use super::metadata::{Labels, Metadata};
use crate::clock::Timestamp;
use crate::interned::name;

/// An object of any kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct PartialObjectMetadata {
    pub metadata: Metadata,
}

/// A namespace, whose labels the affinity terms of pods select.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Namespace {
    pub metadata: Metadata,
}

/// A leader lease or a node's heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Lease {
    pub metadata: Metadata,
    pub spec: LeaseSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct LeaseSpec {
    /// Empty if there is no holder.
    pub holder_identity: Box<str>,
    pub lease_duration_seconds: u32,
    pub acquire_time: Option<Timestamp>,
    pub renew_time: Option<Timestamp>,
    pub lease_transitions: u32,
}

/// A Secret without its data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Secret {
    pub metadata: Metadata,
    #[serde(rename = "type", deserialize_with = "name")]
    pub kind: Arc<str>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ResourceQuota {
    pub metadata: Metadata,
    pub spec: ResourceQuotaSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ResourceQuotaSpec {
    /// Unparsed quantities, by resource name.
    pub hard: Labels,
}
