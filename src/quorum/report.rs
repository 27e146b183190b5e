//! The report of `keelson status`: the servers, and the number of them that may fail. Pure.
//!
//! # Invariants
//! - Only ready voters count, so the number holds for whichever servers fail next.

use std::fmt;
use std::time::Duration;

use keelson_raftstore::{Member, MemberId};
use serde::{Deserialize, Serialize};

use super::announce::UNKNOWN_DOMAIN;
use super::policy::majority;
use super::survey::{Absence, Health};
use crate::config::quorum::Quorum;
use crate::config::url::Url;

/// The state of the servers, as one of them sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    /// Whether that server has a leader.
    pub(crate) quorum: bool,
    /// The number of further servers that may fail without stopping writes.
    pub(crate) survives: usize,
    /// Ordered by name.
    pub(crate) servers: Vec<Row>,
    /// Sentences on the next change, or on the remedy.
    pub(crate) notes: Vec<String>,
}

/// One server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Row {
    /// Empty until it has started.
    pub(crate) name: String,
    /// In hexadecimal digits.
    pub(crate) id: String,
    #[serde(rename = "peerURLs")]
    pub(crate) peer_urls: Vec<String>,
    pub(crate) role: Role,
    pub(crate) state: Health,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unreachable_seconds: Option<u64>,
}

/// A server's part in the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Role {
    Leader,
    Voter,
    Learner,
}

/// The facts about one server.
#[derive(Clone, Debug)]
pub(super) struct Seen {
    pub(super) member: Member,
    pub(super) name: String,
    pub(super) health: Health,
    /// None if no record is kept, or it was ready a moment ago.
    pub(super) absence: Option<Absence>,
}

impl Seen {
    fn votes(&self) -> bool {
        !self.member.is_learner && !self.member.joining
    }

    fn is_ready(&self) -> bool {
        self.health == Health::Ready
    }

    /// The name, or the ID of a server that has none yet.
    fn label(&self) -> String {
        if self.name.is_empty() { format!("{:x}", self.member.id) } else { self.name.clone() }
    }
}

impl Report {
    /// The report of a server that follows `leader`.
    pub(super) fn new(mut seen: Vec<Seen>, leader: Option<MemberId>, settings: Option<&Quorum>) -> Report {
        seen.sort_by(|left, right| left.name.cmp(&right.name));
        let voters = seen.iter().filter(|server| server.votes());
        let ready = voters.clone().filter(|server| server.is_ready()).count();
        let row = |server: &Seen| Row {
            name: server.name.clone(),
            id: format!("{:x}", server.member.id),
            peer_urls: server.member.peer_urls.clone(),
            role: match server.votes() {
                false => Role::Learner,
                true if leader == Some(server.member.id) => Role::Leader,
                true => Role::Voter,
            },
            state: server.health,
            unreachable_seconds: server
                .absence
                .filter(|_| server.health == Health::Unreachable)
                .map(|absence| absence.total.as_secs()),
        };
        Report {
            quorum: leader.is_some(),
            survives: leader.map_or(0, |_| ready.saturating_sub(majority(voters.count()))),
            servers: seen.iter().map(row).collect(),
            notes: match leader {
                Some(_) => notes(&seen, settings),
                None => vec![
                    "start the missing voters, or mend the network to them; if they are lost for good, see keelson recover --help"
                        .to_owned(),
                ],
            },
        }
    }

    /// The number of voters, and of the ready ones among them.
    pub(crate) fn voters(&self) -> (usize, usize) {
        let voters = self.servers.iter().filter(|row| row.role != Role::Learner);
        (voters.clone().count(), voters.filter(|row| row.state == Health::Ready).count())
    }
}

fn notes(seen: &[Seen], settings: Option<&Quorum>) -> Vec<String> {
    let mut notes = Vec::new();
    let voters = seen.iter().filter(|server| server.votes()).count();
    if voters.is_multiple_of(2) {
        notes.push(format!("{voters} voters survive no more losses than {}", voters.saturating_sub(1)));
    }
    let Some(settings) = settings else { return notes };
    let mut spares = seen.iter().filter(|server| !server.votes() && server.is_ready());
    for absent in seen.iter().filter(|server| server.votes() && !server.is_ready()) {
        let (name, waited) = (absent.label(), absent.absence.unwrap_or_default().witnessed);
        notes.push(match spares.next() {
            Some(spare) => {
                let left = seconds(settings.replace_after.saturating_sub(waited).as_secs());
                format!("{} takes the vote of {name} in {left}", spare.label())
            }
            None => format!("there is no spare for {name}; if it is lost, join another server and run keelson leave {name}"),
        });
    }
    if let Some(spare) = spares.next().filter(|_| voters + 2 <= settings.voters_max)
        && spares.next().is_none()
    {
        notes.push(format!(
            "{} has a copy of the data, and gets a vote once one more server has joined",
            spare.label()
        ));
    }
    notes
}

fn seconds(count: u64) -> String {
    keelson_go::duration::format_unsigned(Duration::from_secs(count))
}

impl Row {
    fn cells(&self) -> [String; 5] {
        let address = |text: &String| match Url::parse(text) {
            Ok(url) if url.socket_path().is_some() => "local".to_owned(),
            Ok(url) if url.host().ends_with(UNKNOWN_DOMAIN) => "<unknown>".to_owned(),
            Ok(url) => url.host().to_owned(),
            Err(_) => text.clone(),
        };
        let role = match self.role {
            Role::Leader => "leader",
            Role::Voter => "voter",
            Role::Learner => "learner",
        };
        let state = match (self.state, self.unreachable_seconds) {
            (Health::Ready, _) => "ready".to_owned(),
            (Health::CatchingUp, _) => "catching up".to_owned(),
            (Health::NoLeader, _) => "no leader".to_owned(),
            (Health::Unhealthy, _) => "unhealthy".to_owned(),
            (Health::Unreachable, None | Some(0)) => "unreachable".to_owned(),
            (Health::Unreachable, Some(count)) => format!("unreachable for {}", seconds(count)),
        };
        let name = if self.name.is_empty() { "<unstarted>" } else { &self.name };
        let addresses: Vec<String> = self.peer_urls.iter().map(address).collect();
        [name.to_owned(), self.id.clone(), addresses.join(","), role.to_owned(), state]
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let head = ["NAME", "ID", "ADDRESS", "ROLE", "STATE"].map(str::to_owned);
        let lines: Vec<[String; 5]> = [head].into_iter().chain(self.servers.iter().map(Row::cells)).collect();
        let width =
            |column: usize| lines.iter().map(|cells| cells[column].chars().count()).max().unwrap_or(0);
        for [padded @ .., last] in &lines {
            for (column, cell) in padded.iter().enumerate() {
                write!(out, "{cell:0$}  ", width(column))?;
            }
            writeln!(out, "{last}")?;
        }
        let (voters, ready) = self.voters();
        write!(out, "\n{ready} of {voters} {} ready: ", if voters == 1 { "voter is" } else { "voters are" })?;
        match (self.quorum, self.survives) {
            (false, _) => writeln!(out, "the cluster has no quorum, as far as this server can see")?,
            (true, 1) => writeln!(out, "the cluster survives the loss of 1 server")?,
            (true, count) => writeln!(out, "the cluster survives the loss of {count} servers")?,
        }
        self.notes.iter().try_for_each(|note| writeln!(out, "note: {note}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Servers a, b, ... with (votes, health); those that are not ready have been absent for 42 s.
    fn report(servers: &[(bool, Health)], leader: Option<MemberId>) -> Report {
        let seen = servers.iter().zip(1_u8..).map(|((votes, health), id)| Seen {
            member: Member {
                id: id.into(),
                peer_urls: vec![format!("https://192.0.2.{id}:2380")],
                is_learner: !votes,
                joining: false,
            },
            name: char::from(b'a' + id - 1).to_string(),
            health: *health,
            absence: (*health != Health::Ready)
                .then_some(Absence { total: Duration::from_secs(42), witnessed: Duration::from_secs(42) }),
        });
        let replace_after = Duration::from_secs(600);
        let settings = Quorum { voters_max: 5, replace_after, find_at: Vec::new(), follows_address: false };
        Report::new(seen.collect(), leader, Some(&settings))
    }

    const VOTER: (bool, Health) = (true, Health::Ready);
    const SPARE: (bool, Health) = (false, Health::Ready);
    const GONE: (bool, Health) = (true, Health::Unreachable);

    #[test]
    fn only_ready_voters_count() {
        let survives = |servers: &[(bool, Health)]| report(servers, Some(1)).survives;
        assert_eq!(survives(&[VOTER]), 0);
        assert_eq!(survives(&[VOTER, SPARE]), 0);
        assert_eq!(survives(&[VOTER; 3]), 1);
        assert_eq!(survives(&[VOTER; 4]), 1);
        assert_eq!(survives(&[VOTER; 5]), 2);
        assert_eq!(survives(&[VOTER, VOTER, VOTER, VOTER, GONE]), 1);
        assert_eq!(survives(&[VOTER, VOTER, (true, Health::CatchingUp), SPARE]), 0);
        assert_eq!(report(&[VOTER; 3], None).survives, 0);
    }

    #[test]
    fn the_text_names_the_next_change() {
        let report = report(&[VOTER, VOTER, GONE, SPARE], Some(2));
        assert_eq!(
            report.to_string(),
            "NAME  ID  ADDRESS    ROLE     STATE\n\
             a     1   192.0.2.1  voter    ready\n\
             b     2   192.0.2.2  leader   ready\n\
             c     3   192.0.2.3  voter    unreachable for 42s\n\
             d     4   192.0.2.4  learner  ready\n\
             \n\
             2 of 3 voters are ready: the cluster survives the loss of 0 servers\n\
             note: d takes the vote of c in 9m18s\n"
        );
        let json = serde_json::to_value(&report).unwrap();
        let gone = serde_json::json!({
            "name": "c", "id": "3", "peerURLs": ["https://192.0.2.3:2380"], "role": "voter", "state": "unreachable",
            "unreachableSeconds": 42,
        });
        assert_eq!(json["servers"][2], gone);
        assert_eq!(serde_json::from_value::<Report>(json).unwrap(), report);
    }

    #[test]
    fn notes_say_what_is_missing() {
        let text = |servers: &[(bool, Health)], leader| report(servers, leader).to_string();
        assert!(text(&[VOTER, SPARE], Some(1)).contains("b has a copy of the data, and gets a vote once"));
        assert!(text(&[VOTER, VOTER, GONE], Some(1)).contains("keelson leave c"));
        assert!(text(&[VOTER, VOTER], Some(1)).contains("2 voters survive no more losses than 1"));
        assert!(text(&[(true, Health::NoLeader), GONE, GONE], None).contains("the cluster has no quorum"));
        assert!(!text(&[VOTER, VOTER, VOTER, VOTER, VOTER, SPARE], Some(1)).contains("note"));
    }
}
