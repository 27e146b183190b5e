//! The stories of `stories.yaml`, and how one is run on a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Write;
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use keelson_cri::v1::{ImageSpec, RemoveImageRequest};
use keelson_tests::clock::{Deadline, now, pause_thread};
use serde::Deserialize;
use serde_json::{Value, json};

use super::fixtures;
use crate::harness::{
    BUSYBOX, Cluster, Image, Namespace, WAIT, Watch, block_on, items, registry, sh, text, until,
};

const SELECTION: &str = "KEELSON_TEST_STORIES";
const LOOK_PAUSE: Duration = Duration::from_millis(20);
/// Events are sent apart from statuses, so some arrive after their pod has gone.
const QUIET: Duration = Duration::from_secs(2);
pub(super) const STATUS_LISTS: [&str; 3] =
    ["initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses"];

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Story {
    #[serde(skip)]
    pub(super) name: String,
    images: Vec<String>,
    pub(super) objects: Vec<Value>,
    metadata: Value,
    spec: Value,
    pub(super) steps: Vec<String>,
}

/// The observations of one run, as they came.
pub(super) struct Run {
    pub(super) began: Instant,
    pub(super) pod: Watch,
    pub(super) events: Watch,
    pub(super) steps: Vec<(Instant, String)>,
    /// The step that was waited for in vain.
    pub(super) stuck: Option<String>,
    pipes: BTreeMap<String, File>,
}

pub(super) fn all() -> Vec<Story> {
    let text = fs::read_to_string(fixtures().join("stories.yaml")).expect("the stories");
    let stories: BTreeMap<String, Story> = serde_saphyr::from_str(&text).expect("valid stories");
    stories.into_iter().map(|(name, story)| Story { name, ..story }).collect()
}

pub(super) fn is_all() -> bool {
    std::env::var_os(SELECTION).is_none()
}

pub(super) fn selected() -> Vec<Story> {
    let Ok(names) = std::env::var(SELECTION) else { return all() };
    let stories: Vec<Story> =
        all().into_iter().filter(|story| names.split(',').any(|name| name == story.name)).collect();
    assert_eq!(
        stories.len(),
        names.split(',').count(),
        "{SELECTION}={names} names a story that does not exist"
    );
    stories
}

/// Waits until no event has arrived for a while.
pub(super) fn await_quiet(runs: &[Run]) {
    let ended = now();
    until("the last event", || {
        let finished = runs.iter().filter(|run| run.stuck.is_none());
        let last = finished.filter_map(|run| run.events.look(|seen| seen.last().map(|(at, _)| *at))).max();
        (now() - last.unwrap_or(ended).max(ended) >= QUIET).then_some(()).ok_or_else(String::new)
    });
}

/// Removes what runs have left, so that the stories can be run again.
pub(super) fn clear(cluster: &Cluster, stories: &[&Story]) {
    let path = |story: &Story| format!("/api/v1/namespaces/{}", story.name);
    stories.iter().for_each(|story| cluster.api.delete(&path(story)));
    for story in stories {
        until("the end of a namespace", || {
            cluster.api.find(&path(story)).map_or(Ok(()), |left| Err(left.to_string()))
        });
        fs::remove_dir_all(story.orders()).expect("the pipes");
        for image in &story.images {
            let image = Some(ImageSpec { image: image.clone(), ..ImageSpec::default() });
            block_on(cluster.cri().remove_image(RemoveImageRequest { image })).expect("an image");
        }
    }
}

impl Story {
    pub(super) fn file(&self) -> PathBuf {
        fixtures().join(format!("recorded/{}.jsonl", self.name))
    }

    fn orders(&self) -> String {
        format!("/run/orders/{}", self.name)
    }

    /// The pod with the defaults of all stories.
    fn pod(&self) -> Value {
        let mut pod =
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": self.metadata, "spec": self.spec});
        pod["metadata"]["name"] = self.name.as_str().into();
        let spec = &mut pod["spec"];
        let append = |list: &mut Value, item: Value| *list = [items(list), &[item]].concat().into();
        let default = |field: &mut Value, value: Value| {
            if field.is_null() {
                *field = value;
            }
        };
        default(&mut spec["automountServiceAccountToken"], false.into());
        append(&mut spec["volumes"], json!({"name": "orders", "hostPath": {"path": self.orders()}}));
        for list in ["initContainers", "containers"] {
            for container in spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
                let obey = json!(["obey", container["name"]]);
                default(&mut container["image"], BUSYBOX.into());
                default(&mut container["command"], obey);
                append(&mut container["volumeMounts"], json!({"name": "orders", "mountPath": "/orders"}));
            }
        }
        pod
    }

    /// A pipe for each container, and for the ephemeral ones that steps give orders to.
    fn make_pipes(&self) -> BTreeMap<String, File> {
        let containers = [items(&self.spec["initContainers"]), items(&self.spec["containers"])].concat();
        let told = self.steps.iter().filter_map(|step| step.strip_prefix("tell ")?.split(' ').next());
        let names: BTreeSet<&str> =
            containers.iter().map(|container| text(&container["name"])).chain(told).collect();
        let folder = self.orders();
        sh(&format!(
            "mkdir -p {folder}; cd {folder}; mkfifo -m 666 {}",
            Vec::from_iter(names.clone()).join(" ")
        ));
        let open =
            |name| File::options().read(true).write(true).open(format!("{folder}/{name}")).expect("a pipe");
        names.into_iter().map(|name| (name.to_owned(), open(name))).collect()
    }

    pub(super) fn run(&self, cluster: &Cluster) -> Run {
        let namespace = Namespace::named(cluster, &self.name);
        for image in &self.images {
            registry::push(image, &Image::busybox());
        }
        for object in &self.objects {
            namespace.create(object);
        }
        let mut run = Run {
            pipes: self.make_pipes(),
            pod: cluster.api.watch(&namespace.path("pods")),
            events: cluster.api.watch(&namespace.path("events")),
            steps: Vec::new(),
            stuck: None,
            began: now(),
        };
        namespace.create(&self.pod());
        for step in self.steps.iter().map(String::as_str).chain(["delete"]) {
            if !run.step(&namespace, step) {
                run.stuck = Some(step.to_owned());
                break;
            }
        }
        run
    }
}

impl Run {
    /// Whether the step has come to its end.
    fn step(&mut self, namespace: &Namespace, step: &str) -> bool {
        let (verb, rest) = step.split_once(' ').unwrap_or((step, ""));
        let (first, second) = rest.split_once(' ').unwrap_or((rest, ""));
        let parse = |json: &str| serde_json::from_str::<Value>(json).expect("JSON in a step");
        let pod = format!("pods/{}", namespace.name);
        let is_reached = match verb {
            "until" => holds(|| {
                let words = self.words();
                rest.split(' ').all(|word| words.contains(word))
            }),
            // A container that has taken an order has also set its handler for SIGTERM.
            "delete" => self
                .words()
                .iter()
                .filter_map(|word| word.strip_suffix("=running"))
                .all(|it| self.tell(it, "true")),
            _ => true,
        };
        if !is_reached {
            return false;
        }
        self.steps.push((now(), step.to_owned()));
        match verb {
            "until" => {}
            "tell" => return self.tell(first, second),
            "create" => drop(namespace.create(&parse(rest))),
            "patch" if first == "pod" => drop(namespace.patch(&pod, &parse(second))),
            "patch" => drop(namespace.patch(&format!("{pod}/{first}"), &parse(second))),
            "delete" => {
                namespace.delete(&pod);
                return holds(|| {
                    self.pod.look(|seen| seen.last().is_some_and(|(_, it)| it["type"] == "DELETED"))
                });
            }
            _ => panic!("unknown step: {step}"),
        }
        true
    }

    /// Gives an order, and waits until the container has read it.
    fn tell(&self, container: &str, order: &str) -> bool {
        let mut pipe = &self.pipes[container];
        pipe.write_all(format!("{order}\n").as_bytes()).expect("room in a pipe");
        holds(|| {
            let mut unread: libc::c_int = 0;
            // SAFETY: the pipe is open, and the kernel writes one integer to `unread`.
            unsafe { libc::ioctl(pipe.as_raw_fd(), libc::FIONREAD, &raw mut unread) == 0 && unread == 0 }
        })
    }

    /// The words of `until` that hold now.
    fn words(&self) -> BTreeSet<String> {
        let mut words = BTreeSet::new();
        self.events.look(|seen| {
            words.extend(seen.iter().map(|(_, it)| format!("event={}", text(&it["object"]["reason"]))))
        });
        self.pod.look(|seen| {
            let Some((_, last)) = seen.last() else { return };
            let status = &last["object"]["status"];
            words.insert(format!("phase={}", text(&status["phase"])));
            for condition in items(&status["conditions"]) {
                words.insert(format!("{}={}", text(&condition["type"]), text(&condition["status"])));
            }
            for container in STATUS_LISTS.iter().flat_map(|list| items(&status[list])) {
                let name = text(&container["name"]);
                words.insert(format!("{name}.restarts={}", container["restartCount"]));
                for (state, details) in container["state"].as_object().into_iter().flatten() {
                    let reason = details["reason"].as_str().map(|reason| format!(":{reason}"));
                    words.insert(format!("{name}={state}{}", reason.unwrap_or_default()));
                }
            }
        });
        words
    }
}

/// Whether something comes to hold. A story that is stuck does not end the others.
fn holds(mut look: impl FnMut() -> bool) -> bool {
    let deadline = Deadline::after(2 * WAIT);
    while !look() {
        if deadline.passed() {
            return false;
        }
        pause_thread(LOOK_PAUSE);
    }
    true
}
