//! Our results beside those of the real kubelet and of its packages.
//!
//! `tests/fixtures/node/README.md` describes the kubelet's recordings; `tests/peers/kubernetes/podconfig` records `texts.jsonl`.
//!
//! Requests are compared field by field. These differences remain:
//! - The annotation `kubernetes.io/config.seen` is the time at which one kubelet process first saw the pod. We have none.
//! - The kubelet's variables and DNS options come in the random order of a Go map, so both sides are sorted.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use keelson_cri::v1;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, SerializeOptions};
use serde_json::{Value, json};

use crate::testing::input;
use crate::*;

/// The story of one pod, and the state of the API at some point of it.
struct Story {
    name: String,
    pod: Value,
    objects: Vec<Value>,
    node: Node,
    entries: Vec<Value>,
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn stories() -> Vec<Story> {
    let folder = Path::new("../../../tests/fixtures/node/recorded");
    let read = |file: &Path| {
        let lines = fs::read_to_string(file).unwrap();
        let mut entries: Vec<Value> = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let head = entries.remove(0);
        let name = text(&head["pod"]["metadata"]["name"]).to_owned();
        Story {
            name,
            pod: head["pod"].clone(),
            objects: items(&head["objects"]).to_vec(),
            node: node(&head["machine"]),
            entries,
        }
    };
    fs::read_dir(folder).unwrap().map(|file| read(&file.unwrap().path())).collect()
}

fn node(machine: &Value) -> Node {
    let has_pages = |name: &str| items(&machine["hugePages"]).contains(&name.into());
    let sizes = [("hugepages-2048kB", "2MB"), ("hugepages-1048576kB", "1GB")];
    Node {
        ips: vec!["192.0.2.10".into()],
        cluster_dns: vec!["10.96.0.10".into()],
        // The stories request so little that every machine gives the same scores.
        memory_capacity_bytes: 16 << 30,
        hugepage_sizes: sizes
            .iter()
            .filter(|(name, _)| has_pages(name))
            .map(|(_, size)| (*size).to_owned())
            .collect(),
        cgroup_v2: machine["cgroupV2"] == true,
        swap_controller: machine["swapController"] == true,
        ..Node::default()
    }
}

impl Story {
    /// Follows the steps that create an object, add a container or change an image.
    fn follow(&mut self, step: &str) {
        let Some(start) = step.find('{').filter(|_| !step.starts_with("tell")) else { return };
        let object: Value = serde_json::from_str(&step[start..]).unwrap();
        if step.starts_with("create") {
            return self.objects.push(object);
        }
        for change in items(&object["spec"]["containers"]) {
            let mut containers = self.pod["spec"]["containers"].as_array_mut().unwrap().iter_mut();
            containers.find(|container| container["name"] == change["name"]).unwrap()["image"] =
                change["image"].clone();
        }
        if let [added] = items(&object["spec"]["ephemeralContainers"]) {
            let mut added = added.clone();
            added["terminationMessagePath"] = json!("/dev/termination-log");
            added["terminationMessagePolicy"] = json!("File");
            self.pod["spec"]["ephemeralContainers"] = json!([added]);
        }
    }

    fn pod(&self) -> Pod {
        Pod::decode(&self.pod).unwrap()
    }

    fn data(&self, kind: &str, field: &str) -> BTreeMap<String, Data> {
        let data = |object: &Value| {
            let entries = object[field].as_object().into_iter().flatten();
            entries.map(|(key, value)| (key.clone(), text(value).into())).collect()
        };
        let objects = self.objects.iter().filter(|object| object["kind"] == kind);
        objects.map(|object| (text(&object["metadata"]["name"]).to_owned(), data(object))).collect()
    }

    fn services(&self) -> Vec<Service> {
        let mut services = vec![json!({
            "metadata": {"name": "kubernetes", "namespace": "default"},
            "spec": {"clusterIP": "10.96.0.1", "ports": [{"name": "https", "port": 443}]},
        })];
        for mut service in self.objects.iter().filter(|object| object["kind"] == "Service").cloned() {
            service["metadata"]["namespace"] = json!(self.name);
            services.push(service);
        }
        serde_json::from_value(services.into()).unwrap()
    }

    fn sandbox(&self, theirs: &Value) -> v1::PodSandboxConfig {
        let pod = self.pod();
        let class = match qos_class(&pod) {
            QosClass::Guaranteed => String::new(),
            other => format!("/{}", other.as_str().to_lowercase()),
        };
        let input = SandboxInput {
            attempt: theirs["metadata"]["attempt"].as_u64().unwrap_or(0) as u32,
            cgroup_parent: &format!("/kubepods{class}/pod{}", pod.metadata.uid),
            resolv_conf: Some(&ResolvConf::parse(b"nameserver 192.0.2.10\n").unwrap()),
            volume_gids: &[],
        };
        sandbox_config(&pod, &self.node, &input).unwrap().0
    }

    /// The volumes' mounts are an input, so they are taken from the kubelet's request.
    fn container(
        &self,
        pool: &DescriptorPool,
        name: &str,
        theirs: &Value,
    ) -> Result<v1::ContainerConfig, Error> {
        let pod = self.pod();
        let pod_ips = if pod.host_network() { self.node.ips.clone() } else { vec!["10.244.0.2".to_owned()] };
        let (config_maps, secrets) = (self.data("ConfigMap", "data"), self.data("Secret", "stringData"));
        let sources = Sources { config_maps, secrets, files: BTreeMap::new() };
        let env =
            environment(&pod, &self.node, name, &pod_ips, &service_env(&pod, &self.services()), &sources)?;
        let mount = pool.get_message_by_name("runtime.v1.Mount").unwrap();
        let mounts = items(&theirs["mounts"]).iter().take(pod.container(name)?.volume_mounts.len());
        let target = pod.target_container(name).map(|target| format!("{target}-0"));
        let input = ContainerInput {
            restart_count: theirs["metadata"]["attempt"].as_u64().unwrap_or(0) as u32,
            image_ref: text(&theirs["image"]["image"]),
            mounts: mounts
                .map(|it| DynamicMessage::deserialize(mount.clone(), it).unwrap().transcode_to().unwrap())
                .collect(),
            pod_ips: &pod_ips,
            target_id: target.as_deref(),
            nonce: 0,
            ..input(&env)
        };
        Ok(container_config(&pod, &self.node, name, input)?.config)
    }
}

fn as_json(pool: &DescriptorPool, name: &str, message: &impl Message) -> Value {
    let descriptor = pool.get_message_by_name(&format!("runtime.v1.{name}")).unwrap();
    let message = DynamicMessage::decode(descriptor, &message.encode_to_vec()[..]).unwrap();
    let options = SerializeOptions::new().stringify_64_bit_integers(false);
    message.serialize_with_options(serde_json::value::Serializer, &options).unwrap()
}

fn compare(path: &str, theirs: &Value, ours: &Value, differences: &mut Vec<String>) {
    if let (Some(a), Some(b)) = (theirs.as_object(), ours.as_object()) {
        for key in BTreeSet::from_iter(a.keys().chain(b.keys())) {
            compare(&format!("{path}.{key}"), &theirs[key], &ours[key], differences);
        }
        return;
    }
    let sorted = |list| BTreeSet::from_iter(items(list).iter().map(text));
    let is_accepted = theirs == ours
        || path.ends_with(".annotations.kubernetes.io/config.seen") && ours.is_null()
        || path.ends_with(".dnsConfig.options") && sorted(theirs) == sorted(ours);
    if !is_accepted {
        differences.push(format!("{path}: the kubelet has {theirs}, we have {ours}"));
    }
}

#[test]
fn sandboxes_and_containers_are_configured_as_by_the_kubelet() {
    let pool = DescriptorPool::decode(keelson_cri::DESCRIPTORS).unwrap();
    let (mut differences, mut compared) = (Vec::new(), 0);
    for mut story in stories() {
        for entry in std::mem::take(&mut story.entries) {
            story.follow(text(&entry["step"]));
            let theirs = &entry["request"]["config"];
            let ours = match text(&entry["call"]) {
                "RunPodSandbox" => as_json(&pool, "PodSandboxConfig", &story.sandbox(theirs)),
                "CreateContainer" => {
                    let config = story.container(&pool, text(&theirs["metadata"]["name"]), theirs).unwrap();
                    let mut json = as_json(&pool, "ContainerConfig", &config);
                    json["envs"] =
                        config.envs.iter().map(|it| (&it.key, str::from_utf8(&it.value).unwrap())).collect();
                    json
                }
                _ => continue,
            };
            compare(
                &format!("{} {} config", story.name, text(&entry["of"])),
                theirs,
                &ours,
                &mut differences,
            );
            compared += 1;
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(compared >= 70, "only {compared} requests were compared");
}

#[test]
fn refusals_are_worded_as_by_the_kubelet() {
    let pool = DescriptorPool::decode(keelson_cri::DESCRIPTORS).unwrap();
    let mut reasons = BTreeSet::new();
    for story in stories() {
        for status in story.entries.iter().map(|entry| &entry["status"]) {
            for container in items(&status["containerStatuses"]) {
                let waiting = &container["state"]["waiting"];
                let error = match text(&waiting["reason"]) {
                    "CreateContainerConfigError" => {
                        story.container(&pool, text(&container["name"]), &Value::Null).err()
                    }
                    "InvalidImageName" => with_default_tag(text(&container["image"])).err(),
                    _ => continue,
                };
                assert_eq!(waiting["message"], error.unwrap().to_string());
                reasons.insert(text(&waiting["reason"]).to_owned());
            }
        }
    }
    assert_eq!(Vec::from_iter(reasons), ["CreateContainerConfigError", "InvalidImageName"]);
}

#[test]
fn texts_are_parsed_as_by_the_kubelets_packages() {
    let lossy = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    for line in include_str!("../recorded/texts.jsonl").lines() {
        let [kind, input, expected]: [String; 3] = serde_json::from_str(line).unwrap();
        let ours = match kind.as_str() {
            "image" => match ImageReference::parse(&input) {
                Ok(ImageReference { repository, tag, digest: None }) => {
                    format!("{repository} {}", tag.as_deref().unwrap_or("latest"))
                }
                Ok(ImageReference { repository, tag, digest: Some(digest) }) => {
                    format!("{repository} {} {digest}", tag.unwrap_or_default())
                }
                Err(error) => error.to_string(),
            },
            "expansion" => lossy(expand(&input, |name| (name == "A").then_some(&b"$(A)!"[..]))),
            _ => env_file::lookup(input.as_bytes(), "A")
                .map_or("error".to_owned(), |value| format!("={}", lossy(value))),
        };
        assert_eq!(ours, expected, "{kind} {input:?}");
    }
}
