//! A pod, a node and seeded property tests for the unit tests.

use proptest::test_runner::{Config, RngSeed};
use serde_json::{Value, json};

use crate::{Allocatable, ContainerInput, Environment, Node, Pod};

/// The pod `web` in the namespace `shop`.
pub(crate) fn pod(spec: Value) -> Pod {
    let metadata =
        json!({"name": "web", "namespace": "shop", "uid": "u1", "labels": {"app": "a\"b", "tier": "1"}});
    Pod::decode(&json!({"metadata": metadata, "spec": spec})).unwrap()
}

/// A node with two cores and 4 GiB.
pub(crate) fn node() -> Node {
    Node {
        ips: vec!["192.0.2.1".into()],
        cluster_dns: vec!["10.96.0.10".into()],
        memory_capacity_bytes: 4 << 30,
        allocatable: Allocatable {
            cpu_milli: 2000,
            memory_bytes: 3 << 30,
            ephemeral_storage_bytes: 10 << 30,
        },
        ..Node::default()
    }
}

pub(crate) fn seeded() -> Config {
    Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() }
}

/// The first run of a container without volumes.
pub(crate) fn input(env: &Environment) -> ContainerInput<'_> {
    ContainerInput {
        restart_count: 0,
        image_ref: "sha256:1",
        image: None,
        env,
        mounts: Vec::new(),
        pod_ips: &[],
        volume_gids: &[],
        target_id: None,
        nonce: 0xab,
    }
}
