//! Work under alarms: what is refused, what goes on, and what the alarms themselves answer.

use super::{Generator, Request};
use crate::differential::op::{Auth, Op, Whose};

/// Operations under one alarm, at most.
const UNDER_ALARM: usize = 14;

impl Generator {
    /// Raises an alarm, works, and ends it; now and then another one comes on top, or is taken back too early.
    pub(super) fn alarms(&mut self, ops: &mut Vec<Op>) {
        let raised = self.alarm(1);
        ops.push(raised);
        for _ in 0..self.random.below(UNDER_ALARM) {
            self.under_alarm(ops);
        }
        // What the server raised by itself, for its quota, ends here too.
        for alarm in 1..=2 {
            for member in [Whose::Own, Whose::Exact(0), Whose::Exact(5)] {
                ops.push(Op::Alarm { action: 2, member, alarm });
            }
        }
    }

    fn alarm(&mut self, action: i32) -> Op {
        let member = *self.random.pick(&[Whose::Own, Whose::Own, Whose::Exact(5), Whose::Exact(0)]);
        Op::Alarm { action, member, alarm: *self.random.pick(&[1, 1, 2, 2, 0]) }
    }

    fn under_alarm(&mut self, ops: &mut Vec<Op>) {
        let op = match self.random.weighted(&[14, 10, 8, 10, 5, 12, 4, 6, 6, 6, 5, 4, 6, 4]) {
            0 => Op::Kv(Request::Put(self.put())),
            1 => Op::Kv(Request::Txn(self.txn(0))),
            2 => Op::Kv(Request::Delete(self.delete())),
            3 => Op::Kv(Request::Range(self.range(true))),
            4 => {
                let mut range = self.range(true);
                range.sort_target = if range.sort_order == 0 { 0 } else { range.sort_target };
                Op::RangeStream(range)
            }
            5 => self.lease(),
            6 => {
                ops.push(Op::Drain);
                self.compact()
            }
            7 => self.watch(),
            8 => self.maintain(),
            9 => Op::Status,
            10 => self.alarm(0),
            11 => self.alarm(2),
            12 => self.alarm(1),
            _ => Op::Auth(
                self.random
                    .pick(&[
                        Auth::Status,
                        Auth::RoleAdd("reader"),
                        Auth::RoleDelete("reader"),
                        Auth::UserAdd("alice", "one", false),
                        Auth::UserDelete("alice"),
                        Auth::UserList,
                    ])
                    .clone(),
            ),
        };
        ops.push(op);
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Profile, generate};
    use super::*;

    #[test]
    fn every_alarm_ends() {
        let ops = generate(1, Profile::Alarms, 3_000);
        let raised = |op: &Op| matches!(op, Op::Alarm { action: 1, .. });
        let cleared = |op: &Op| matches!(op, Op::Alarm { action: 2, .. });
        let last = ops.iter().rposition(raised).expect("an alarm");
        assert!(ops[last..].iter().filter(|op| cleared(op)).count() >= 6);
        assert!(ops.iter().filter(|op| raised(op)).count() > 50);
    }
}
