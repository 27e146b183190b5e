//! The protocol at a discovery service: the size of the cluster is read, this member entered, the others waited for.
//!
//! The keys are below `/_etcd/registry/TOKEN`.
//!
//! # Invariants
//! - The members are the first ones to enter, as many as the size says.
//! - A member that comes later is refused, one that comes again is not.
//! - A failure of the network or the service is tried again for ever, as in etcd, and said each time.
//!
//! Source: etcd server/etcdserver/api/v3discovery, whose keys and values these are.

use std::time::Duration;

use keelson_api::clock::Clock;

use crate::server::StartError;

/// The pause after a failure doubles this often, from two seconds to four minutes.
const DOUBLINGS_MAX: u32 = 8;

/// A key as it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) key: String,
    pub(super) value: String,
    /// Revision at which it came to be.
    pub(super) created: i64,
}

/// What a list shows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Seen {
    pub(super) revision: i64,
    pub(super) entries: Vec<Entry>,
}

/// The service did not do what it was asked; it may do so later.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct RegistryError(pub(super) String);

/// The service.
pub(super) trait Registry {
    /// What is under the key, or with `prefix` under all that begin so.
    async fn get(&mut self, key: &str, prefix: bool) -> Result<Seen, RegistryError>;
    /// Writes a key.
    async fn put(&mut self, key: &str, value: &str) -> Result<(), RegistryError>;
    /// Completes once something under these keys has changed at this revision or later.
    async fn changed(&mut self, prefix: &str, from: i64) -> Result<(), RegistryError>;
}

/// The member that asks.
#[derive(Clone, Debug)]
pub(super) struct Entering<'a> {
    /// The cluster's name there.
    pub(super) token: &'a str,
    /// Its id, as hexadecimal digits.
    pub(super) id: String,
    /// Name and URLs, as in `--initial-cluster`.
    pub(super) entry: String,
}

/// Where the members of a cluster stand.
pub(super) fn members_key(token: &str) -> String {
    format!("/_etcd/registry/{token}/members")
}

fn size_key(token: &str) -> String {
    format!("/_etcd/registry/{token}/_config/size")
}

/// Enters a member and waits for the others; returns all of them as in `--initial-cluster`.
pub(super) async fn join(
    registry: impl Registry,
    clock: &impl Clock,
    member: &Entering<'_>,
) -> Result<String, StartError> {
    Joining { registry, clock, member, failures: 0 }.run().await
}

struct Joining<'a, R, C> {
    registry: R,
    clock: &'a C,
    member: &'a Entering<'a>,
    /// Since the last success.
    failures: u32,
}

/// The cluster as the service has it.
struct Found {
    size: usize,
    revision: i64,
    /// The first to come first.
    members: Vec<Entry>,
}

impl<R: Registry, C: Clock> Joining<'_, R, C> {
    async fn run(mut self) -> Result<String, StartError> {
        let key = format!("{}/{}", members_key(self.member.token), self.member.id);
        // A member that would be too many must not leave its name there.
        self.look(&key).await?;
        while let Err(error) = self.registry.put(&key, &self.member.entry).await {
            self.pause("enter this member", &error).await;
        }
        self.failures = 0;
        tracing::info!(key, entry = self.member.entry, "entered this member at the discovery service");
        loop {
            let found = self.look(&key).await?;
            if found.members.len() >= found.size {
                let members: Vec<String> =
                    found.members.into_iter().take(found.size).map(|member| member.value).collect();
                let members = members.join(",");
                tracing::info!(members, "found all members at the discovery service");
                return Ok(members);
            }
            tracing::info!(
                size = found.size,
                found = found.members.len(),
                "waiting for more members at the discovery service"
            );
            let prefix = members_key(self.member.token);
            if let Err(error) = self.registry.changed(&prefix, found.revision + 1).await {
                self.pause("wait for other members", &error).await;
            }
        }
    }

    /// The cluster, in which this member stands or has a place left.
    async fn look(&mut self, own: &str) -> Result<Found, StartError> {
        let found = loop {
            match self.try_look().await? {
                Ok(found) => break found,
                Err(error) => self.pause("look for the cluster", &error).await,
            }
        };
        self.failures = 0;
        let position = found.members.iter().position(|member| member.key == own);
        if position.unwrap_or(found.members.len()) < found.size {
            return Ok(found);
        }
        let names: Vec<&str> =
            found.members.iter().take(found.size).map(|member| member.value.as_str()).collect();
        Err(StartError::new(
            format!(
                "discovery: cluster is full: token {:?} is for {} members, and they are {}",
                self.member.token,
                found.size,
                names.join(",")
            ),
            "use a new token for each new cluster; a member for a running cluster is added with `member add`",
        ))
    }

    async fn try_look(&mut self) -> Result<Result<Found, RegistryError>, StartError> {
        let key = size_key(self.member.token);
        let seen = match self.registry.get(&key, false).await {
            Ok(seen) => seen,
            Err(error) => return Ok(Err(error)),
        };
        let remedy = || format!("write the number of members there: etcdctl put {key} 3");
        let Some(entry) = seen.entries.first() else {
            return Err(StartError::new(
                format!("discovery: size key not found: the service has no key {key}"),
                remedy(),
            ));
        };
        let size = entry.value.parse::<usize>().ok().filter(|size| *size > 0);
        let size = size.ok_or_else(|| {
            StartError::new(
                format!("discovery: size key is bad: {key} is {:?}, not a number above 0", entry.value),
                remedy(),
            )
        })?;
        let prefix = members_key(self.member.token);
        let seen = match self.registry.get(&prefix, true).await {
            Ok(seen) => seen,
            Err(error) => return Ok(Err(error)),
        };
        let (mut members, others): (Vec<Entry>, Vec<Entry>) =
            seen.entries.into_iter().partition(|entry| entry.value.contains('='));
        for entry in others {
            tracing::warn!(
                key = entry.key,
                value = entry.value,
                "the discovery service has an entry that is no member"
            );
        }
        members.sort_by_key(|member| member.created);
        Ok(Ok(Found { size, revision: seen.revision, members }))
    }

    async fn pause(&mut self, step: &str, error: &RegistryError) {
        self.failures = (self.failures + 1).min(DOUBLINGS_MAX);
        let pause = Duration::from_secs(1 << self.failures);
        tracing::warn!(
            step,
            %error,
            ?pause,
            remedy = "if this goes on, check --discovery-endpoints, --discovery-user and the service",
            "the discovery service failed; trying again"
        );
        self.clock.sleep(pause).await;
    }
}

#[cfg(test)]
#[path = "service_test.rs"]
mod tests;
