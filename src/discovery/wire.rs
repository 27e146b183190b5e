//! The discovery service as it is reached over the network: the client of `keelson ctl` with the settings `--discovery-*`.
//!
//! It reconnects after a failure.

use keelson_ctl::{Auth, Client, Failure, Follow, Settings};

use super::service::{Entry, Registry, RegistryError, Seen};
use crate::config::discovery::Service;

/// A service.
pub(super) struct Wire {
    settings: Settings,
    client: Option<Client>,
    following: Option<Follow>,
}

impl Wire {
    pub(super) fn new(service: &Service) -> Self {
        let settings = Settings {
            endpoints: service.endpoints.clone(),
            dial_timeout: service.dial_timeout,
            command_timeout: service.request_timeout,
            keepalive_time: service.keepalive_time,
            keepalive_timeout: service.keepalive_timeout,
            insecure_transport: service.insecure_transport,
            skip_verify: service.skip_verify,
            cert: service.cert.clone(),
            key: service.key.clone(),
            ca: service.ca.clone(),
            auth: service.user.clone().map(|(name, password)| Auth::User { name, password: password.0 }),
            ..Settings::default()
        };
        Wire { settings, client: None, following: None }
    }

    async fn client(&mut self) -> Result<Client, RegistryError> {
        if let Some(client) = &self.client {
            return Ok(client.clone());
        }
        let client = Client::open(&self.settings).await.map_err(|failure| told(&failure))?;
        self.client = Some(client.clone());
        Ok(client)
    }

    /// Forgets the connection where it failed: another endpoint may answer.
    fn checked<T>(&mut self, result: Result<T, Failure>) -> Result<T, RegistryError> {
        result.map_err(|failure| {
            (self.client, self.following) = (None, None);
            told(&failure)
        })
    }
}

/// On one line and without the remedies, which are those of another command line.
fn told(failure: &Failure) -> RegistryError {
    let notes = failure.notes().iter().filter(|(label, _)| *label != "help");
    let notes: Vec<String> =
        notes.map(|(label, note)| format!("; {label}: {}", note.replace('\n', ", "))).collect();
    RegistryError(format!("{}{}", failure.message(), notes.concat()))
}

impl Registry for Wire {
    async fn get(&mut self, key: &str, prefix: bool) -> Result<Seen, RegistryError> {
        let answer = self.client().await?.get(key, prefix).await;
        let answer = self.checked(answer)?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        let entries = answer.kvs.iter().map(|kv| Entry {
            key: text(&kv.key),
            value: text(&kv.value),
            created: kv.create_revision,
        });
        Ok(Seen {
            revision: answer.header.as_ref().map_or(0, |header| header.revision),
            entries: entries.collect(),
        })
    }

    async fn put(&mut self, key: &str, value: &str) -> Result<(), RegistryError> {
        let answer = self.client().await?.put(key, value).await;
        self.checked(answer).map(drop)
    }

    async fn changed(&mut self, prefix: &str, from: i64) -> Result<(), RegistryError> {
        if self.following.is_none() {
            let follow = self.client().await?.follow(prefix, from);
            self.following = Some(follow);
        }
        loop {
            let Some(follow) = &mut self.following else { return Ok(()) };
            let events = follow.next().await;
            let events = self.checked(events)?;
            // What is older was seen in a list already.
            if events.iter().filter_map(|event| event.kv.as_ref()).any(|kv| kv.mod_revision >= from) {
                return Ok(());
            }
        }
    }
}
