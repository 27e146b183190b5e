//! The three stores of the API server: a member's own, the same member by etcd's protocol, and memory.
//!
//! The member is that of the tests of its services, with the memory engine and a clock that moves when it is told to.
//! `KEELSON_TEST_ETCD` names another etcd, a real one say, to be asked as well.
#![allow(dead_code, unreachable_pub)]

#[path = "../../../../api/tests/services/kit.rs"]
pub mod members;

use std::sync::Arc;
use std::time::Duration;

use keelson_apiserver::store::memory::Memory;
use keelson_apiserver::store::remote::Remote;
use keelson_apiserver::store::{Lease, Store};
use keelson_local::LocalStore;
use keelson_proto::etcdserverpb::CompactionRequest;
use members::{Kv, Member};

/// A store and what time would do to it.
pub struct Kit {
    /// For messages.
    pub name: &'static str,
    /// The store.
    pub store: Arc<dyn Store>,
    world: World,
}

enum World {
    Memory(Memory),
    Member(Member),
    Elsewhere(Kv),
}

impl Kit {
    /// All stores, each empty, unless it is somebody else's.
    pub async fn all() -> Vec<Kit> {
        let memory = Memory::default();
        let mut kits =
            vec![Kit { name: "memory", store: Arc::new(memory.clone()), world: World::Memory(memory) }];
        let member = Member::alone().await;
        let store = Arc::new(LocalStore::new(member.state.clone()));
        kits.push(Kit { name: "local", store, world: World::Member(member) });
        let member = Member::alone().await;
        let store = Arc::new(Remote::over(member.channel.clone()));
        kits.push(Kit { name: "remote", store, world: World::Member(member) });
        if let Ok(address) = std::env::var("KEELSON_TEST_ETCD") {
            let client = Kv::connect(address.clone()).await.unwrap();
            let store = Arc::new(Remote::new(&[address]).unwrap());
            kits.push(Kit { name: "elsewhere", store, world: World::Elsewhere(client) });
        }
        kits
    }

    /// Forgets what was before a revision.
    pub async fn compact(&self, revision: u64) {
        let request = CompactionRequest { revision: i64::try_from(revision).unwrap(), physical: false };
        let mut client = match &self.world {
            World::Memory(memory) => return memory.compact(revision),
            World::Member(member) => member.kv(),
            World::Elsewhere(client) => client.clone(),
        };
        client.compact(request).await.unwrap();
    }

    /// Lets a lease end; elsewhere it does so by itself.
    pub async fn end(&self, lease: Lease) {
        match &self.world {
            World::Memory(memory) => memory.expire(lease),
            // In steps that whoever looks at the leases sees.
            World::Member(member) => {
                for _ in 0..40 {
                    member.cluster.clock.advance(Duration::from_millis(250));
                    for _ in 0..20 {
                        tokio::task::yield_now().await;
                    }
                }
            }
            World::Elsewhere(_) => {}
        }
    }
}
