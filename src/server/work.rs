//! What a group of applied entries did, in the numbers etcd keeps: puts, deletes, ranges, transactions, bytes put.
//!
//! # Invariants
//! - Counts what was carried out, so a command that was refused and the branch of a transaction that was not taken count nothing.
//!
//! Source: etcd server/storage/mvcc/metrics_txn.go.

use keelson_mvcc::ApplyEntry;
use keelson_mvcc::types::{Command, OpReply, Outcome, Put, Reply, Txn, TxnOp, TxnReply};

/// The count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Work {
    pub(super) puts: u64,
    pub(super) put_bytes: u64,
    pub(super) deletes: u64,
    pub(super) ranges: u64,
    pub(super) txns: u64,
    pub(super) compactions: u64,
}

impl Work {
    /// Of the commands of a group, with their replies.
    pub(super) fn of<'a>(pairs: impl Iterator<Item = (&'a Command, &'a Reply)>) -> Self {
        let mut work = Work::default();
        for (command, reply) in pairs {
            if let Ok(outcome) = &reply.outcome {
                work.command(command, outcome);
            }
        }
        work
    }

    fn command(&mut self, command: &Command, outcome: &Outcome) {
        match (command, outcome) {
            (Command::As { command, .. } | Command::Annotated { command, .. }, outcome) => {
                self.command(command, outcome)
            }
            (Command::Put(put), _) => self.put(put),
            (Command::DeleteRange(_), _) => self.deletes += 1,
            (Command::Compact { .. }, _) => self.compactions += 1,
            (Command::Txn(txn), Outcome::Txn(reply)) => {
                let before = self.operations();
                self.txn(txn, reply);
                self.txns += u64::from(self.operations() - before > 1);
            }
            _ => {}
        }
    }

    fn operations(&self) -> u64 {
        self.puts + self.deletes + self.ranges
    }

    fn put(&mut self, put: &Put) {
        self.puts += 1;
        self.put_bytes += (put.key.len() + put.value.len()) as u64;
    }

    fn txn(&mut self, txn: &Txn, reply: &TxnReply) {
        let branch = if reply.succeeded { &txn.success } else { &txn.failure };
        for (operation, reply) in branch.iter().zip(&reply.ops) {
            match (operation, reply) {
                (TxnOp::Put(put), _) => self.put(put),
                (TxnOp::DeleteRange(_), _) => self.deletes += 1,
                (TxnOp::Range(_), _) => self.ranges += 1,
                (TxnOp::Txn(txn), OpReply::Txn(reply)) => self.txn(txn, reply),
                (TxnOp::Txn(_), _) => {}
            }
        }
    }
}

/// The commands of a group beside their replies.
pub(super) fn pairs<'a>(
    entries: &'a [ApplyEntry],
    replies: &'a [Vec<Reply>],
) -> impl Iterator<Item = (&'a Command, &'a Reply)> {
    let commands = entries.iter().map(|entry| match entry {
        ApplyEntry::Commands { commands, .. } => &commands[..],
        ApplyEntry::Blank { .. } | ApplyEntry::Membership { .. } => &[],
    });
    commands.zip(replies).flat_map(|(commands, replies)| commands.iter().zip(replies))
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_mvcc::types::LogPosition;
    use keelson_mvcc::types::{ApplyError, DeleteRange, KeyRange};

    fn put(key: &'static str, value: &'static str) -> Put {
        Put { key: key.into(), value: value.into(), ..Default::default() }
    }

    #[test]
    fn what_was_carried_out_counts_and_nothing_else() {
        let delete =
            || DeleteRange { range: KeyRange { key: "a".into(), end: Default::default() }, prev_kv: false };
        let txn = Txn {
            success: vec![TxnOp::Put(put("a", "12")), TxnOp::DeleteRange(delete())],
            failure: vec![TxnOp::Put(put("never", "counted"))],
            ..Default::default()
        };
        let replies = TxnReply {
            succeeded: true,
            ops: vec![OpReply::Put { prev: None }, OpReply::DeleteRange { deleted: 0, prev: Vec::new() }],
        };
        let commands = vec![Command::Put(put("k", "v")), Command::Put(put("refused", "")), Command::Txn(txn)];
        let reply = |outcome| Reply { revision: 2, outcome };
        let replies = vec![vec![
            reply(Ok(Outcome::Put { prev: None })),
            reply(Err(ApplyError::LeaseNotFound(7))),
            reply(Ok(Outcome::Txn(replies))),
        ]];
        let entries =
            [ApplyEntry::Commands { position: LogPosition { term: 1, leader: 1, index: 1 }, commands }];
        let work = Work::of(pairs(&entries, &replies));
        let expected = Work { puts: 2, put_bytes: 5, deletes: 1, ranges: 0, txns: 1, compactions: 0 };
        assert_eq!(work, expected);
    }
}
