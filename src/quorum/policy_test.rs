//! Tests of the choice of voters: examples, and properties of arbitrary clusters.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

const REPLACE_AFTER: Duration = Duration::from_secs(600);

fn settings(voters_max: usize) -> Quorum {
    Quorum { voters_max, replace_after: REPLACE_AFTER, find_at: Vec::new(), follows_address: false }
}

/// A word a server: `V` votes, `L` learns; then `?` for absent, `x` for gone, `>` for leaving. The first leads.
fn servers(text: &str) -> Vec<Server> {
    let server = |(word, id): (&str, MemberId)| Server {
        id,
        is_voter: word.starts_with('V'),
        absent_for: match word {
            _ if word.contains('?') => Some(REPLACE_AFTER - Duration::from_secs(1)),
            _ => word.contains('x').then_some(REPLACE_AFTER),
        },
        is_leaving: word.contains('>'),
    };
    text.split(' ').zip(1..).map(server).collect()
}

/// Takes steps until there is none; gives each with the servers and the leader before it.
fn settle(servers: &mut [Server], settings: &Quorum) -> Vec<(Vec<Server>, MemberId, Step)> {
    let (mut leader, mut steps) = (1, Vec::new());
    while let Some(step) = decide(servers, leader, settings) {
        steps.push((servers.to_vec(), leader, step.clone()));
        assert!(steps.len() <= 3, "no end: {steps:?}");
        match step {
            Step::TransferLeader(to) => leader = to,
            Step::ChangeVoters(to) => {
                servers.iter_mut().for_each(|server| server.is_voter = to.contains(&server.id))
            }
        }
    }
    steps
}

#[track_caller]
fn check(before: &str, voters_max: usize, after: &str, steps: usize) {
    let mut servers = servers(before);
    let taken = settle(&mut servers, &settings(voters_max));
    let roles: Vec<_> = servers.iter().map(|server| if server.is_voter { "V" } else { "L" }).collect();
    assert_eq!((roles.join(" ").as_str(), taken.len()), (after, steps), "from {before}");
}

#[test]
fn the_second_server_is_a_learner_until_a_third_has_caught_up() {
    check("V", 5, "V", 0);
    check("V L", 5, "V L", 0);
    check("V L L?", 5, "V L L", 0);
    check("V L L", 5, "V V V", 1);
    check("V V V L", 5, "V V V L", 0);
    check("V V V L L", 5, "V V V V V", 1);
    check("V V V V V L L", 5, "V V V V V L L", 0);
}

#[test]
fn a_spare_takes_the_place_of_a_voter_that_is_gone() {
    check("V V V? L", 5, "V V V L", 0);
    check("V V Vx L", 5, "V V L V", 1);
    check("V V Vx L L", 5, "V V L V L", 1);
    check("V V Vx Lx", 5, "V V V L", 0);
    check("V V V Vx Vx L", 5, "V V V V L V", 1);
    check("V Vx Vx L L", 5, "V V V L L", 0);
}

#[test]
fn a_removal_leaves_an_odd_count() {
    check("V V", 5, "V L", 1);
    check("V V L", 5, "V V V", 1);
    check("V V? V V", 5, "V L V V", 1);
}

#[test]
fn a_leaving_server_hands_its_vote_over() {
    check("V V V> L", 5, "V V L V", 1);
    check("V V Vx>", 5, "V L L", 1);
    check("V> V V", 5, "L V L", 2);
    check("V> L", 5, "L V", 3);
    check("V> L?", 5, "V L", 0);
    check("V>", 5, "V", 0);
}

/// A voter may be elected while the entry that takes its vote is uncommitted, and then goes on leading.
#[test]
fn a_leader_without_a_vote_gets_one() {
    check("L V", 5, "V L", 1);
    check("L V V V", 5, "V V V L", 1);
}

#[test]
fn a_forced_count_is_reached_through_odd_ones() {
    check("V L", 2, "V V", 1);
    check("V V V", 1, "V L L", 1);
    check("V L L L L L", 7, "V V V V V L", 1);
}

/// Up to nine servers, of which the first is a voter and leads.
fn cluster() -> impl Strategy<Value = Vec<Server>> {
    let absence =
        prop_oneof![3 => Just(None), 1 => (0..1200_u64).prop_map(|time| Some(Duration::from_secs(time)))];
    prop::collection::vec((any::<bool>(), absence, prop::bool::weighted(0.15)), 1..10).prop_map(|drawn| {
        let server =
            |((is_voter, absent_for, is_leaving), id): ((bool, Option<Duration>, bool), MemberId)| Server {
                id,
                is_voter: is_voter || id == 1,
                absent_for,
                is_leaving,
            };
        drawn.into_iter().zip(1..).map(server).collect()
    })
}

/// The losses that the voters for which `votes` holds survive; negative without a quorum.
fn margin(servers: &[Server], votes: impl Fn(&Server) -> bool) -> isize {
    let voters: Vec<_> = servers.iter().filter(|server| votes(server)).collect();
    let ready = voters.iter().filter(|server| server.absent_for.is_none()).count();
    ready.cast_signed() - (voters.len() / 2 + 1).cast_signed()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 4096, max_global_rejects: 1 << 16, rng_seed: RngSeed::Fixed(23), ..ProptestConfig::default() })]

    #[test]
    fn every_step_keeps_a_quorum(mut servers in cluster(), voters_max in 1..=7_usize) {
        for (before, leader, step) in settle(&mut servers, &settings(voters_max)) {
            prop_assert!(margin(&before, |server| server.is_voter) >= 0);
            match step {
                Step::TransferLeader(to) => {
                    let successor = before.iter().find(|server| server.id == to).unwrap();
                    prop_assert!(successor.is_voter && successor.absent_for.is_none() && !successor.is_leaving);
                }
                Step::ChangeVoters(to) => {
                    prop_assert!(to.contains(&leader));
                    prop_assert!(margin(&before, |server| to.contains(&server.id)) >= 0);
                    for new in before.iter().filter(|server| !server.is_voter && to.contains(&server.id)) {
                        prop_assert!(new.absent_for.is_none() && !new.is_leaving);
                    }
                }
            }
        }
    }

    #[test]
    fn ready_servers_end_with_the_count_of_the_table(mut servers in cluster()) {
        servers.iter_mut().for_each(|server| server.absent_for = None);
        let staying = servers.iter().filter(|server| !server.is_leaving).count();
        prop_assume!(staying > 0);
        settle(&mut servers, &settings(5));
        prop_assert!(servers.iter().all(|server| !(server.is_voter && server.is_leaving)));
        let voters = servers.iter().filter(|server| server.is_voter).count();
        prop_assert_eq!(voters, [0, 1, 1, 3, 3, 5, 5, 5, 5, 5][staying]);
    }

    #[test]
    fn absences_alone_never_shrink_the_voters_or_their_margin(mut servers in cluster()) {
        servers.iter_mut().for_each(|server| server.is_leaving = false);
        let count = |servers: &[Server]| servers.iter().filter(|server| server.is_voter).count();
        let before = servers.clone();
        prop_assume!([1, 3, 5].contains(&count(&before)));
        settle(&mut servers, &settings(5));
        prop_assert!(count(&servers) >= count(&before));
        prop_assert!(margin(&servers, |server| server.is_voter) >= margin(&before, |server| server.is_voter));
        for (old, new) in before.iter().zip(&servers) {
            let is_gone = old.absent_for.is_some_and(|time| time >= REPLACE_AFTER);
            prop_assert!(new.is_voter || !old.is_voter || is_gone, "{old:?} has lost its vote early");
        }
    }

    #[test]
    fn no_spare_waits_beside_a_voter_that_is_gone(mut servers in cluster()) {
        servers.iter_mut().for_each(|server| server.is_leaving = false);
        servers[0].absent_for = None;
        prop_assume!(margin(&servers, |server| server.is_voter) >= 0);
        settle(&mut servers, &settings(5));
        let is_gone = |server: &Server| server.is_voter && server.absent_for.is_some_and(|time| time >= REPLACE_AFTER);
        let is_spare = |server: &Server| !server.is_voter && server.absent_for.is_none();
        prop_assert!(!(servers.iter().any(is_gone) && servers.iter().any(is_spare)), "{servers:?}");
    }

    #[test]
    fn the_order_of_the_servers_does_not_matter(servers in cluster()) {
        let reversed: Vec<_> = servers.iter().rev().copied().collect();
        prop_assert_eq!(decide(&servers, 1, &settings(5)), decide(&reversed, 1, &settings(5)));
    }
}
