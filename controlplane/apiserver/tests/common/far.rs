//! A store that yields to other tasks before and after every operation, as a remote one would.

use async_trait::async_trait;
use keelson_apiserver::store::memory::Memory;
use keelson_apiserver::store::{
    At, Committed, Found, Keys, Lease, Pages, Range, Store, StoreError, StoredObject, Watch, Write,
};
use tokio::task::yield_now;

#[derive(Clone, Default)]
pub(crate) struct Far(pub(crate) Memory);

#[async_trait]
impl Store for Far {
    async fn read(&self, key: &str, at: At) -> Result<Found<Option<StoredObject>>, StoreError> {
        yield_now().await;
        self.0.read(key, at).await
    }

    async fn scan(&self, range: Range) -> Result<Found<Pages>, StoreError> {
        yield_now().await;
        self.0.scan(range).await
    }

    async fn commit(&self, writes: Vec<Write>) -> Result<Committed, StoreError> {
        yield_now().await;
        let committed = self.0.commit(writes).await;
        yield_now().await;
        committed
    }

    async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError> {
        self.0.watch(keys, after).await
    }

    async fn lease(&self, seconds: u64) -> Result<Lease, StoreError> {
        self.0.lease(seconds).await
    }
}
