//! One server's sessions: sends a step, waits until the server is at rest, and tells what it looks like then.
//!
//! Source: etcd client/v3/concurrency, `waitDeletes`: a call goes on when no key below the name was created before its own.
//!
//! # Invariants
//! - [`Side::take`] returns only at rest, see [`super`].
//! - Rest is recognised from the keys, so the rule who may go on is stated here a second time.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use keelson_proto::etcdserverpb as pb;
use keelson_proto::mvccpb::KeyValue;
use keelson_proto::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
    election_client::ElectionClient,
};
use keelson_proto::v3lockpb::{LockRequest, UnlockRequest, lock_client::LockClient};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tonic::{Response, Status};

use super::step::{LEASES, Leader, NAMES, Session, Step};
use crate::client::Client;
use crate::clock::{Deadline, pause};
use crate::cluster::READY_WAIT;
use crate::differential::generate::prefix_end;

/// A server that is not at rest after this long is stuck, which is a difference of its own.
const REST_WAIT: Duration = READY_WAIT;
/// Between two looks at the keys.
const LOOK_PAUSE: Duration = Duration::from_millis(1);
/// Long enough that no lease of a run ends by itself.
const TTL_SECONDS: i64 = 30_000;
/// Sessions that a server opens end after a minute, which a run can last on a busy machine: they are renewed so often.
const RENEWAL_PAUSE: Duration = Duration::from_secs(10);

/// A server at rest.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rest {
    /// Answers since the step before, by the number of the step that asked.
    pub answers: BTreeMap<usize, String>,
    /// How many of them had waited for another step.
    pub waited: usize,
    /// Whether this step gave up a call.
    pub abandoned: bool,
    /// What each observer saw.
    pub observed: BTreeMap<usize, Vec<String>>,
    /// All keys: name, value, create and mod revision, version, lease.
    pub keys: Vec<String>,
    /// The store's revision.
    pub revision: i64,
    /// The steps whose calls wait.
    pub waiting: Vec<usize>,
}

struct Waiting {
    at: usize,
    name: usize,
    session: Session,
    /// The revision before it was sent.
    since: i64,
    /// When its key came, once that has been seen.
    born: Option<i64>,
    call: JoinHandle<String>,
}

struct Observer {
    name: usize,
    seen: mpsc::UnboundedReceiver<KeyValue>,
    last: i64,
    task: JoinHandle<()>,
}

/// One server and what goes on there.
pub struct Side {
    client: Client,
    waiting: Vec<Waiting>,
    observers: BTreeMap<usize, Observer>,
    keys: Vec<KeyValue>,
    revision: i64,
    /// When the server's own sessions are renewed next.
    renewal: Deadline,
}

fn prefix(name: usize) -> Vec<u8> {
    format!("{}/", NAMES[name]).into_bytes()
}

fn key_of(name: usize, lease: i64) -> Bytes {
    format!("{}/{lease:x}", NAMES[name]).into_bytes().into()
}

fn is_servers(lease: i64) -> bool {
    lease != 0 && !LEASES.contains(&lease)
}

/// A key as text; the lease that a server chose is not shown.
fn shown_key(key: &[u8]) -> String {
    let text = String::from_utf8_lossy(key).into_owned();
    match text.rsplit_once('/') {
        Some((name, lease)) if i64::from_str_radix(lease, 16).is_ok_and(is_servers) => {
            format!("{name}/(server's)")
        }
        _ => text,
    }
}

fn shown(kv: &KeyValue) -> String {
    let lease = if is_servers(kv.lease) { "(server's)".to_owned() } else { format!("{:x}", kv.lease) };
    format!(
        "{} = {} created {} changed {} version {} lease {lease}",
        shown_key(&kv.key),
        String::from_utf8_lossy(&kv.value),
        kv.create_revision,
        kv.mod_revision,
        kv.version
    )
}

fn at(header: &Option<pb::ResponseHeader>) -> String {
    header.as_ref().map_or_else(|| "no header".to_owned(), |header| format!("at {}", header.revision))
}

fn told<T>(answer: Result<Response<T>, Status>, show: impl FnOnce(T) -> String) -> String {
    match answer {
        Ok(answer) => show(answer.into_inner()),
        Err(status) => format!("refused {:?} {:?}", status.code(), status.message()),
    }
}

impl Side {
    /// The member at `url`, with an empty store.
    pub fn open(url: &str) -> Self {
        Self {
            client: Client::for_streams(url),
            waiting: Vec::new(),
            observers: BTreeMap::new(),
            keys: Vec::new(),
            revision: 1,
            renewal: Deadline::after(RENEWAL_PAUSE),
        }
    }

    fn locks(&self) -> LockClient<tonic::transport::Channel> {
        LockClient::new(self.client.channel())
    }

    fn elections(&self) -> ElectionClient<tonic::transport::Channel> {
        ElectionClient::new(self.client.channel())
    }

    /// Takes one step and waits until the server is at rest.
    ///
    /// # Errors
    /// If it does not come to rest, or loses its keys.
    pub async fn take(&mut self, number: usize, step: &Step) -> Result<Rest, String> {
        let mut rest = Rest::default();
        let mut leaving = None;
        if let Some(answer) = self.send(number, step, &mut rest, &mut leaving).await {
            rest.answers.insert(number, answer);
        }
        let deadline = Deadline::after(REST_WAIT);
        loop {
            // Answers before keys: an answer that is there shows in the keys, but not the other way round.
            self.collect(number, &mut rest).await;
            self.look().await?;
            match self.unrest(leaving.as_ref()) {
                None => break,
                Some(why) if deadline.passed() => return Err(format!("no rest: {why}; {:?}", self.shown())),
                Some(_) => pause(LOOK_PAUSE).await,
            }
        }
        rest.keys = self.shown();
        rest.revision = self.revision;
        rest.waiting = self.waiting.iter().map(|waiting| waiting.at).collect();
        Ok(rest)
    }

    fn shown(&self) -> Vec<String> {
        self.keys.iter().map(shown).collect()
    }

    /// Sends the step. `None`: nothing to send, or the answer comes later.
    async fn send(
        &mut self,
        number: usize,
        step: &Step,
        rest: &mut Rest,
        leaving: &mut Option<Bytes>,
    ) -> Option<String> {
        match step {
            Step::Grant { session } => {
                let request = pb::LeaseGrantRequest { id: LEASES[*session], ttl: TTL_SECONDS };
                let answer = self.client.lease().lease_grant(request).await;
                Some(told(answer, |answer| format!("granted {:x} {}", answer.id, at(&answer.header))))
            }
            Step::Revoke { session } => {
                let request = pb::LeaseRevokeRequest { id: LEASES[*session] };
                let answer = self.client.lease().lease_revoke(request).await;
                Some(told(answer, |answer| format!("revoked {}", at(&answer.header))))
            }
            Step::Lock { name, session } => {
                self.wait_for(number, *name, *session, |side, lease| {
                    let mut locks = side.locks();
                    let request = LockRequest { name: NAMES[*name].into(), lease };
                    tokio::spawn(async move {
                        told(locks.lock(request).await, |answer| {
                            format!("locked {} {}", shown_key(&answer.key), at(&answer.header))
                        })
                    })
                });
                None
            }
            Step::Campaign { name, session, value } => {
                self.wait_for(number, *name, *session, |side, lease| {
                    let mut elections = side.elections();
                    let value = value.to_string().into();
                    let request = CampaignRequest { name: NAMES[*name].into(), lease, value };
                    tokio::spawn(async move {
                        told(elections.campaign(request).await, |answer| {
                            let leader = answer.leader.unwrap_or_default();
                            format!(
                                "elected {:?} {} rev {} lease {} {}",
                                leader.name,
                                shown_key(&leader.key),
                                leader.rev,
                                if is_servers(leader.lease) { -1 } else { leader.lease },
                                at(&answer.header)
                            )
                        })
                    })
                });
                None
            }
            Step::Abandon { name, session } => {
                let key = key_of(*name, LEASES[*session]);
                // Giving up deletes the key whoever put it there last; where it is gone already nothing would show that
                // this has happened, and the next step could come before it.
                let found = self.waiting.iter().position(|waiting| {
                    (waiting.name, waiting.session) == (*name, Session::Numbered(*session))
                });
                let present = self.keys.iter().any(|kv| kv.key == key);
                if let (Some(found), true) = (found, present) {
                    self.waiting.remove(found).call.abort();
                    (*leaving, rest.abandoned) = (Some(key), true);
                }
                None
            }
            Step::Unlock { name, session } => Some(self.unlock(key_of(*name, LEASES[*session])).await),
            Step::UnlockServers { name } => {
                let below = prefix(*name);
                let found = self
                    .keys
                    .iter()
                    .find(|kv| kv.key.starts_with(&below) && is_servers(kv.lease))
                    .cloned()?;
                Some(self.unlock(found.key).await)
            }
            Step::UnlockEmpty => Some(self.unlock(Bytes::new()).await),
            Step::Proclaim { leader, value } => {
                let request =
                    ProclaimRequest { leader: self.leader_key(leader), value: value.to_string().into() };
                let answer = self.elections().proclaim(request).await;
                Some(told(answer, |answer| format!("proclaimed {}", at(&answer.header))))
            }
            Step::Resign { leader } => {
                let request = ResignRequest { leader: self.leader_key(leader) };
                let answer = self.elections().resign(request).await;
                Some(told(answer, |answer| format!("resigned {}", at(&answer.header))))
            }
            Step::Leader { name } => {
                let answer = self.elections().leader(LeaderRequest { name: NAMES[*name].into() }).await;
                Some(told(answer, |answer| {
                    format!("leader {:?} {}", answer.kv.as_ref().map(shown), at(&answer.header))
                }))
            }
            Step::Observe { observer, name } => {
                self.observe(*observer, *name);
                None
            }
            Step::StopObserving { observer } => {
                if let Some(observer) = self.observers.remove(observer) {
                    observer.task.abort();
                }
                None
            }
            Step::Stranger { name, put } => {
                let key: Bytes = [&prefix(*name)[..], b"stranger"].concat().into();
                if *put {
                    let request = pb::PutRequest { key, value: "x".into(), ..Default::default() };
                    Some(told(self.client.kv().put(request).await, |answer| at(&answer.header)))
                } else {
                    Some(self.delete(key, Bytes::new()).await)
                }
            }
            Step::Delete { name, session } => {
                Some(self.delete(key_of(*name, LEASES[*session]), Bytes::new()).await)
            }
            Step::Clear { name } => Some(self.delete(prefix(*name).into(), prefix_end(&prefix(*name))).await),
        }
    }

    async fn unlock(&self, key: Bytes) -> String {
        told(self.locks().unlock(UnlockRequest { key }).await, |answer| {
            format!("unlocked {}", at(&answer.header))
        })
    }

    async fn delete(&self, key: Bytes, range_end: Bytes) -> String {
        let request = pb::DeleteRangeRequest { key, range_end, prev_kv: false };
        told(self.client.kv().delete_range(request).await, |answer| {
            format!("deleted {} {}", answer.deleted, at(&answer.header))
        })
    }

    /// Starts a call that may wait. One per name and session at a time: two would share a key, and nothing would show when
    /// the second has arrived.
    fn wait_for(
        &mut self,
        at: usize,
        name: usize,
        session: Session,
        start: impl FnOnce(&Self, i64) -> JoinHandle<String>,
    ) {
        if self.waiting.iter().any(|waiting| (waiting.name, waiting.session) == (name, session)) {
            return;
        }
        let lease = match session {
            Session::Numbered(session) => LEASES[session],
            Session::Servers => 0,
        };
        let call = start(self, lease);
        self.waiting.push(Waiting { at, name, session, since: self.revision, born: None, call });
    }

    fn leader_key(&self, leader: &Leader) -> Option<LeaderKey> {
        match leader {
            Leader::Absent => None,
            Leader::Empty => Some(LeaderKey { name: "n".into(), lease: LEASES[0], ..Default::default() }),
            Leader::Key { name, session, off, lease } => {
                let key = key_of(*name, LEASES[*session]);
                let found = self.keys.iter().find(|kv| kv.key == key);
                Some(LeaderKey {
                    name: NAMES[*name].into(),
                    rev: found.map_or(5, |kv| kv.create_revision) + off,
                    lease: LEASES.get(*lease).copied().unwrap_or(0),
                    key,
                })
            }
        }
    }

    fn observe(&mut self, observer: usize, name: usize) {
        let (sender, seen) = mpsc::unbounded_channel();
        let mut elections = self.elections();
        let task = tokio::spawn(async move {
            let opened = elections.observe(LeaderRequest { name: NAMES[name].into() }).await;
            let Ok(opened) = opened else { return };
            let mut answers = opened.into_inner();
            while let Ok(Some(answer)) = answers.message().await {
                let _ = sender.send(answer.kv.unwrap_or_default());
            }
        });
        if let Some(before) = self.observers.insert(observer, Observer { name, seen, last: 0, task }) {
            before.task.abort();
        }
    }

    async fn look(&mut self) -> Result<(), String> {
        let request =
            pb::RangeRequest { key: b"\0"[..].into(), range_end: b"\0"[..].into(), ..Default::default() };
        let answer =
            self.client.kv().range(request).await.map_err(|status| format!("read keys: {status}"))?;
        let mut answer = answer.into_inner();
        answer.kvs.sort_by_key(|kv| (kv.create_revision, shown_key(&kv.key)));
        self.revision = answer.header.map_or(0, |header| header.revision);
        self.keys = answer.kvs;
        for waiting in self.waiting.iter_mut().filter(|waiting| waiting.born.is_none()) {
            waiting.born = self.keys.iter().find(|kv| is_key_of(waiting, kv)).map(|kv| kv.create_revision);
        }
        if self.renewal.passed() {
            self.renew().await.map_err(|status| format!("renew the server's sessions: {status}"))?;
            self.renewal = Deadline::after(RENEWAL_PAUSE);
        }
        Ok(())
    }

    /// Renews the sessions that the server has opened by itself; whoever asked for them cannot.
    async fn renew(&self) -> Result<(), Status> {
        for id in self.keys.iter().map(|kv| kv.lease).filter(|lease| is_servers(*lease)) {
            let request = tokio_stream::once(pb::LeaseKeepAliveRequest { id });
            self.client.lease().lease_keep_alive(request).await?.into_inner().message().await?;
        }
        Ok(())
    }

    /// Takes the answers and observations that have arrived.
    async fn collect(&mut self, number: usize, rest: &mut Rest) {
        let mut open = Vec::new();
        for mut waiting in std::mem::take(&mut self.waiting) {
            if waiting.call.is_finished() {
                let answer = (&mut waiting.call).await.unwrap_or_else(|error| error.to_string());
                rest.answers.insert(waiting.at, answer);
                rest.waited += usize::from(waiting.at != number);
                continue;
            }
            open.push(waiting);
        }
        self.waiting = open;
        for (number, observer) in &mut self.observers {
            while let Ok(kv) = observer.seen.try_recv() {
                observer.last = kv.mod_revision;
                rest.observed.entry(*number).or_default().push(shown(&kv));
            }
        }
    }

    /// Why the server is not at rest.
    fn unrest(&self, leaving: Option<&Bytes>) -> Option<String> {
        if leaving.is_some_and(|key| self.keys.iter().any(|kv| kv.key == *key)) {
            return Some("the key of an abandoned call is still there".to_owned());
        }
        for waiting in &self.waiting {
            let Some(born) = waiting.born else { return Some(format!("call {} has no key", waiting.at)) };
            let below = prefix(waiting.name);
            let is_before = |kv: &KeyValue| kv.key.starts_with(&below) && kv.create_revision < born;
            if !self.keys.iter().any(is_before) {
                return Some(format!("call {} waits for nothing", waiting.at));
            }
        }
        for (number, observer) in &self.observers {
            let below = prefix(observer.name);
            let leader = self.keys.iter().find(|kv| kv.key.starts_with(&below));
            if leader.is_some_and(|kv| kv.mod_revision != observer.last) {
                return Some(format!("observer {number} has not seen the leader"));
            }
        }
        None
    }
}

/// Whether this is the key that a waiting call stands in line with.
fn is_key_of(waiting: &Waiting, kv: &KeyValue) -> bool {
    match waiting.session {
        Session::Numbered(session) => kv.key == key_of(waiting.name, LEASES[session]),
        // One such call at a time waits under a name, so a key that is younger than the call is its own.
        Session::Servers => {
            kv.create_revision > waiting.since
                && is_servers(kv.lease)
                && kv.key == key_of(waiting.name, kv.lease)
        }
    }
}
