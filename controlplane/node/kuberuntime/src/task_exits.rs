//! The exits of processes, from containerd's own event service beside CRI.
//!
//! containerd 1.6 has no CRI events, and these stand in. They also keep an exit code that containerd loses: it deletes a task
//! before it stores the exit, and if it is killed in between, the container has "exit code 255, reason Unknown" and would run again.
//!
//! # Invariants
//! - The first exit of a container is kept, in a file named by its ID, for as long as the runtime has the container.
//! - A record counts only where the runtime says that it does not know. Another runtime answers `Unimplemented`, and has none.
//!
//! Source: containerd `api/services/events/v1/events.proto`, `api/events/task.proto`.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use keelson_cri::{Status, v1};
use keelson_node::runtime::ContainerId;
use prost::Message;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Endpoint;

use crate::files::{self, at, blocking, existing};
use crate::manager::Manager;

const SUBSCRIBE: &str = "/containerd.services.events.v1.Events/Subscribe";
const FILTER: &str = r#"namespace=="k8s.io",topic=="/tasks/exit""#;

#[derive(Message)]
struct SubscribeRequest {
    #[prost(string, repeated, tag = "1")]
    filters: Vec<String>,
}

#[derive(Message)]
struct Envelope {
    #[prost(message, optional, tag = "4")]
    event: Option<AnyTaskExit>,
}

/// A `google.protobuf.Any`, whose type the filter has decided.
#[derive(Message)]
struct AnyTaskExit {
    #[prost(message, optional, tag = "2")]
    value: Option<TaskExit>,
}

#[derive(Message)]
struct TaskExit {
    #[prost(string, tag = "1")]
    container_id: String,
    /// The ID of the process: the container's for its main process.
    #[prost(string, tag = "2")]
    id: String,
    #[prost(uint32, tag = "4")]
    exit_status: u32,
}

impl Manager {
    /// Records exits until the stream ends.
    pub(crate) async fn read_task_exits(&self) -> Result<(), Status> {
        let failed = |error: tonic::transport::Error| Status::unavailable(error.to_string());
        let endpoint =
            Endpoint::from_shared(format!("unix://{}", self.cri.socket().display())).map_err(failed)?;
        let mut client = tonic::client::Grpc::new(endpoint.connect().await.map_err(failed)?);
        client.ready().await.map_err(failed)?;
        let request = tonic::Request::new(SubscribeRequest { filters: vec![FILTER.to_owned()] });
        let codec = tonic_prost::ProstCodec::<SubscribeRequest, Envelope>::default();
        let answer = client.server_streaming(request, PathAndQuery::from_static(SUBSCRIBE), codec).await?;
        let mut events = answer.into_inner();
        while let Some(envelope) = events.message().await? {
            let exit = envelope.event.and_then(|event| event.value).unwrap_or_default();
            if let Some(id) = ContainerId::from_hex(&exit.id).filter(|_| exit.id == exit.container_id) {
                self.record_exit(id, exit.exit_status).await;
                self.pleg.expect_exit();
            }
        }
        Ok(())
    }

    pub(crate) async fn record_exit(&self, id: ContainerId, code: u32) {
        let directory = self.exits_dir();
        let written = blocking(move || {
            files::create_directory(&directory, 0o700)?;
            File::create_new(directory.join(id.hex()))?.write_all(code.to_string().as_bytes())
        });
        if let Err(error) = written.await
            && error.kind() != ErrorKind::AlreadyExists
        {
            tracing::warn!(%id, %error, "cannot record the exit code of a container");
        }
    }

    /// The recorded exit code of a container, if the runtime has lost it.
    pub(crate) async fn lost_exit_code(&self, status: &v1::ContainerStatus) -> Option<i32> {
        let id = ContainerId::from_hex(&status.id).filter(|_| status.reason == "Unknown")?;
        let path = self.exits_dir().join(id.hex());
        blocking(move || fs::read_to_string(path)).await.ok()?.parse().ok()
    }

    /// The IDs that have a record.
    pub(crate) async fn recorded_exits(&self) -> io::Result<HashSet<String>> {
        let directory = self.exits_dir();
        blocking(move || {
            let entries = existing(fs::read_dir(&directory).map_err(at(&directory)))?.into_iter().flatten();
            entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
        })
        .await
    }

    pub(crate) async fn forget_exits(&self, ids: Vec<String>) -> io::Result<()> {
        let directory = self.exits_dir();
        let remove = |path: &Path| existing(fs::remove_file(path).map_err(at(path))).map(drop);
        blocking(move || ids.iter().try_for_each(|id| remove(&directory.join(id)))).await
    }

    fn exits_dir(&self) -> PathBuf {
        self.options.node.root_dir.join("exit_codes")
    }
}
