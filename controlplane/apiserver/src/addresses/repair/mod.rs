//! The repair controller for cluster IPs and node ports: missing, duplicate and leaked allocations.
//!
//! A pass lists everything at one revision, then commits one transaction per problem.
//!
//! # Invariants
//! - An address is reserved before its Service is written, so one that is younger than the request timeout is left alone.
//! - A port is released only after it was unused for several passes.
//! - Objects that changed since the list are not touched.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/service/{ipallocator,portallocator}/controller`.

mod addresses;
mod ports;

use std::collections::BTreeMap;

use keelson_schema::Object;

use super::cidr_allocator::ADDRESSES;
use super::ip_address::ADDRESS;
use super::port_allocator::{KEY, PortAllocator};
use crate::StatusError;
use crate::catalog::Kind;
use crate::rest::from_store_error;
use crate::server::Server;
use crate::storage_codec;
use crate::store::{At, Committed, Keys, Range, Write};

const SERVICES: &str = "/registry/services/specs/";
const SERVICE: Kind = Kind { group: "", version: "v1", kind: "Service" };
const RANGE: Kind = Kind { group: "networking.k8s.io", version: "v1", kind: "ServiceCIDR" };

/// A problem to report as an Event.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    /// The reporting controller.
    pub controller: &'static str,
    /// The object it is about.
    pub regarding: Object,
    /// The Event's reason.
    pub reason: &'static str,
    /// The Event's action.
    pub action: &'static str,
    /// The Event's message.
    pub note: String,
}

/// The writes of one repair, and the Event to report once they are committed.
#[derive(Debug, PartialEq)]
struct Step {
    finding: Option<Finding>,
    writes: Vec<Write>,
}

/// An object of the snapshot.
struct Listed {
    key: String,
    revision: u64,
    object: Object,
}

/// The state between passes: for how many passes each port has been without a Service.
#[derive(Debug, Default)]
pub struct Repair {
    unused: BTreeMap<i64, u32>,
}

impl Repair {
    /// Runs one pass, and returns the Events to report.
    ///
    /// # Errors
    /// The store cannot be read or written.
    pub async fn run(&mut self, server: &Server) -> Result<Vec<Finding>, StatusError> {
        let (services, revision) = list_all(server, SERVICES, SERVICE, At::Newest).await?;
        let at = At::Exactly(revision);
        let (held, _) = list_all(server, ADDRESSES, ADDRESS, at).await?;
        let (ranges, _) = list_all(server, "/registry/servicecidrs/", RANGE, at).await?;
        let allocation = server.store.read(KEY, at).await.map_err(|error| from_store_error(&error))?.found;
        let (stored, after) = match &allocation {
            Some(kept) => {
                let ports = PortAllocator::read(server.catalog.schema(), &kept.value);
                (ports.map_err(|why| StatusError::internal(&why))?, kept.revision)
            }
            None => (PortAllocator::of(server.node_ports), 0),
        };
        let mut steps = addresses::plan(server, &services, &held, &ranges);
        steps.extend(ports::plan(server, &services, &stored, after, &mut self.unused));
        let mut findings = Vec::new();
        for Step { finding, writes } in steps {
            let done = writes.is_empty()
                || matches!(
                    server.store.commit(writes).await.map_err(|error| from_store_error(&error))?,
                    Committed::Done(_)
                );
            findings.extend(finding.filter(|_| done));
        }
        Ok(findings)
    }
}

async fn list_all(
    server: &Server,
    folder: &str,
    kind: Kind,
    at: At,
) -> Result<(Vec<Listed>, u64), StatusError> {
    let range = Range { at, ..Range::of(Keys::Prefix(folder.to_owned())) };
    let page = server.store.list(range).await.map_err(|error| from_store_error(&error))?;
    // Undecodable objects are reported to the clients that read them.
    let seen = page.found.items.iter().filter_map(|stored| {
        let object = storage_codec::decode(server.catalog.schema(), stored, kind).ok()?;
        Some(Listed {
            key: String::from_utf8_lossy(&stored.key).into_owned(),
            revision: stored.revision,
            object,
        })
    });
    Ok((seen.collect(), page.revision))
}
