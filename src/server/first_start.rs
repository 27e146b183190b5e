//! The first start of a member without data: as one of a new cluster, or as one that was added to an existing cluster.
//!
//! # Invariants
//! - A member that any other knows to have served does not begin again, because it has forgotten its votes.

use std::path::PathBuf;

use keelson_api::AppState;
use keelson_edge::tls::PeerConnector;

use super::identity::{FirstMember, Identity, cluster_id, first_members};
use super::node::identity_error;
use super::{StartError, peers};
use crate::config::EffectiveConfig;

/// Decides who a member without data is, and writes it down.
pub(super) async fn begin_new(
    config: &EffectiveConfig,
    connector: &PeerConnector,
) -> Result<Identity, StartError> {
    let data_dir = &config.member.data_dir;
    if has_data(config) {
        return Err(StartError::new(
            format!("{} holds data but no identity.json", data_dir.display()),
            "restore identity.json from a copy, or replace this member: remove it from the cluster, empty the folder \
             and add it as a new member",
        ));
    }
    let first = first_members(config);
    let own = first.iter().find(|member| member.name == config.member.name).cloned().ok_or_else(|| {
        StartError::new(
            format!("--initial-cluster does not name this member, {:?}", config.member.name),
            "add name=peer-url for it",
        )
    })?;
    let identity = if config.cluster.join_existing {
        join(connector, &first, &own).await?
    } else {
        refuse_second_birth(connector, &first, &own).await?;
        let urls = first.iter().map(|member| (member.id, member.peer_urls.clone())).collect();
        let mut identity = Identity::new(cluster_id(&first), own.id);
        identity.first = Some(urls);
        identity
    };
    identity.save(data_dir).map_err(identity_error)?;
    Ok(identity)
}

/// Writes down that the member has begun, once its cluster has a leader and its log therefore a vote.
pub(super) async fn note_birth(mut identity: Identity, data_dir: PathBuf, state: AppState) {
    if identity.first.take().is_none() {
        return;
    }
    loop {
        let changed = state.consensus.changed();
        if state.consensus.leader().is_some() {
            break;
        }
        changed.await;
    }
    let saved = tokio::task::spawn_blocking(move || identity.save(&data_dir)).await;
    if let Ok(Err(error)) = saved {
        tracing::warn!(%error, "cannot record that this member has started; the next start tries again");
    }
}

/// Finds this member's id in the cluster it was added to.
async fn join(
    connector: &PeerConnector,
    first: &[FirstMember],
    own: &FirstMember,
) -> Result<Identity, StartError> {
    let urls = first.iter().filter(|member| member.id != own.id).flat_map(|member| &member.peer_urls);
    let asked = urls.map(|url| async move { (url, peers::ask(connector, url).await) });
    let (mut answers, mut last_error) = (Vec::new(), None);
    for (url, answer) in futures::future::join_all(asked).await {
        match answer {
            Ok(answer) => answers.push((url.as_str(), answer)),
            Err(error) => {
                tracing::warn!(url, error = %error, "cannot ask a member for the list of members");
                last_error = Some(error);
            }
        }
    }
    identity_in(&answers, own).map_err(|error| match last_error {
        Some(cause) if answers.is_empty() => error.caused_by(cause),
        _ => error,
    })
}

/// This member's identity according to the others, any of which may not have applied the last changes yet.
fn identity_in(answers: &[(&str, peers::Answer)], own: &FirstMember) -> Result<Identity, StartError> {
    let Some((url, _)) = answers.first() else {
        return Err(StartError::new(
            "no member of the existing cluster answered",
            "check --initial-cluster and that the other members run",
        ));
    };
    let listed =
        answers.iter().flat_map(|(_, answer)| answer.members.iter().map(|peer| (answer.cluster, peer)));
    let mine = listed.filter(|(_, peer)| peer.peer_urls.iter().any(|url| own.peer_urls.contains(url)));
    // A name is published by a member that has served.
    let (unstarted, started): (Vec<_>, Vec<_>) = mine.partition(|(_, peer)| peer.name.is_empty());
    let new = unstarted.iter().find(|(_, peer)| started.iter().all(|(_, other)| other.id != peer.id));
    match (new, started.first()) {
        (Some((cluster, peer)), _) => Ok(Identity::new(*cluster, peer.id)),
        (None, Some((_, peer))) => Err(born_before(peer.id)),
        (None, None) => Err(StartError::new(
            format!("the cluster at {url} has no member at {}", own.peer_urls.join(",")),
            format!("add it first: etcdctl member add {} --peer-urls=...", own.name),
        )),
    }
}

/// A member that was up before and comes back with an empty folder has forgotten its votes: it must not come back. And where a cluster
/// runs that does not know this member, the others that do not either would found a second one beside it.
async fn refuse_second_birth(
    connector: &PeerConnector,
    first: &[FirstMember],
    own: &FirstMember,
) -> Result<(), StartError> {
    let others =
        first.iter().filter(|member| member.id != own.id).filter_map(|member| member.peer_urls.first());
    let answers = others.map(|url| async move { Some((url, peers::ask(connector, url).await.ok()?)) });
    for (url, answer) in futures::future::join_all(answers).await.into_iter().flatten() {
        match answer.members.iter().find(|peer| peer.id == own.id) {
            // A name is published by a member that has served.
            Some(peer) if !peer.name.is_empty() => return Err(born_before(own.id)),
            // One without members has not begun either.
            None if !answer.members.is_empty() => {
                return Err(stranger(own, url, answer.cluster, cluster_id(first)));
            }
            _ => {}
        }
    }
    Ok(())
}

fn stranger(own: &FirstMember, url: &str, theirs: u64, ours: u64) -> StartError {
    StartError::new(
        format!(
            "cluster id mismatch: cluster {theirs:x} runs at {url} and does not know this member, whose \
             --initial-cluster is that of {ours:x}"
        ),
        format!(
            "to join it: etcdctl member add {} --peer-urls={}, then start with --initial-cluster-state=existing; for a new \
             cluster, name addresses at which no other runs",
            own.name,
            own.peer_urls.join(",")
        ),
    )
}

fn born_before(id: u64) -> StartError {
    StartError::new(
        format!("member {id:x} has already been bootstrapped, but its data folder is empty"),
        format!(
            "restore its data, or replace it: etcdctl member remove {id:x}, then etcdctl member add, then start with \
             --initial-cluster-state=existing"
        ),
    )
}

fn has_data(config: &EffectiveConfig) -> bool {
    let wal_dir = config.member.wal_dir.clone().unwrap_or_else(|| config.member.data_dir.join("wal"));
    [wal_dir, config.member.data_dir.join("db")]
        .iter()
        .any(|folder| std::fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_some()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The id that m4 takes if each of the others lists these ids and names at its URL.
    fn joined(lists: &[&[(u64, &str)]]) -> Result<u64, String> {
        let own = FirstMember { id: 0, name: "m4".to_owned(), peer_urls: vec!["http://m4:2380".to_owned()] };
        let peer = |(id, name): &(u64, &str)| peers::Peer {
            id: *id,
            peer_urls: own.peer_urls.clone(),
            name: (*name).to_owned(),
            client_urls: Vec::new(),
            is_learner: false,
        };
        let answer =
            |list: &&[(u64, &str)]| peers::Answer { cluster: 1, members: list.iter().map(peer).collect() };
        let answers: Vec<_> = lists.iter().map(|list| ("http://m1:2380", answer(list))).collect();
        identity_in(&answers, &own).map(|identity| identity.member).map_err(|error| error.to_string())
    }

    #[test]
    fn a_member_that_is_behind_neither_keeps_a_new_one_out_nor_lets_an_old_one_in() {
        assert_eq!(joined(&[&[], &[(4, "")]]), Ok(4));
        assert_eq!(joined(&[&[(3, "removed")], &[(4, "")]]), Ok(4));
        assert!(joined(&[&[(4, "")], &[(4, "m4")]]).unwrap_err().contains("already been bootstrapped"));
        assert!(joined(&[&[], &[]]).unwrap_err().contains("has no member at"));
    }
}
