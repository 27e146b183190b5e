//! Puts right what others left: services whose addresses are nobody's or somebody else's, addresses and ports without a service.
//!
//! Owns [`Repair`]: one look at everything of one revision, then a transaction for each thing that is wrong.
//!
//! # Invariants
//! - An address is reserved before its service is written, so one that is younger than a request can last is left alone, and a
//!   port must be unused for several looks.
//! - What changed since the look is not touched.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/service/{ipallocator,portallocator}/controller`.

mod addresses;
mod ports;

use std::collections::BTreeMap;

use keelson_schema::Object;

use super::object::ADDRESS;
use super::pools::ADDRESSES;
use super::ports::{KEY, Ports};
use crate::Refusal;
use crate::catalog::Kind;
use crate::kept;
use crate::rest::from_store;
use crate::server::Server;
use crate::store::{At, Committed, Keys, Range, Write};

const SERVICES: &str = "/registry/services/specs/";
const SERVICE: Kind = Kind { group: "", version: "v1", kind: "Service" };
const RANGE: Kind = Kind { group: "networking.k8s.io", version: "v1", kind: "ServiceCIDR" };

/// Something that was wrong, to be told as an Event.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    /// Who says it.
    pub controller: &'static str,
    /// The object it is about.
    pub about: Object,
    /// In one word.
    pub reason: &'static str,
    /// What was being done.
    pub action: &'static str,
    /// In a sentence.
    pub note: String,
}

/// What is to be done, and told once it is.
#[derive(Debug, PartialEq)]
struct Step {
    finding: Option<Finding>,
    writes: Vec<Write>,
}

/// An object of the look.
struct Seen {
    key: String,
    revision: u64,
    object: Object,
}

/// What is kept is how often ports were found without a service.
#[derive(Debug, Default)]
pub struct Repair {
    unused: BTreeMap<i64, u32>,
}

impl Repair {
    /// Looks at everything once, and puts right what is wrong; gives what people should know.
    ///
    /// # Errors
    /// The store cannot be read or written.
    pub async fn run(&mut self, server: &Server) -> Result<Vec<Finding>, Refusal> {
        let (services, revision) = look(server, SERVICES, SERVICE, At::Newest).await?;
        let at = At::Exactly(revision);
        let (held, _) = look(server, ADDRESSES, ADDRESS, at).await?;
        let (ranges, _) = look(server, "/registry/servicecidrs/", RANGE, at).await?;
        let given = server.store.read(KEY, at).await.map_err(|error| from_store(&error))?.found;
        let (stored, after) = match &given {
            Some(kept) => {
                let ports = Ports::read(server.catalog.schema(), &kept.value);
                (ports.map_err(|why| Refusal::internal(&why))?, kept.revision)
            }
            None => (Ports::of(server.node_ports), 0),
        };
        let mut steps = addresses::judge(server, &services, &held, &ranges);
        steps.extend(ports::judge(server, &services, &stored, after, &mut self.unused));
        let mut findings = Vec::new();
        for Step { finding, writes } in steps {
            let done = writes.is_empty()
                || matches!(
                    server.store.commit(writes).await.map_err(|error| from_store(&error))?,
                    Committed::Done(_)
                );
            findings.extend(finding.filter(|_| done));
        }
        Ok(findings)
    }
}

async fn look(server: &Server, folder: &str, kind: Kind, at: At) -> Result<(Vec<Seen>, u64), Refusal> {
    let range = Range { at, ..Range::of(Keys::Under(folder.to_owned())) };
    let page = server.store.list(range).await.map_err(|error| from_store(&error))?;
    // What cannot be read is named where somebody asks for it.
    let seen = page.found.kept.iter().filter_map(|kept| {
        let object = kept::open(server.catalog.schema(), kept, kind).ok()?;
        Some(Seen { key: String::from_utf8_lossy(&kept.key).into_owned(), revision: kept.revision, object })
    });
    Ok((seen.collect(), page.revision))
}
