//! Pull policies, credentials and pulls.
//!
//! # Invariants
//! - One image is pulled at a time. A pull gives up its turn after a minute, so that one that hangs does not hold the others.
//! - An image that was pulled with a pod's Secret is pulled again for a pod that lacks that Secret ([`crate::pull_records`]).
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/images/image_manager.go`, `pkg/kubelet/kuberuntime/kuberuntime_image.go`.

use std::collections::{BTreeSet, HashMap};
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use keelson_cri::{Status, error_text, v1};
use keelson_node::runtime::{Image, NodeImage, Pull, PullError, Report};
use keelson_podconfig::{self as podconfig, ImageReference, Keyring};
use parking_lot::Mutex;

use crate::container::Start;
use crate::files::blocking;
use crate::manager::Manager;
use crate::pod::{Halt, Job, field};
use crate::pull_records::{self, PullRecords};
use crate::unsynced::Unsynced;

/// The longest time for which one pull keeps the others waiting.
const TURN_MAX: Duration = Duration::from_secs(60);

/// The images of other container engines on this machine.
#[async_trait::async_trait]
pub trait LocalImages: Send + Sync {
    /// Copies `image` from an engine into the container runtime. Returns false if no engine has it.
    ///
    /// It is asked before an absent image is pulled; with the policy `Always`, after the pull has failed. The future may be
    /// dropped.
    ///
    /// # Errors
    /// A message for the log; the image then counts as not found.
    async fn load(&self, image: &str) -> Result<bool, String>;
}

/// The node's state about images.
pub(crate) struct Images {
    turn: tokio::sync::Mutex<()>,
    local: Option<tokio::sync::Mutex<Arc<dyn LocalImages>>>,
    pub(crate) records: PullRecords,
    /// The uptime at which each image was last used or first seen, by ID.
    pub(crate) last_used: Mutex<HashMap<String, Duration>>,
}

/// An image of a container or a volume.
pub(crate) struct Wanted<'a> {
    /// The text of the spec.
    pub(crate) image: &'a str,
    pub(crate) policy: &'a str,
    pub(crate) is_volume: bool,
    pub(crate) pod: &'a podconfig::Pod,
    pub(crate) sandbox_config: &'a v1::PodSandboxConfig,
}

/// The credentials of a pod for one image.
#[derive(Default)]
struct Credentials {
    /// Those of its Secrets, each with the keys by which [`PullRecords`] know it.
    own: Vec<(v1::AuthConfig, BTreeSet<String>)>,
    /// The Secrets that cannot be read.
    missing: Vec<String>,
}

impl Images {
    pub(crate) fn new(root_dir: &Path, local: Option<Arc<dyn LocalImages>>) -> Images {
        Images {
            turn: tokio::sync::Mutex::default(),
            local: local.map(tokio::sync::Mutex::new),
            records: PullRecords::new(root_dir),
            last_used: Mutex::default(),
        }
    }
}

impl Start<'_> {
    /// Makes sure by its policy that an image is there. Returns the runtime's reference to it.
    pub(crate) async fn ensure_image(&self, wanted: &Wanted<'_>) -> Result<String, Halt> {
        let id = self.job.wait(self.find_or_pull(wanted)).await??;
        let manager = self.job.manager;
        manager.images.last_used.lock().insert(id.clone(), manager.clock.uptime());
        Ok(id)
    }

    async fn find_or_pull(&self, wanted: &Wanted<'_>) -> Result<String, Halt> {
        let Job { manager, pod, .. } = self.job;
        let invalid = |error: podconfig::Error| self.no_image(PullError::InvalidImageName, error.to_string());
        let image = podconfig::with_default_tag(wanted.image).map_err(invalid)?;
        let repository = ImageReference::parse(&image).map_err(invalid)?.repository;
        let annotations = wanted.sandbox_config.annotations.clone();
        let spec = v1::ImageSpec { image, annotations, ..Default::default() };
        let is_always = wanted.policy == "Always";
        let name = Image::full_name(&spec.image);

        let present = if is_always { None } else { self.inspect(&spec).await? };
        if let Some(present) = present {
            let allowed = manager.images.records.required(&name, &repository, &present.id).await;
            let is_allowed = match allowed {
                Some(keys) => {
                    let credentials = self.credentials(wanted, &spec.image).await;
                    credentials.own.iter().any(|(_, own)| !own.is_disjoint(&keys))
                }
                None => true,
            };
            if is_allowed {
                return Ok(self.pulled(wanted, present.id, None));
            }
        } else if !is_always && let Some(id) = self.load_local(&spec).await? {
            return Ok(self.pulled(wanted, id, None));
        }
        if wanted.policy == "Never" {
            let message =
                format!("Container image {:?} is not present with pull policy of Never", wanted.image);
            return Err(self.no_image(PullError::ErrImageNeverPull, message));
        }

        let Credentials { own, missing } = self.credentials(wanted, &spec.image).await;
        match wanted.is_volume {
            true => pod.event(false, None, "Pulling", format!("Pulling image {:?}", wanted.image)),
            false => pod.report(Report::Pulling { at: self.at }),
        }
        let errors = match self.pull(wanted, &spec, (&name, &repository), own).await? {
            Ok((id, pull)) => return Ok(self.pulled(wanted, id, Some(pull))),
            Err(errors) => errors,
        };
        if is_always && let Some(id) = self.load_local(&spec).await? {
            return Ok(self.pulled(wanted, id, None));
        }
        if !missing.is_empty() {
            let names = missing.join(", ");
            let message = format!(
                "Unable to retrieve some image pull secrets ({names}); attempting to pull the image may not succeed."
            );
            pod.warn(None, "FailedToRetrieveImagePullSecret", message);
        }
        let (reason, message) = pull_failure(wanted.image, &errors);
        Err(self.no_image(reason, message))
    }

    /// Pulls with each credential in turn: the pod's, then the node's; without any if there are none.
    async fn pull(
        &self,
        wanted: &Wanted<'_>,
        spec: &v1::ImageSpec,
        (name, repository): (&str, &str),
        own: Vec<(v1::AuthConfig, BTreeSet<String>)>,
    ) -> Result<Result<(String, Pull), Vec<Status>>, Halt> {
        let manager = self.job.manager;
        let (records, clock) = (&manager.images.records, &manager.clock);
        let asked = clock.uptime();
        let unrecorded = |error| {
            let message = format!("Failed to record the pull of container image {:?}: {error}", wanted.image);
            self.no_image(PullError::ErrImagePull, message)
        };
        let intent = match own.is_empty() {
            true => None,
            false => {
                let before = self.inspect(spec).await?.map(|image| image.id);
                Some(records.intend(name, before.unwrap_or_default()).await.map_err(unrecorded)?)
            }
        };
        let mut candidates: Vec<_> = own.into_iter().map(|(auth, keys)| (Some(auth), Some(keys))).collect();
        candidates
            .extend(manager.node_credentials(&spec.image).await.into_iter().map(|auth| (Some(auth), None)));
        if candidates.is_empty() {
            candidates.push((None, None));
        }

        let turn = manager.images.turn.lock().await;
        let began = clock.uptime();
        let unsynced = match &manager.options.unsynced_dir {
            Some(folder) => Some((
                self.inspect(spec).await?,
                Unsynced::begin(folder, &**clock).await.map_err(unrecorded)?,
            )),
            None => None,
        };
        let mut attempts = pin!(async {
            let mut errors = Vec::new();
            for (auth, keys) in candidates {
                let sandbox_config = Some(wanted.sandbox_config.clone());
                let request = v1::PullImageRequest { image: Some(spec.clone()), auth, sandbox_config };
                match manager.patiently(|| manager.cri.pull_image(request.clone())).await {
                    Ok(pulled) => return Ok((pulled.image_ref, keys)),
                    Err(error) => errors.push(error),
                }
            }
            Err(errors)
        });
        let early = tokio::select! {
            result = &mut attempts => Some(result),
            () = clock.sleep(TURN_MAX) => None,
        };
        drop(turn);
        let result = match early {
            Some(result) => result,
            None => attempts.await,
        };
        let (image_ref, keys) = match result {
            Ok(pulled) => pulled,
            Err(errors) => {
                if let Some(intent) = intent {
                    records.withdraw(intent).await.map_err(unrecorded)?;
                }
                return Ok(Err(errors));
            }
        };
        let millis = |since: Duration| {
            let time = clock.uptime().saturating_sub(since);
            time - Duration::from_nanos(u64::from(time.subsec_nanos() % 1_000_000))
        };
        let (time, time_with_waiting) = (millis(began), millis(asked));
        let image = self
            .inspect(spec)
            .await?
            .unwrap_or_else(|| v1::Image { id: image_ref.clone(), ..Default::default() });
        match unsynced {
            Some((Some(before), mark)) if before.id == image.id => mark.cancel(),
            Some((_, mark)) => mark.sync().await.map_err(unrecorded)?,
            None => {}
        }
        records.record(name, repository, &image.id, keys).await.map_err(unrecorded)?;
        Ok(Ok((image_ref, Pull { time, time_with_waiting, size: image.size })))
    }

    async fn credentials(&self, wanted: &Wanted<'_>, image: &str) -> Credentials {
        let namespace = field(&self.object["metadata"], "namespace");
        let mut credentials = Credentials::default();
        let (mut all, mut each) = (Keyring::default(), Vec::new());
        for name in wanted.pod.image_pull_secrets().into_iter().filter(|name| !name.is_empty()) {
            let Ok(Some(secret)) = self.job.manager.volumes.secret(namespace, name).await else {
                credentials.missing.push(name.to_owned());
                continue;
            };
            let mut one = Keyring::default();
            let (kind, data) = (&secret.secret_type, &secret.data);
            match one.add_secret(kind, data).and_then(|()| all.add_secret(kind, data)) {
                Ok(()) => each.push((secret.uid.clone(), one.lookup(image))),
                Err(error) => {
                    tracing::warn!(namespace, name, %error, "cannot read an image pull secret");
                    credentials.missing.push(name.to_owned());
                }
            }
        }
        for auth in all.lookup(image) {
            let uids = each.iter().filter(|(_, found)| found.contains(&auth)).map(|(uid, _)| uid.as_str());
            let keys = pull_records::keys(&auth, uids);
            credentials.own.push((auth, keys));
        }
        credentials
    }

    async fn inspect(&self, spec: &v1::ImageSpec) -> Result<Option<v1::Image>, Halt> {
        let manager = self.job.manager;
        manager.patiently(|| manager.image_status(spec)).await.map_err(|error| {
            let message = format!("Failed to inspect image {:?}: {}", spec.image, error_text(&error));
            self.no_image(PullError::ImageInspectError, message)
        })
    }

    /// The ID of the image if a local engine has given it.
    async fn load_local(&self, spec: &v1::ImageSpec) -> Result<Option<String>, Halt> {
        let Some(local) = &self.job.manager.images.local else { return Ok(None) };
        let loaded = local.lock().await.load(&spec.image).await;
        match loaded {
            Ok(true) => Ok(self.inspect(spec).await?.map(|image| image.id)),
            Ok(false) => Ok(None),
            Err(error) => {
                tracing::warn!(image = spec.image, error, "cannot load an image from a local engine");
                Ok(None)
            }
        }
    }

    fn pulled(&self, wanted: &Wanted<'_>, id: String, pull: Option<Pull>) -> String {
        let (pod, image) = (self.job.pod, wanted.image);
        let message = match (wanted.is_volume, pull) {
            (false, _) => {
                pod.report(Report::Pulled { at: self.at, pull });
                return id;
            }
            (true, None) => {
                format!("Container image {image:?} already present on machine and can be accessed by the pod")
            }
            (true, Some(Pull { time, time_with_waiting, size })) => format!(
                "Successfully pulled image {image:?} in {time:?} ({time_with_waiting:?} including waiting). \
                 Image size: {size} bytes."
            ),
        };
        pod.event(false, None, "Pulled", message);
        id
    }

    fn no_image(&self, reason: PullError, message: String) -> Halt {
        Report::PullFailed { at: self.at, reason, message }.into()
    }
}

impl Manager {
    pub(crate) async fn node_images(&self) -> Result<Vec<NodeImage>, String> {
        let listed = self.cri.list_images(v1::ListImagesRequest::default()).await;
        let image = |image: v1::Image| NodeImage {
            names: [image.repo_digests, image.repo_tags].concat(),
            size: image.size,
        };
        Ok(listed.map_err(|error| error_text(&error))?.images.into_iter().map(image).collect())
    }

    async fn node_credentials(&self, image: &str) -> Vec<v1::AuthConfig> {
        let (root, home, image) =
            (self.options.node.root_dir.clone(), self.options.home.clone(), image.to_owned());
        let lookup = move || {
            Ok(Keyring::of_node(&root, home.as_deref(), |path| std::fs::read(path).ok()).lookup(&image))
        };
        blocking(lookup).await.unwrap_or_default()
    }
}

/// The waiting reason and message after the errors of all credentials.
fn pull_failure(image: &str, errors: &[Status]) -> (PullError, String) {
    // The kubelet's client drops the code `Unknown`, which says nothing.
    let text = |error: &Status| match error.code() {
        keelson_cri::Code::Unknown => error.message().to_owned(),
        _ => error_text(error),
    };
    let mut texts: Vec<String> = Vec::new();
    for text in errors.iter().map(text) {
        if !texts.contains(&text) {
            texts.push(text);
        }
    }
    let message = if texts.len() == 1 { texts.remove(0) } else { format!("[{}]", texts.join(", ")) };
    let known = [
        ("RegistryUnavailable", PullError::RegistryUnavailable, "the registry is unavailable"),
        (
            "SignatureValidationFailed",
            PullError::SignatureValidationFailed,
            "the signature validation failed",
        ),
    ];
    for (prefix, reason, cause) in known {
        if let Some(rest) = message.strip_prefix(prefix) {
            return (reason, format!("image pull failed for {image} because {cause}{rest}"));
        }
    }
    (PullError::ErrImagePull, message)
}
