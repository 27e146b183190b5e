//! The inputs of a container's configuration: image, environment, mounts and files.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kubelet_pods.go` (`GenerateRunContainerOptions`),
//! `pkg/kubelet/kuberuntime/kuberuntime_container.go` (`generateContainerConfig`).

use std::collections::BTreeMap;
use std::fmt::Display;

use keelson_client::views;
use keelson_cri::v1::{self, MountPropagation};
use keelson_node::runtime::StartError;
use keelson_podconfig::{self as podconfig, ContainerInput, Environment, Sources};
use keelson_volumes::{ImageVolume, Mount, Propagation, RecursiveReadOnly};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::container::Start;
use crate::files::{self, blocking};
use crate::images::Wanted;
use crate::pod::{Halt, Job, field};
use crate::status::container_name;

/// The parts of a start that a repeated call keeps.
pub(crate) struct Prepared {
    pod: podconfig::Pod,
    pub(crate) sandbox_config: v1::PodSandboxConfig,
    image_ref: String,
}

impl Start<'_> {
    /// Makes sure that the image is there.
    pub(crate) async fn prepare(&self) -> Result<Prepared, Halt> {
        // A volume that cannot be updated keeps its files, and one that was never set up fails when it is mounted.
        self.job.set_up_volumes().await?;
        let pod = podconfig::Pod::decode(self.object).map_err(|error| self.misconfigured(&error))?;
        let config = self.job.sandbox_config(&pod, self.sandbox.attempt).await;
        let (sandbox_config, _) = config.map_err(|error| self.misconfigured(&error))?;
        let wanted = Wanted {
            image: field(self.spec, "image"),
            policy: field(self.spec, "imagePullPolicy"),
            is_volume: false,
            pod: &pod,
            sandbox_config: &sandbox_config,
        };
        let image_ref = self.ensure_image(&wanted).await?;
        Ok(Prepared { pod, sandbox_config, image_ref })
    }

    /// The configuration of one run; the files that it names are created.
    pub(crate) async fn config(
        &self,
        prepared: &Prepared,
        restart_count: u32,
    ) -> Result<v1::ContainerConfig, Halt> {
        let Job { manager, pod, .. } = self.job;
        let (spec, node) = (&prepared.pod, &manager.options.node);
        let pod_ips = pod.state.lock().ips.clone();
        let target_id = self.target_id(spec).await?;
        let env = self.environment(spec, &pod_ips).await?;
        let mounts = manager.volumes.mounts(self.object, self.spec, &env.texts()).await;
        let mut resolved = Vec::new();
        for mount in mounts.map_err(|error| self.misconfigured(&error))? {
            resolved.push(self.mount(prepared, mount).await?);
        }
        let image = v1::ImageSpec { image: prepared.image_ref.clone(), ..Default::default() };
        let image = self.job.wait(manager.patiently(|| manager.image_status(&image))).await?;
        let image = image.map_err(|error| self.misconfigured(&error.message()))?;

        let node_hosts = match spec.host_network() {
            true => blocking(files::node_hosts).await.map_err(|error| self.misconfigured(&error))?,
            false => Vec::new(),
        };
        let hosts = podconfig::etc_hosts(spec, node, self.name, &pod_ips, &node_hosts);
        let hosts = hosts.map_err(|error| self.misconfigured(&error))?;
        let input = ContainerInput {
            restart_count,
            image_ref: &prepared.image_ref,
            image: image.as_ref(),
            env: &env,
            mounts: resolved,
            pod_ips: &pod_ips,
            volume_gids: &manager.volumes.supplemental_groups(&pod.uid),
            target_id: target_id.as_deref(),
            nonce: self.job.random(),
        };
        let podconfig::Container { config, log_dir, termination_log } =
            podconfig::container_config(spec, node, self.name, input)
                .map_err(|error| self.misconfigured(&error))?;
        let hosts_path = podconfig::etc_hosts_path(spec, node);
        let written = blocking(move || {
            files::create_directory(&log_dir, 0o755)?;
            hosts.map_or(Ok(()), |hosts| files::write_hosts(&hosts_path, &hosts))?;
            termination_log.map_or(Ok(()), |path| files::create_termination_log(&path))
        });
        written.await.map_err(|error| self.misconfigured(&error))?;
        Ok(config)
    }

    /// The ID of the container whose processes an ephemeral container sees.
    async fn target_id(&self, spec: &podconfig::Pod) -> Result<Option<String>, Halt> {
        let Job { manager, pod, .. } = self.job;
        let Some(target) = spec.target_container(self.name) else { return Ok(None) };
        let all = self.job.wait(manager.patiently(|| manager.containers(Some(&pod.uid)))).await?;
        let all = all.map_err(|error| self.misconfigured(&error.message()))?;
        match all.into_iter().find(|container| container_name(container) == target) {
            Some(container) => Ok(Some(container.id)),
            None => Err(self.misconfigured(&format!("unable to find target container {target}"))),
        }
    }

    async fn environment(&self, spec: &podconfig::Pod, pod_ips: &[String]) -> Result<Environment, Halt> {
        let manager = self.job.manager;
        let namespace = field(&self.object["metadata"], "namespace");
        self.job.wait(manager.services.synced()).await?;
        let mut services = manager.services.list();
        services.retain(|service| {
            let metadata = &service.metadata;
            *metadata.namespace == *namespace
                || (&*metadata.namespace, &*metadata.name) == ("default", "kubernetes")
        });
        let services: Vec<_> = services.iter().filter_map(|service| linked(service)).collect();
        let service_env = podconfig::service_env(spec, &services);
        let sources = self.job.wait(self.sources(spec, namespace)).await?;
        let sources = sources.map_err(|error| self.misconfigured(&error))?;
        podconfig::environment(spec, &manager.options.node, self.name, pod_ips, &service_env, &sources)
            .map_err(|error| self.misconfigured(&error))
    }

    /// The ConfigMaps, Secrets and files that the environment refers to, as far as they exist.
    async fn sources(&self, spec: &podconfig::Pod, namespace: &str) -> Result<Sources, String> {
        let volumes = &self.job.manager.volumes;
        let needs = podconfig::env_needs(spec, self.name);
        let (mut config_maps, mut secrets, mut texts) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for name in needs.config_maps {
            if let Some(found) =
                volumes.config_map(namespace, &name).await.map_err(|error| error.to_string())?
            {
                config_maps.insert(name, found.data.clone());
            }
        }
        for name in needs.secrets {
            if let Some(found) = volumes.secret(namespace, &name).await.map_err(|error| error.to_string())? {
                secrets.insert(name, found.data.clone());
            }
        }
        for (volume, path) in needs.files {
            let text = files::existing(volumes.read_file(&self.job.pod.uid, &volume, &path).await);
            if let Some(text) = text.map_err(|error| format!("couldn't parse env file: {error}"))? {
                texts.insert((volume, path), text);
            }
        }
        Ok(Sources { config_maps, secrets, files: texts })
    }

    async fn mount(&self, prepared: &Prepared, mount: Mount) -> Result<v1::Mount, Halt> {
        let manager = self.job.manager;
        let status = manager.status.borrow().clone().unwrap_or_default();
        let handler = status.handlers.iter().find(|handler| handler.name == self.sandbox.handler);
        let can_recurse = handler.is_some_and(|handler| handler.recursive_read_only_mounts);
        let name = &mount.name;
        let recursive_read_only = match mount.recursive_read_only {
            RecursiveReadOnly::Disabled => false,
            RecursiveReadOnly::Enabled if !can_recurse => {
                return Err(self.misconfigured(&format!(
                    "failed to resolve recursive read-only mode: volume {name:?} requested recursive read-only mode, \
                     but it is not supported by the runtime"
                )));
            }
            RecursiveReadOnly::Enabled | RecursiveReadOnly::IfPossible => can_recurse,
        };
        let propagation = match mount.propagation {
            Propagation::Private => MountPropagation::PropagationPrivate,
            Propagation::HostToContainer => MountPropagation::PropagationHostToContainer,
            Propagation::Bidirectional => MountPropagation::PropagationBidirectional,
        };
        let mut resolved = v1::Mount {
            container_path: mount.container_path,
            host_path: mount.host_path,
            readonly: mount.read_only,
            selinux_relabel: mount.selinux_relabel && manager.options.node.selinux,
            propagation: propagation.into(),
            recursive_read_only,
            ..Default::default()
        };
        if let Some(ImageVolume { reference, pull_policy, sub_path }) = mount.image {
            // These ignore the field, and fail on the empty host path with a message that does not name the volume.
            if ["containerd://1.", "containerd://2.0."].iter().any(|old| status.version.starts_with(old)) {
                return Err(self.misconfigured(&format!(
                    "volume {name:?} is an image volume, which needs containerd 2.1 or later; this node has {}",
                    status.version
                )));
            }
            let Prepared { pod, sandbox_config, .. } = prepared;
            let wanted =
                Wanted { image: &reference, policy: &pull_policy, is_volume: true, pod, sandbox_config };
            let image = self.ensure_image(&wanted).await?;
            resolved.image_sub_path = sub_path;
            resolved.image = Some(v1::ImageSpec {
                image,
                user_specified_image: reference,
                runtime_handler: self.sandbox.handler.clone(),
                annotations: sandbox_config.annotations.clone(),
                ..Default::default()
            });
        }
        Ok(resolved)
    }

    fn misconfigured(&self, error: &dyn Display) -> Halt {
        self.failed(StartError::CreateContainerConfigError, &error.to_string())
    }
}

/// A Service as far as variables show it.
fn linked(service: &views::Service) -> Option<podconfig::Service> {
    let port = |port: &views::ServicePort| json!({ "name": &*port.name, "protocol": &*port.protocol, "port": port.port });
    let ports: Vec<Value> = service.spec.ports.iter().map(port).collect();
    let object = json!({
        "metadata": { "namespace": &*service.metadata.namespace, "name": &*service.metadata.name },
        "spec": { "clusterIP": &**service.spec.cluster_ips.first()?, "ports": ports },
    });
    podconfig::Service::deserialize(&object).ok()
}
