//! The client of a container runtime on a Unix socket.
//!
//! # Invariants
//! - A call connects if there is no connection, so a runtime may restart at any time; calls meanwhile fail, and none is repeated.
//! - A call that outlasts its timeout fails with `DeadlineExceeded`. It may have taken effect all the same.
//!
//! Source: k8s.io/cri-client `pkg/remote_runtime.go`, `pkg/remote_image.go`.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Request, Response, Status, Streaming, TimeoutExpired};

use crate::v1;
use crate::v1::image_service_client::ImageServiceClient;
use crate::v1::runtime_service_client::RuntimeServiceClient;

/// The largest answer that is read.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// The timeout of an ordinary call: the kubelet's `runtimeRequestTimeout`.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

/// The longest timeout, about three years. The header `grpc-timeout` has eight digits, and a grace period may have more.
const TIMEOUT_MAX: Duration = Duration::from_secs(99_999_999);

/// Both services of one runtime. Clones share one connection.
#[derive(Clone, Debug)]
pub struct Client {
    channel: Channel,
    socket: Arc<Path>,
    timeout: Duration,
}

/// Methods with the ordinary timeout.
macro_rules! calls {
    ($($service:ident.$method:ident($request:ident) -> $response:ident;)*) => {$(
        #[doc = concat!("Sends a [`v1::", stringify!($request), "`].")]
        pub async fn $method(&self, request: v1::$request) -> Result<v1::$response, Status> {
            self.answer(self.$service().$method(within(request, self.timeout)).await)
        }
    )*};
}

impl Client {
    /// A client of the runtime at `socket`. Nothing is connected yet.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn new(socket: impl Into<PathBuf>) -> Client {
        let socket: Arc<Path> = socket.into().into();
        let path = Arc::clone(&socket);
        let connect = tower::service_fn(move |_: Uri| {
            let path = Arc::clone(&path);
            async move { UnixStream::connect(&*path).await.map(TokioIo::new) }
        });
        // The name is for the HTTP header alone.
        let channel = Endpoint::from_static("http://localhost").connect_with_connector_lazy(connect);
        Client { channel, socket, timeout: REQUEST_TIMEOUT }
    }

    /// The same client with another timeout of ordinary calls; the longer ones follow from it.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Client {
        Client { timeout, ..self.clone() }
    }

    /// The path of the socket.
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// The plain stub of the runtime service, without timeouts.
    pub fn runtime(&self) -> RuntimeServiceClient<Channel> {
        RuntimeServiceClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The plain stub of the image service, without timeouts.
    pub fn images(&self) -> ImageServiceClient<Channel> {
        ImageServiceClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    calls! {
        runtime.version(VersionRequest) -> VersionResponse;
        runtime.status(StatusRequest) -> StatusResponse;
        runtime.runtime_config(RuntimeConfigRequest) -> RuntimeConfigResponse;
        runtime.update_runtime_config(UpdateRuntimeConfigRequest) -> UpdateRuntimeConfigResponse;
        runtime.stop_pod_sandbox(StopPodSandboxRequest) -> StopPodSandboxResponse;
        runtime.remove_pod_sandbox(RemovePodSandboxRequest) -> RemovePodSandboxResponse;
        runtime.pod_sandbox_status(PodSandboxStatusRequest) -> PodSandboxStatusResponse;
        runtime.list_pod_sandbox(ListPodSandboxRequest) -> ListPodSandboxResponse;
        runtime.update_pod_sandbox_resources(UpdatePodSandboxResourcesRequest) -> UpdatePodSandboxResourcesResponse;
        runtime.create_container(CreateContainerRequest) -> CreateContainerResponse;
        runtime.start_container(StartContainerRequest) -> StartContainerResponse;
        runtime.remove_container(RemoveContainerRequest) -> RemoveContainerResponse;
        runtime.list_containers(ListContainersRequest) -> ListContainersResponse;
        runtime.container_status(ContainerStatusRequest) -> ContainerStatusResponse;
        runtime.update_container_resources(UpdateContainerResourcesRequest) -> UpdateContainerResourcesResponse;
        runtime.reopen_container_log(ReopenContainerLogRequest) -> ReopenContainerLogResponse;
        runtime.exec(ExecRequest) -> ExecResponse;
        runtime.attach(AttachRequest) -> AttachResponse;
        runtime.port_forward(PortForwardRequest) -> PortForwardResponse;
        runtime.container_stats(ContainerStatsRequest) -> ContainerStatsResponse;
        runtime.list_container_stats(ListContainerStatsRequest) -> ListContainerStatsResponse;
        runtime.pod_sandbox_stats(PodSandboxStatsRequest) -> PodSandboxStatsResponse;
        runtime.list_pod_sandbox_stats(ListPodSandboxStatsRequest) -> ListPodSandboxStatsResponse;
        images.list_images(ListImagesRequest) -> ListImagesResponse;
        images.image_status(ImageStatusRequest) -> ImageStatusResponse;
        images.remove_image(RemoveImageRequest) -> RemoveImageResponse;
        images.image_fs_info(ImageFsInfoRequest) -> ImageFsInfoResponse;
    }

    /// Creates and starts a sandbox, within twice the ordinary timeout.
    pub async fn run_pod_sandbox(
        &self,
        request: v1::RunPodSandboxRequest,
    ) -> Result<v1::RunPodSandboxResponse, Status> {
        self.answer(self.runtime().run_pod_sandbox(within(request, self.timeout.saturating_mul(2))).await)
    }

    /// Stops a container, within its grace period and the ordinary timeout.
    pub async fn stop_container(
        &self,
        request: v1::StopContainerRequest,
    ) -> Result<v1::StopContainerResponse, Status> {
        let timeout = self.beyond(request.timeout);
        self.answer(self.runtime().stop_container(within(request, timeout)).await)
    }

    /// Runs a command to its end, within its own timeout and the ordinary one; a timeout of 0 is none.
    pub async fn exec_sync(&self, request: v1::ExecSyncRequest) -> Result<v1::ExecSyncResponse, Status> {
        let request = match request.timeout {
            0 => Request::new(request),
            seconds => within(request, self.beyond(seconds)),
        };
        self.answer(self.runtime().exec_sync(request).await)
    }

    /// Pulls an image, without a timeout.
    pub async fn pull_image(&self, request: v1::PullImageRequest) -> Result<v1::PullImageResponse, Status> {
        self.answer(self.images().pull_image(request).await)
    }

    /// Opens the stream of container events. A runtime may hold back its answer until the first event; one without events answers
    /// `Unimplemented`, here or as the first item.
    pub async fn container_events(&self) -> Result<Streaming<v1::ContainerEventResponse>, Status> {
        self.answer(self.runtime().get_container_events(v1::GetEventsRequest {}).await)
    }

    fn beyond(&self, seconds: i64) -> Duration {
        self.timeout.saturating_add(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
    }

    fn answer<T>(&self, result: Result<Response<T>, Status>) -> Result<T, Status> {
        result.map(Response::into_inner).map_err(|status| self.explain(status))
    }

    /// Gives failures of the transport the codes of Go's gRPC.
    fn explain(&self, status: Status) -> Status {
        if status.code() == Code::Cancelled && status.message() == TimeoutExpired(()).to_string() {
            return Status::deadline_exceeded("context deadline exceeded");
        }
        // An answer of the runtime has no source.
        let Some(mut cause) = std::error::Error::source(&status) else { return status };
        while let Some(deeper) = cause.source() {
            cause = deeper;
        }
        Status::unavailable(format!(
            "connection error: container runtime at {}: {cause}",
            self.socket.display()
        ))
    }
}

fn within<T>(message: T, timeout: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(timeout.min(TIMEOUT_MAX));
    request
}

/// A status as Go prints it, and so as events and pod statuses have it: `rpc error: code = NotFound desc = ...`.
pub fn error_text(status: &Status) -> String {
    let code = match status.code() {
        Code::Cancelled => "Canceled".to_owned(),
        code => format!("{code:?}"),
    };
    format!("rpc error: code = {code} desc = {}", status.message())
}
