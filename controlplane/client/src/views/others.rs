//! Kinds of which little is read.
//!
//! Owns [`Lease`], [`Secret`], [`ResourceQuota`], and [`Partial`], of which nothing is read but the metadata.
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
pub struct Partial {
    /// What all objects have.
    pub metadata: Metadata,
}

/// Who holds something, and since when: a lead, or a node's sign of life.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Lease {
    /// What all objects have.
    pub metadata: Metadata,
    /// Who, and since when.
    pub spec: LeaseSpec,
}

/// See [`Lease`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct LeaseSpec {
    /// Who; empty for nobody.
    pub holder_identity: Box<str>,
    /// How long it is good for without being renewed.
    pub lease_duration_seconds: u32,
    /// Since when the holder has it.
    pub acquire_time: Option<Timestamp>,
    /// When it was renewed last.
    pub renew_time: Option<Timestamp>,
    /// How often it went from one to another.
    pub lease_transitions: u32,
}

/// A Secret without what is secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Secret {
    /// What all objects have.
    pub metadata: Metadata,
    /// What it is for.
    #[serde(rename = "type", deserialize_with = "name")]
    pub kind: Arc<str>,
}

/// How much the objects of a namespace may take.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ResourceQuota {
    /// What all objects have.
    pub metadata: Metadata,
    /// What is wanted.
    pub spec: ResourceQuotaSpec,
}

/// See [`ResourceQuota`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ResourceQuotaSpec {
    /// Quantities as they were written, by what they limit.
    pub hard: Labels,
}
