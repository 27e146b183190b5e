//! A container runtime in memory that reserves names as containerd does, and fails on demand.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use futures::StreamExt;
use keelson_cri::labels;
use keelson_cri::v1::image_service_server::ImageService;
use keelson_cri::v1::runtime_service_server::RuntimeService;
use keelson_cri::v1::*;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use crate::status::text;

type Answer<T> = Result<Response<T>, Status>;

/// The fate of a call.
#[derive(Clone)]
pub(super) enum Fault {
    /// It has no effect and never returns; so do all later ones.
    Hang,
    /// It has no effect and fails.
    Fail(Status),
    /// It takes effect and fails.
    LoseAnswer(Status),
}

#[derive(Clone, Default)]
pub(super) struct Mock(pub(super) Arc<Mutex<Machine>>);

#[derive(Default)]
pub(super) struct Machine {
    /// The calls that change something, as `method subject`.
    pub(super) calls: Vec<String>,
    /// The faults of the next calls, by `method subject`. The subject is a pod's name or an image.
    pub(super) faults: HashMap<String, VecDeque<Fault>>,
    /// The names of calls that never finish.
    pub(super) reserved: BTreeSet<String>,
    pub(super) sandboxes: Vec<PodSandbox>,
    /// Each with the ID of its sandbox.
    pub(super) containers: Vec<(String, ContainerStatus)>,
    pub(super) images: Vec<Image>,
    /// The processes that were ever started.
    pub(super) starts: usize,
    /// The `timeout` of each `StopContainer`.
    pub(super) grace_periods: Vec<i64>,
    pub(super) has_events: bool,
    /// A container ends as soon as it has started.
    pub(super) exits_at_once: bool,
    /// `StopContainer` succeeds without an effect.
    pub(super) ignores_stops: bool,
    pub(super) events: Option<mpsc::UnboundedSender<ContainerEventResponse>>,
    ids: u64,
}

impl Machine {
    pub(super) fn exit(&mut self, id: &str, code: i32) {
        let Ok(status) = self.container(id) else { return };
        if status.state() != ContainerState::ContainerExited {
            status.set_state(ContainerState::ContainerExited);
            (status.exit_code, status.finished_at) = (code, 2_000_000_000);
            status.reason = if code == 0 { "Completed" } else { "Error" }.into();
        }
        let container_event_type = ContainerEventType::ContainerStoppedEvent.into();
        let event =
            ContainerEventResponse { container_id: id.into(), container_event_type, ..Default::default() };
        if let Some(events) = &self.events {
            events.send(event).ok();
        }
    }

    pub(super) fn container(&mut self, id: &str) -> Result<&mut ContainerStatus, Status> {
        let mut all = self.containers.iter_mut().map(|(_, status)| status);
        all.find(|status| status.id == id).ok_or_else(|| Status::not_found("no such container"))
    }

    pub(super) fn add_image(&mut self, name: &str) -> String {
        let (id, repo_tags) =
            (format!("sha256:{}", self.id()), vec![keelson_node::runtime::Image::full_name(name)]);
        self.images.push(Image { id: id.clone(), repo_tags, size: 1, ..Default::default() });
        id
    }

    fn image(&self, name: &str) -> Option<Image> {
        let full_name = keelson_node::runtime::Image::full_name(name);
        self.images.iter().find(|image| image.id == name || image.repo_tags.contains(&full_name)).cloned()
    }

    fn sandbox(&mut self, id: &str) -> Result<&mut PodSandbox, Status> {
        self.sandboxes
            .iter_mut()
            .find(|sandbox| sandbox.id == id)
            .ok_or_else(|| Status::not_found("no such sandbox"))
    }

    fn id(&mut self) -> String {
        self.ids += 1;
        format!("{:064x}", self.ids)
    }

    /// Fails if a name is reserved or in use. A name is `pod_attempt` or `pod_container_attempt`.
    fn reserve(&self, name: &str) -> Result<(), Status> {
        let pod = |labels: &BTreeMap<String, String>| text(labels, labels::POD_NAME).to_owned();
        let sandboxes = self
            .sandboxes
            .iter()
            .map(|one| format!("{}_{}", pod(&one.labels), one.metadata.as_ref().unwrap().attempt));
        let containers = self.containers.iter().map(|(_, one)| {
            let ContainerMetadata { name, attempt } = one.metadata.as_ref().unwrap();
            format!("{}_{name}_{attempt}", pod(&one.labels))
        });
        match self.reserved.contains(name) || sandboxes.chain(containers).any(|used| used == name) {
            true => Err(Status::unknown(format!(
                "failed to reserve name {name:?}: name {name:?} is reserved for \"0\""
            ))),
            false => Ok(()),
        }
    }
}

impl Mock {
    /// The name of the pod of a sandbox or container.
    fn pod_of(&self, id: &str) -> String {
        let mut machine = self.0.lock();
        let labels = machine.container(id).map(|one| one.labels.clone());
        let labels = labels.or_else(|_| machine.sandbox(id).map(|one| one.labels.clone()));
        text(&labels.unwrap_or_default(), labels::POD_NAME).to_owned()
    }

    async fn call<T>(
        &self,
        method: &str,
        subject: &str,
        effect: impl FnOnce(&mut Machine) -> Result<T, Status>,
    ) -> Answer<T> {
        let key = format!("{method} {subject}");
        let fault = {
            let mut machine = self.0.lock();
            if !method.ends_with("Status") {
                machine.calls.push(key.clone());
            }
            let faults = machine.faults.entry(key).or_default();
            if matches!(faults.front(), Some(Fault::Hang)) { Some(Fault::Hang) } else { faults.pop_front() }
        };
        match fault {
            Some(Fault::Hang) => std::future::pending().await,
            Some(Fault::Fail(error)) => Err(error),
            Some(Fault::LoseAnswer(error)) => effect(&mut self.0.lock()).and(Err(error)),
            None => effect(&mut self.0.lock()).map(Response::new),
        }
    }
}

fn is_selected(labels: &BTreeMap<String, String>, selector: &BTreeMap<String, String>) -> bool {
    selector.iter().all(|(key, value)| labels.get(key) == Some(value))
}

#[tonic::async_trait]
impl RuntimeService for Mock {
    async fn version(&self, _: Request<VersionRequest>) -> Answer<VersionResponse> {
        let (version, runtime_name, runtime_version) = ("0.1.0".into(), "containerd".into(), "v2.2.0".into());
        Ok(Response::new(VersionResponse { version, runtime_name, runtime_version, ..Default::default() }))
    }

    async fn status(&self, _: Request<StatusRequest>) -> Answer<StatusResponse> {
        let holds = |kind: &str| RuntimeCondition { r#type: kind.into(), status: true, ..Default::default() };
        let status = Some(RuntimeStatus { conditions: vec![holds("RuntimeReady"), holds("NetworkReady")] });
        let info = [("config".into(), r#"{"sandboxImage": "pause:1"}"#.into())].into();
        Ok(Response::new(StatusResponse { status, info, ..Default::default() }))
    }

    async fn run_pod_sandbox(&self, request: Request<RunPodSandboxRequest>) -> Answer<RunPodSandboxResponse> {
        let PodSandboxConfig { metadata, labels, annotations, .. } = request.into_inner().config.unwrap();
        let PodSandboxMetadata { name, attempt, .. } = metadata.clone().unwrap();
        let effect = |machine: &mut Machine| {
            machine.reserve(&format!("{name}_{attempt}"))?;
            let id = machine.id();
            machine.sandboxes.push(PodSandbox {
                id: id.clone(),
                metadata,
                labels,
                annotations,
                ..Default::default()
            });
            Ok(RunPodSandboxResponse { pod_sandbox_id: id })
        };
        self.call("RunPodSandbox", &name, effect).await
    }

    async fn stop_pod_sandbox(
        &self,
        request: Request<StopPodSandboxRequest>,
    ) -> Answer<StopPodSandboxResponse> {
        let id = request.into_inner().pod_sandbox_id;
        let effect = |machine: &mut Machine| {
            if machine.ignores_stops {
                return Err(Status::unknown("failed to stop container"));
            }
            machine.sandbox(&id)?.set_state(PodSandboxState::SandboxNotready);
            let inside = machine.containers.iter().filter(|(sandbox, _)| *sandbox == id);
            for container in inside.map(|(_, status)| status.id.clone()).collect::<Vec<_>>() {
                machine.exit(&container, 137);
            }
            Ok(StopPodSandboxResponse {})
        };
        self.call("StopPodSandbox", &self.pod_of(&id), effect).await
    }

    async fn remove_pod_sandbox(
        &self,
        request: Request<RemovePodSandboxRequest>,
    ) -> Answer<RemovePodSandboxResponse> {
        let id = request.into_inner().pod_sandbox_id;
        let effect = |machine: &mut Machine| {
            machine.sandboxes.retain(|sandbox| sandbox.id != id);
            Ok(RemovePodSandboxResponse {})
        };
        self.call("RemovePodSandbox", &self.pod_of(&id), effect).await
    }

    async fn pod_sandbox_status(
        &self,
        request: Request<PodSandboxStatusRequest>,
    ) -> Answer<PodSandboxStatusResponse> {
        let id = request.into_inner().pod_sandbox_id;
        let effect = |machine: &mut Machine| {
            let network =
                Some(PodSandboxNetworkStatus { ip: "10.244.0.2".into(), additional_ips: Vec::new() });
            let status = PodSandboxStatus {
                id: id.clone(),
                state: machine.sandbox(&id)?.state,
                network,
                ..Default::default()
            };
            Ok(PodSandboxStatusResponse { status: Some(status), ..Default::default() })
        };
        self.call("PodSandboxStatus", &self.pod_of(&id), effect).await
    }

    async fn list_pod_sandbox(
        &self,
        request: Request<ListPodSandboxRequest>,
    ) -> Answer<ListPodSandboxResponse> {
        let filter = request.into_inner().filter.unwrap_or_default();
        let mut items = self.0.lock().sandboxes.clone();
        items.retain(|one| {
            is_selected(&one.labels, &filter.label_selector)
                && filter.state.is_none_or(|asked| asked.state == one.state)
        });
        Ok(Response::new(ListPodSandboxResponse { items }))
    }

    async fn create_container(
        &self,
        request: Request<CreateContainerRequest>,
    ) -> Answer<CreateContainerResponse> {
        let CreateContainerRequest { pod_sandbox_id, config, sandbox_config } = request.into_inner();
        let ContainerConfig { metadata, labels, annotations, mounts, image, log_path, .. } = config.unwrap();
        let pod = self.pod_of(&pod_sandbox_id);
        let effect = |machine: &mut Machine| {
            let ContainerMetadata { name, attempt } = metadata.clone().unwrap();
            machine.reserve(&format!("{pod}_{name}_{attempt}"))?;
            let image =
                machine.image(&image.unwrap().image).ok_or_else(|| Status::not_found("no such image"))?;
            let status = ContainerStatus {
                id: machine.id(),
                image: Some(ImageSpec { image: image.repo_tags[0].clone(), ..Default::default() }),
                image_ref: image.id,
                log_path: format!("{}/{log_path}", sandbox_config.unwrap().log_directory),
                metadata,
                labels,
                annotations,
                mounts,
                ..Default::default()
            };
            let container_id = status.id.clone();
            machine.containers.push((pod_sandbox_id, status));
            Ok(CreateContainerResponse { container_id })
        };
        self.call("CreateContainer", &pod, effect).await
    }

    async fn start_container(
        &self,
        request: Request<StartContainerRequest>,
    ) -> Answer<StartContainerResponse> {
        let id = request.into_inner().container_id;
        let effect = |machine: &mut Machine| {
            let status = machine.container(&id)?;
            if status.state() != ContainerState::ContainerCreated {
                return Err(Status::unknown("container is not in created state"));
            }
            status.set_state(ContainerState::ContainerRunning);
            status.started_at = 1_000_000_000;
            std::fs::write(&status.log_path, "2026-01-01T00:00:00Z stderr F last words\n")?;
            machine.starts += 1;
            if machine.exits_at_once {
                machine.exit(&id, 3);
            }
            Ok(StartContainerResponse {})
        };
        self.call("StartContainer", &self.pod_of(&id), effect).await
    }

    async fn stop_container(&self, request: Request<StopContainerRequest>) -> Answer<StopContainerResponse> {
        let StopContainerRequest { container_id: id, timeout } = request.into_inner();
        self.0.lock().grace_periods.push(timeout);
        let effect = |machine: &mut Machine| {
            if !machine.ignores_stops {
                machine.exit(&id, 0);
            }
            Ok(StopContainerResponse {})
        };
        self.call("StopContainer", &self.pod_of(&id), effect).await
    }

    async fn remove_container(
        &self,
        request: Request<RemoveContainerRequest>,
    ) -> Answer<RemoveContainerResponse> {
        let id = request.into_inner().container_id;
        let effect = |machine: &mut Machine| {
            machine.containers.retain(|(_, status)| status.id != id);
            Ok(RemoveContainerResponse {})
        };
        self.call("RemoveContainer", &self.pod_of(&id), effect).await
    }

    async fn list_containers(
        &self,
        request: Request<ListContainersRequest>,
    ) -> Answer<ListContainersResponse> {
        let filter = request.into_inner().filter.unwrap_or_default();
        let listed = |(pod_sandbox_id, status): (String, ContainerStatus)| {
            let ContainerStatus { id, metadata, state, labels, annotations, image_ref, .. } = status;
            Container {
                id,
                pod_sandbox_id,
                metadata,
                state,
                labels,
                annotations,
                image_ref,
                ..Default::default()
            }
        };
        let mut containers: Vec<_> = self.0.lock().containers.iter().cloned().map(listed).collect();
        containers.retain(|one| {
            is_selected(&one.labels, &filter.label_selector)
                && filter.state.is_none_or(|asked| asked.state == one.state)
        });
        Ok(Response::new(ListContainersResponse { containers }))
    }

    async fn container_status(
        &self,
        request: Request<ContainerStatusRequest>,
    ) -> Answer<ContainerStatusResponse> {
        let id = request.into_inner().container_id;
        let effect = |machine: &mut Machine| {
            Ok(ContainerStatusResponse {
                status: Some(machine.container(&id)?.clone()),
                ..Default::default()
            })
        };
        self.call("ContainerStatus", &self.pod_of(&id), effect).await
    }

    async fn exec_sync(&self, request: Request<ExecSyncRequest>) -> Answer<ExecSyncResponse> {
        let pod = self.pod_of(&request.into_inner().container_id);
        self.call("ExecSync", &pod, |_| Ok(ExecSyncResponse::default())).await
    }

    async fn get_container_events(
        &self,
        _: Request<GetEventsRequest>,
    ) -> Answer<BoxStream<ContainerEventResponse>> {
        let mut machine = self.0.lock();
        if !machine.has_events {
            return Err(Status::unimplemented("unknown method"));
        }
        let (sender, events) = mpsc::unbounded_channel();
        machine.events = Some(sender);
        Ok(Response::new(UnboundedReceiverStream::new(events).map(Ok).boxed()))
    }
}

#[tonic::async_trait]
impl ImageService for Mock {
    async fn list_images(&self, _: Request<ListImagesRequest>) -> Answer<ListImagesResponse> {
        Ok(Response::new(ListImagesResponse { images: self.0.lock().images.clone() }))
    }

    async fn image_status(&self, request: Request<ImageStatusRequest>) -> Answer<ImageStatusResponse> {
        let image = self.0.lock().image(&request.into_inner().image.unwrap().image);
        Ok(Response::new(ImageStatusResponse { image, ..Default::default() }))
    }

    async fn pull_image(&self, request: Request<PullImageRequest>) -> Answer<PullImageResponse> {
        let name = request.into_inner().image.unwrap().image;
        let effect = |machine: &mut Machine| {
            let present = machine.image(&name).map(|image| image.id);
            Ok(PullImageResponse { image_ref: present.unwrap_or_else(|| machine.add_image(&name)) })
        };
        self.call("PullImage", &name, effect).await
    }

    async fn remove_image(&self, request: Request<RemoveImageRequest>) -> Answer<RemoveImageResponse> {
        let id = request.into_inner().image.unwrap().image;
        self.0.lock().images.retain(|image| image.id != id);
        Ok(Response::new(RemoveImageResponse {}))
    }

    async fn image_fs_info(&self, _: Request<ImageFsInfoRequest>) -> Answer<ImageFsInfoResponse> {
        let fs_id = Some(FilesystemIdentifier { mountpoint: std::env::temp_dir().display().to_string() });
        let image_filesystems = vec![FilesystemUsage { fs_id, ..Default::default() }];
        Ok(Response::new(ImageFsInfoResponse { image_filesystems, ..Default::default() }))
    }
}
