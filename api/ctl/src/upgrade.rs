//! The calls of Keelson's own upgrade service.

use keelson_proto::keelsonpb::{UpgradeRequest, UpgradeResponse, upgrade_client::UpgradeClient};
use tonic::{Code, Response};

use crate::failure::Failure;
use crate::net::client::{Client, Repeat};

/// A step of an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeStep {
    /// Changes nothing.
    Check,
    /// Raises the cluster's format level.
    Finish,
}

impl Client {
    /// The format levels of the cluster and its members after `step`; `None` if the server has no such service.
    ///
    /// # Errors
    /// Explained.
    pub async fn upgrade(&self, step: UpgradeStep) -> Result<Option<UpgradeResponse>, Failure> {
        let repeat = if step == UpgradeStep::Check { Repeat::Yes } else { Repeat::No };
        self.call(repeat, UpgradeRequest {}, |channel, request| async move {
            let mut client = UpgradeClient::new(channel);
            let response = match step {
                UpgradeStep::Check => client.check(request).await,
                UpgradeStep::Finish => client.finish(request).await,
            };
            match response {
                Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
                response => Ok(response?.map(Some)),
            }
        })
        .await
    }
}
