//! The state that all pods of the node share, and the dispatch of actions.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kuberuntime/kuberuntime_manager.go`.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::Service;
use keelson_client::{Cache, Client, Clock};
use keelson_cri::{API_VERSION, error_text, v1};
use keelson_node::runtime::{Action, PodRef, Reports, RuntimeHandler, RuntimeStatus};
use keelson_prober::Prober;
use keelson_volumes::Volumes;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::calls::ExecSync;
use crate::images::Images;
use crate::instance::Stage;
use crate::pleg::Pleg;
use crate::pod::{Pod, Step};
use crate::{Endpoints, Options, PodCgroups, Ports};

/// The longest wait for the runtime's version and conditions.
const STATUS_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) struct Manager {
    pub(crate) options: Options,
    pub(crate) cri: keelson_cri::Client,
    pub(crate) client: Client,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) cgroups: Arc<dyn PodCgroups>,
    pub(crate) volumes: Volumes,
    pub(crate) services: Cache<Service>,
    pub(crate) endpoints: Option<Arc<dyn Endpoints>>,
    pub(crate) prober: Prober,
    pub(crate) images: Images,
    pub(crate) pleg: Pleg,
    /// The pods by UID.
    pub(crate) pods: Mutex<HashMap<String, Arc<Pod>>>,
    /// Recently removed pods with the uptime of their removal. A call that timed out may still create something for them.
    pub(crate) removed: Mutex<HashMap<String, Duration>>,
    /// The runtime's last answer about itself.
    pub(crate) status: watch::Sender<Option<RuntimeStatus>>,
    is_closed: watch::Sender<bool>,
    tasks: tokio::runtime::Handle,
}

impl Manager {
    pub(crate) fn new(options: Options, ports: Ports) -> Manager {
        let Ports { cri, client, informers, clock, cgroups, volumes, local_images, endpoints } = ports;
        Manager {
            prober: Prober::new(
                Arc::clone(&clock),
                Arc::new(ExecSync { cri: cri.clone(), clock: Arc::clone(&clock) }),
            ),
            images: Images::new(&options.node.root_dir, local_images),
            services: informers.cache(),
            options,
            cri,
            client,
            clock,
            cgroups,
            volumes,
            endpoints,
            pleg: Pleg::default(),
            pods: Mutex::default(),
            removed: Mutex::default(),
            status: watch::Sender::new(None),
            is_closed: watch::Sender::new(false),
            tasks: tokio::runtime::Handle::current(),
        }
    }

    /// Runs `task` until it ends or the manager is closed.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut is_closed = self.is_closed.subscribe();
        let task = Box::pin(task);
        self.tasks.spawn(async move {
            tokio::select! {
                biased;
                _ = is_closed.wait_for(|is_closed| *is_closed) => {}
                () = task => {}
            }
        });
    }

    pub(crate) fn close(&self) {
        self.is_closed.send_replace(true);
    }

    /// The state of a pod; a new one if there is none.
    pub(crate) fn pod(&self, uid: &str) -> Arc<Pod> {
        Arc::clone(self.pods.lock().entry(uid.to_owned()).or_insert_with(|| Arc::new(Pod::new(uid))))
    }

    pub(crate) fn all_pods(&self) -> Vec<Arc<Pod>> {
        self.pods.lock().values().cloned().collect()
    }

    pub(crate) fn begin(self: &Arc<Self>, given: PodRef<'_>, action: Action, reports: &Arc<dyn Reports>) {
        let pod = self.pod(&given.manifest.metadata.uid);
        self.removed.lock().remove(&pod.uid);
        pod.update(given, reports);
        match action {
            Action::RunPodSandbox => self.enqueue(&pod, Step::RunSandbox),
            Action::WatchPodSandbox => self.enqueue(&pod, Step::AdoptSandbox),
            Action::StartContainer { at, attempt } => self.enqueue(&pod, Step::Start { at, attempt }),
            Action::StopPodSandbox => self.enqueue(&pod, Step::StopSandbox),
            Action::CancelStarts => {
                pod.cancel_starts();
                self.enqueue(&pod, Step::ConfirmCancel);
            }
            Action::UpdatePod => {
                if given.manifest.is_deleting() {
                    pod.instances().iter().for_each(|instance| instance.end_liveness());
                }
                self.update_volumes(&pod);
            }
            Action::WatchContainer { at, id, started_at, is_started, is_ready, .. } => {
                let instance = self.watch(&pod, at, id);
                let resumed = keelson_prober::Results { started: is_started, ready: is_ready };
                self.probe(&pod, &instance, Some(started_at), Some(resumed));
            }
            Action::RunPreStopHook { at, id, grace_period } => {
                self.watch(&pod, at, id).stop(Stage::Hook, self.after(grace_period));
            }
            Action::StopContainer { at, id, grace_period } => {
                self.watch(&pod, at, id).stop(Stage::Signal, self.after(grace_period));
            }
        }
    }

    /// The uptime after `time`.
    pub(crate) fn after(&self, time: Duration) -> Duration {
        self.clock.uptime().saturating_add(time)
    }

    /// The time until an uptime; zero if that is past.
    pub(crate) fn until(&self, uptime: Duration) -> Duration {
        uptime.saturating_sub(self.clock.uptime())
    }

    pub(crate) async fn runtime_status(&self) -> Result<RuntimeStatus, String> {
        let version = self.cri.version(v1::VersionRequest { version: API_VERSION.to_owned() });
        let both = futures::future::try_join(version, self.cri.status(v1::StatusRequest::default()));
        let (version, answer) =
            self.within(STATUS_TIMEOUT, both).await.map_err(|error| error_text(&error))?;
        let status = runtime_status(version, answer)?;
        self.status.send_if_modified(|known| known.replace(status.clone()).as_ref() != Some(&status));
        Ok(status)
    }
}

fn runtime_status(version: v1::VersionResponse, answer: v1::StatusResponse) -> Result<RuntimeStatus, String> {
    if version.version != API_VERSION {
        return Err(format!(
            "the container runtime has API version {:?}, and only {API_VERSION:?} is supported",
            version.version
        ));
    }
    let conditions = answer.status.unwrap_or_default().conditions;
    let failure = |kind: &str| match conditions.iter().find(|condition| condition.r#type == kind) {
        Some(condition) if condition.status => None,
        Some(condition) => Some((condition.reason.clone(), condition.message.clone())),
        None => Some((String::new(), "the runtime does not report this condition".to_owned())),
    };
    if let Some((reason, message)) = failure("RuntimeReady") {
        return Err(format!(
            "container runtime not ready: RuntimeReady=false reason:{reason} message:{message}"
        ));
    }
    let handler = |handler: v1::RuntimeHandler| {
        let features = handler.features.unwrap_or_default();
        RuntimeHandler {
            name: handler.name,
            recursive_read_only_mounts: features.recursive_read_only_mounts,
            user_namespaces: features.user_namespaces,
        }
    };
    let mut handlers: Vec<_> = answer.runtime_handlers.into_iter().map(handler).collect();
    // containerd lists them in the order of a hash map, and each new order would be a write of the Node.
    handlers.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(RuntimeStatus {
        version: format!("{}://{}", version.runtime_name, version.runtime_version.trim_start_matches('v')),
        network_error: failure("NetworkReady"),
        handlers,
        supplemental_groups_policy: answer.features.map(|features| features.supplemental_groups_policy),
    })
}
