//! The store for callers in the same process: the steps a client's request takes, without messages.
//!
//! # Invariants
//! - What a client of the wire is told, this caller is told too, in the same words.
//! - Users and passwords are not asked, since whoever is in the process is the store: its writes are those of the user root,
//!   which exists wherever users are told apart.

use std::sync::{Arc, LazyLock};

use keelson_mvcc::Indexer;
use keelson_mvcc::types::{Command, LeaseId, Outcome, Revision, Txn, TxnOp, TxnReply};
use tonic::Status;

use crate::{
    auth::Credentials,
    backend::View,
    call::Call,
    errors,
    quota::{KEY_OVERHEAD_BYTES, LEASE_COST_BYTES},
    state::{AppState, Size},
};

/// What etcd's messages add to an operation, about: a request's limit counts them.
const OPERATION_BYTES: usize = 32;

impl AppState {
    /// The newest view; with `everything` one that holds all that was acknowledged before.
    ///
    /// # Errors
    /// There is no leader to ask, or this member's data are damaged.
    pub async fn view_in_process(&self, everything: bool) -> Result<Arc<dyn View>, Status> {
        let call = self.call_in_process();
        if everything {
            self.led(&call).await?;
            self.linearize(&call).await?;
        }
        let view = self.view();
        if self.is_isolated(&*view) { Err(errors::CORRUPT.into()) } else { Ok(view) }
    }

    /// Runs a long read beside the threads that serve.
    ///
    /// # Errors
    /// Those of the read.
    pub async fn read_in_process<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        self.read_blocking(Size::Short, read).await
    }

    /// Begins to build the index of terms, unless it is there, and does not wait for it.
    pub fn build_terms(&self, indexer: Arc<dyn Indexer>) {
        let reader = self.reader.clone();
        tokio::task::spawn_blocking(move || {
            if let Err(error) = reader.build_terms(indexer) {
                tracing::warn!(%error, "there is no index of terms: lists with selectors read everything");
            }
        });
    }

    /// Replicates and applies a transaction.
    ///
    /// # Errors
    /// It is too large, there is no room, or nobody knows what became of it.
    pub async fn commit_in_process(&self, txn: Txn) -> Result<(Revision, TxnReply), Status> {
        let call = self.call_in_process();
        let (mut bytes, mut cost) = (0, 0);
        for op in &txn.success {
            if let TxnOp::Put(put) = op {
                let size = put.key.len() + put.value.len();
                bytes += size + OPERATION_BYTES;
                cost += KEY_OVERHEAD_BYTES + size as u64;
            }
        }
        self.check_space_alarm(cost)?;
        self.check_quota(cost, &call).await?;
        if bytes > self.options.request_bytes_max {
            return Err(errors::REQUEST_TOO_LARGE.into());
        }
        self.led(&call).await?;
        match self.propose(Command::Txn(txn), &call).await? {
            (revision, Outcome::Txn(reply)) => Ok((revision, reply)),
            (_, outcome) => Err(crate::services::unexpected(&outcome)),
        }
    }

    /// Grants a lease.
    ///
    /// # Errors
    /// As for a transaction.
    pub async fn lease_in_process(&self, seconds: i64) -> Result<LeaseId, Status> {
        let call = self.call_in_process();
        self.check_space_alarm(LEASE_COST_BYTES)?;
        self.check_quota(LEASE_COST_BYTES, &call).await?;
        self.led(&call).await?;
        let ttl_s = self.leases.effective_ttl_s(seconds);
        match self.propose(Command::LeaseGrant { id: self.leases.next_id(), ttl_s }, &call).await? {
            (_, Outcome::LeaseGrant { id, .. }) => Ok(id),
            (_, outcome) => Err(crate::services::unexpected(&outcome)),
        }
    }

    fn call_in_process(&self) -> Call {
        static ROOT: LazyLock<Credentials> = LazyLock::new(|| Credentials::named("root"));
        Call { credentials: Some(Box::new(ROOT.clone())), ..self.internal_call() }
    }
}
