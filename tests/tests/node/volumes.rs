//! Volumes and cgroups of pods, as their containers and the node see them.

use std::fs;
use std::path::{Path, PathBuf};

use keelson_tests::peers::Program;
use serde_json::{Value, json};

use crate::harness::{self, Cluster, NODE, Namespace, Part, pod, sh, text, until};

/// Adds a volume to a pod, and a mount of it at `/<name>` to its first container. `mount` has further fields of that.
fn add_volume(pod: &mut Value, name: &str, mut source: Value, mut mount: Value) {
    let push = |list: &mut Value, item: Value| *list = [harness::items(list), &[item]].concat().into();
    source["name"] = name.into();
    push(&mut pod["spec"]["volumes"], source);
    mount["name"] = name.into();
    if mount["mountPath"].is_null() {
        mount["mountPath"] = format!("/{name}").into();
    }
    push(&mut pod["spec"]["containers"][0]["volumeMounts"], mount);
}

fn object(kind: &str, name: &str, data: Value) -> Value {
    let field = if kind == "Secret" { "stringData" } else { "data" };
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, field: data})
}

/// A new folder of the node.
fn host_folder(namespace: &Namespace) -> PathBuf {
    let folder = std::env::temp_dir().join(&namespace.name);
    fs::create_dir(&folder).unwrap();
    folder
}

/// Creates a local PersistentVolume and the claim `data`, bound to each other.
fn create_claim(namespace: &Namespace, folder: &Path) {
    let (name, modes, storage) = (&namespace.name, ["ReadWriteOnce"], json!({"storage": "1Mi"}));
    let claim = namespace.create(&json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data", "annotations": {"pv.kubernetes.io/bind-completed": "yes"}},
        "spec": {"accessModes": modes, "resources": {"requests": storage}, "storageClassName": "", "volumeName": name},
    }));
    let on_node = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [NODE]});
    let volume = json!({
        "metadata": {"name": name},
        "spec": {
            "accessModes": modes,
            "capacity": storage,
            "claimRef": {"namespace": name, "name": "data", "uid": claim["metadata"]["uid"]},
            "local": {"path": folder},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}},
        },
    });
    namespace.cluster.api.create("/api/v1/persistentvolumes", &volume);
    let status = json!({"phase": "Bound", "accessModes": modes, "capacity": storage});
    namespace.patch("persistentvolumeclaims/data/status", &json!({"status": status}));
}

/// The pod's cgroups in all hierarchies.
fn cgroups_of(uid: &str) -> Vec<PathBuf> {
    // Other tests remove cgroups meanwhile.
    sh(&format!("find /sys/fs/cgroup -type d -name pod{uid} || true")).lines().map(PathBuf::from).collect()
}

fn mounts_of(uid: &str) -> Vec<String> {
    let table = fs::read_to_string("/proc/self/mountinfo").unwrap();
    table.lines().filter(|line| line.contains(uid)).map(str::to_owned).collect()
}

fn wait_until_nothing_is_left(cluster: &Cluster, uid: &str) {
    until("the removal of the pod's directory, mounts and cgroups", || {
        let left = (cluster.root().join("pods").join(uid).exists(), mounts_of(uid), cgroups_of(uid));
        if left == (false, Vec::new(), Vec::new()) { Ok(()) } else { Err(format!("{left:?}")) }
    });
}

#[test]
fn each_kind_is_mounted_follows_its_source_and_leaves_nothing() {
    let namespace = harness::shared().namespace();
    let host = host_folder(&namespace);
    namespace.create(&object("ConfigMap", "map", json!({"a": "map", "old": ""})));
    namespace.create(&object("Secret", "secret", json!({"a": "secret"})));
    let labels = json!({"items": [{"path": "a", "fieldRef": {"fieldPath": "metadata.labels['a']"}}]});
    let sources = json!([
        {"configMap": {"name": "map", "items": [{"key": "a", "path": "d/a"}]}},
        {"secret": {"name": "late", "optional": true}},
    ]);
    let mut pod = pod("all", "exec idle");
    pod["metadata"]["labels"] = json!({"a": "label"});
    for (name, source, mount) in [
        ("disk", json!({"emptyDir": {}}), json!({"mountPath": "/map/nested"})),
        ("memory", json!({"emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}}), json!({})),
        ("map", json!({"configMap": {"name": "map"}}), json!({})),
        ("secret", json!({"secret": {"secretName": "secret", "defaultMode": 0o400}}), json!({})),
        ("down", json!({"downwardAPI": labels}), json!({})),
        ("both", json!({"projected": {"sources": sources}}), json!({})),
        ("host", json!({"hostPath": {"path": host}}), json!({"mountPropagation": "HostToContainer"})),
        ("fixed", json!({"hostPath": {"path": host, "type": "Directory"}}), json!({"readOnly": true})),
    ] {
        add_volume(&mut pod, name, source, mount);
    }
    let uid = text(&namespace.run(&pod)["metadata"]["uid"]).to_owned();
    let texts = "echo $(cat /map/a) $(cat /secret/a) $(cat /down/a) $(cat /both/d/a) $(ls /map) $(ls /both)";
    assert_eq!(namespace.exec("all", texts), "map secret label map a nested old d");
    let writable = "for d in map/nested memory map secret down both host fixed; do touch /$d/new 2>&- && echo $d; done; true";
    assert_eq!(namespace.exec("all", writable), "map/nested\nmemory\nhost");
    assert_eq!(namespace.exec("all", "stat -Lc %a /map/nested /map/a /secret/a"), "777\n644\n400");
    let fill = "head -c 2000000 /dev/zero >/memory/large; stat -c %s /memory/large";
    assert_eq!(namespace.exec("all", fill), "1048576");

    sh(&format!("cd {}; mkdir later; mount -t tmpfs later later; touch later/file", host.display()));
    assert_eq!(namespace.exec("all", "find /host/later /fixed/later -type f"), "/host/later/file");

    namespace.patch("configmaps/map", &json!({"data": {"a": "map2", "old": null}}));
    namespace.patch("secrets/secret", &json!({"stringData": {"a": "secret2"}}));
    namespace.patch("pods/all", &json!({"metadata": {"labels": {"a": "label2"}}}));
    namespace.create(&object("Secret", "late", json!({"late": ""})));
    namespace.exec_until("all", texts, "map2 secret2 label2 map2 a nested d late");

    assert!(!mounts_of(&uid).is_empty() && !cgroups_of(&uid).is_empty());
    namespace.delete("pods/all");
    namespace.gone("pods/all");
    assert_eq!((mounts_of(&uid), cgroups_of(&uid)), (Vec::new(), Vec::new()));
    wait_until_nothing_is_left(namespace.cluster, &uid);
    assert!(host.join("new").exists() && host.join("later/file").exists());
}

#[test]
fn a_pod_waits_for_its_volumes_and_says_why() {
    let namespace = harness::shared().namespace();
    for (name, source, cause) in [
        ("map", json!({"configMap": {"name": "late"}}), "configmap \"late\" not found"),
        ("nfs", json!({"nfs": {"server": "nfs.test", "path": "/"}}), "volumes of type nfs are not supported"),
    ] {
        let mut pod = pod(name, "cat /v/a; exec idle");
        add_volume(&mut pod, "v", source, json!({}));
        namespace.create(&pod);
        let expected = format!("MountVolume.SetUp failed for volume \"v\" : {cause}");
        namespace.until(&format!("events?fieldSelector=involvedObject.name%3D{name}"), &expected, |events| {
            let mut events = harness::items(&events["items"]).iter();
            events.any(|event| {
                event["reason"] == "FailedMount" && text(&event["message"]).starts_with(&expected)
            })
        });
    }
    namespace.becomes("pods/map", "/status/containerStatuses/0/state/waiting/reason", "ContainerCreating");
    namespace.create(&object("ConfigMap", "late", json!({"a": "arrived\n"})));
    namespace.logs_until("map", "arrived");
    namespace.delete("pods/nfs");
    namespace.gone("pods/nfs");
}

#[test]
fn a_user_without_privileges_reaches_its_volumes_by_fs_group_and_the_api_by_its_token() {
    let namespace = harness::shared().namespace();
    let host = host_folder(&namespace);
    create_claim(&namespace, &host);
    namespace.create(&object("Secret", "secret", json!({"a": "secret"})));
    let mut pod = pod("user", "exec idle");
    pod["spec"]["securityContext"] = json!({"runAsUser": 1000, "runAsGroup": 1000, "fsGroup": 2000});
    pod["spec"]["containers"][0]["env"] =
        json!([{"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]);
    for (name, source, mount) in [
        (
            "data",
            json!({"persistentVolumeClaim": {"claimName": "data"}}),
            json!({"subPathExpr": "of/$(POD)"}),
        ),
        ("secret", json!({"secret": {"secretName": "secret", "defaultMode": 0o400}}), json!({})),
        ("kubectl", json!({"hostPath": {"path": Program::Kubectl.require()}}), json!({"readOnly": true})),
    ] {
        add_volume(&mut pod, name, source, mount);
    }
    let uid = text(&namespace.run(&pod)["metadata"]["uid"]).to_owned();
    let script = "cat /secret/a >/data/copy; stat -Lc '%a %u %g' /data /data/copy /secret/a /var/run/secrets/*/*/token";
    assert_eq!(namespace.exec("user", script), "2775 0 2000\n644 1000 2000\n440 0 2000\n640 1000 2000");
    assert_eq!(fs::read_to_string(host.join("of/user/copy")).unwrap(), "secret");
    let user: Value = serde_json::from_str(&namespace.exec("user", "/kubectl auth whoami -o json")).unwrap();
    let user = &user["status"]["userInfo"];
    assert_eq!(user["username"], format!("system:serviceaccount:{}:default", namespace.name));
    assert_eq!(user["extra"]["authentication.kubernetes.io/pod-uid"], json!([uid]));
}

#[test]
fn a_sub_path_that_a_container_has_linked_out_of_its_volume_is_refused() {
    let namespace = harness::shared().namespace();
    let mut pod = pod("linked", "exec idle");
    add_volume(&mut pod, "v", json!({"emptyDir": {}}), json!({"subPath": "link"}));
    pod["spec"]["initContainers"] = json!([{
        "name": "init",
        "image": harness::BUSYBOX,
        "command": ["ln", "-s", host_folder(&namespace), "/v/link"],
        "volumeMounts": [{"name": "v", "mountPath": "/v"}],
    }]);
    namespace.create(&pod);
    let waiting = "/status/containerStatuses/0/state/waiting";
    let pod = namespace.becomes("pods/linked", &format!("{waiting}/reason"), "CreateContainerConfigError");
    assert_eq!(
        pod.pointer(waiting).unwrap()["message"],
        "failed to prepare subPath for volumeMount \"v\" of container \"app\": link leads out of the volume"
    );
}

#[test]
fn requests_and_limits_arrive_in_the_cgroups_of_pod_and_container() {
    let namespace = harness::shared().namespace();
    let mut pod = pod("limited", "exec idle");
    pod["spec"]["containers"][0]["resources"] =
        json!({"requests": {"cpu": "100m", "memory": "32Mi"}, "limits": {"cpu": "500m", "memory": "64Mi"}});
    let pod = namespace.run(&pod);
    let cgroups = cgroups_of(text(&pod["metadata"]["uid"]));
    assert!(
        cgroups.iter().all(|cgroup| cgroup.parent().unwrap().ends_with("kubepods/burstable")),
        "{cgroups:?}"
    );
    let id = text(&pod["status"]["containerStatuses"][0]["containerID"]).trim_start_matches("containerd://");
    let read = |level: &str, file: &str| {
        cgroups.iter().find_map(|cgroup| fs::read_to_string(cgroup.join(level).join(file)).ok())
    };
    let expected: &[(&str, &str, &str)] = if Path::new("/sys/fs/cgroup/cgroup.controllers").exists() {
        &[
            ("", "cpu.weight", "4"),
            ("", "cpu.max", "50000 100000"),
            ("", "memory.max", "67108864"),
            (id, "memory.max", "67108864"),
        ]
    } else {
        &[
            ("", "cpu.shares", "102"),
            ("", "cpu.cfs_quota_us", "50000"),
            ("", "memory.limit_in_bytes", "67108864"),
            (id, "cpu.shares", "102"),
            (id, "cpu.cfs_quota_us", "50000"),
            (id, "memory.limit_in_bytes", "67108864"),
        ]
    };
    for (level, file, value) in expected {
        assert_eq!(read(level, file).unwrap_or_default().trim(), *value, "{level}/{file}");
    }
}

#[test]
fn trap_09_a_container_with_a_changed_config_map_as_sub_path_restarts_with_the_new_text() {
    let namespace = harness::shared().namespace();
    namespace.create(&object("ConfigMap", "map", json!({"a": "old"})));
    let mut pod = pod("reader", "until rm /state/stop 2>&-; do sleep 0.2; done");
    add_volume(&mut pod, "one", json!({"configMap": {"name": "map"}}), json!({"subPath": "a"}));
    add_volume(&mut pod, "state", json!({"emptyDir": {}}), json!({}));
    let mounts = pod["spec"]["containers"][0]["volumeMounts"].as_array_mut().unwrap();
    mounts.push(json!({"name": "one", "mountPath": "/whole"}));
    let uid = text(&namespace.run(&pod)["metadata"]["uid"]).to_owned();
    namespace.patch("configmaps/map", &json!({"data": {"a": "new"}}));
    namespace.exec_until("reader", "cat /whole/a /one", "newold");
    // The end of the container can cut the command off.
    namespace.try_exec("reader", "touch /state/kept /state/stop").ok();
    namespace.becomes("pods/reader", "/status/containerStatuses/0/restartCount", 1);
    namespace.exec_until("reader", "cat /one; ls /state", "newkept");
    namespace.delete("pods/reader");
    wait_until_nothing_is_left(namespace.cluster, &uid);
}

#[test]
fn trap_08_an_orphan_is_removed_without_its_mounted_data_and_its_neighbour_keeps_its_files() {
    harness::own_world(|| {
        let cluster = Cluster::apart(&[]);
        let namespace = cluster.namespace();
        let host = host_folder(&namespace);
        create_claim(&namespace, &host);
        namespace.create(&object("ConfigMap", "map", json!({"a": "old"})));
        let mut orphan = pod("orphan", "echo kept >/data/file; exec idle");
        add_volume(
            &mut orphan,
            "data",
            json!({"persistentVolumeClaim": {"claimName": "data"}}),
            json!({"subPath": "s"}),
        );
        add_volume(&mut orphan, "disk", json!({"emptyDir": {}}), json!({}));
        let mut neighbour = pod("neighbour", "echo text >/memory/file; exec idle");
        add_volume(&mut neighbour, "memory", json!({"emptyDir": {"medium": "Memory"}}), json!({}));
        add_volume(&mut neighbour, "map", json!({"configMap": {"name": "map"}}), json!({}));
        let uid = text(&namespace.create(&orphan)["metadata"]["uid"]).to_owned();
        namespace.run(&neighbour);
        namespace.exec_until("orphan", "cat /data/file", "kept");
        namespace.exec_until("neighbour", "cat /memory/file", "text");
        let files = "cat /memory/file /var/run/secrets/*/*/token; readlink /var/run/secrets/*/*/..data";
        let before = namespace.exec("neighbour", files);

        cluster.kill(Part::Agent);
        // Mounts that the agent knows nothing of: one in the orphan, and one in a directory of no pod that it ever saw.
        let pods = cluster.root().join("pods");
        let unknown = "00000000-0000-0000-0000-000000000008";
        for point in [
            format!("{uid}/volumes/kubernetes.io~empty-dir/disk/m"),
            format!("{unknown}/volumes/kubernetes.io~csi/v/mount"),
        ] {
            sh(&format!("cd {}; mkdir -p {point}; mount --bind {} {point}", pods.display(), host.display()));
        }
        namespace.kubectl("delete pod orphan --force --grace-period=0");
        namespace.patch("configmaps/map", &json!({"data": {"a": "new"}}));
        cluster.start(Part::Agent);
        wait_until_nothing_is_left(&cluster, &uid);
        wait_until_nothing_is_left(&cluster, unknown);
        assert_eq!(fs::read_to_string(host.join("s/file")).unwrap(), "kept\n");
        namespace.exec_until("neighbour", "cat /map/a", "new");
        assert_eq!(namespace.exec("neighbour", files), before);
    });
}

/// Creates a claim of the default class; returns the path of its volume, and its folder.
fn default_claim(namespace: &Namespace, name: &str) -> (String, PathBuf) {
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}});
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec});
    let volume = format!("pvc-{}", text(&namespace.create(&claim)["metadata"]["uid"]));
    let folder = namespace.cluster.root().join(format!("storage/{volume}_{}_{name}", namespace.name));
    (format!("/api/v1/persistentvolumes/{volume}"), folder)
}

#[test]
fn a_claim_of_the_default_class_is_a_folder_that_outlives_pods_and_goes_with_the_claim_unless_retained() {
    let namespace = harness::shared().namespace();
    let api = &namespace.cluster.api;
    let [(volume, folder), (retained, kept)] = ["data", "kept"].map(|name| default_claim(&namespace, name));
    for (name, expected) in [("first", "first"), ("second", "first\nsecond")] {
        let script = format!(
            "ln -s {} /data/{name}; echo {name} | tee -a /kept/log >>/data/log; exec idle",
            kept.display()
        );
        let mut pod = pod(name, &script);
        pod["spec"]["securityContext"] = json!({"runAsUser": 1000, "runAsGroup": 1000});
        for claim in ["data", "kept"] {
            add_volume(&mut pod, claim, json!({"persistentVolumeClaim": {"claimName": claim}}), json!({}));
        }
        namespace.run(&pod);
        namespace.exec_until(name, "cat /data/log", expected);
        namespace.exec_until(name, "cat /kept/log", expected);
        namespace.delete(&format!("pods/{name}"));
        namespace.gone(&format!("pods/{name}"));
    }
    assert_eq!(
        fs::read_to_string(folder.join("first/log")).unwrap(),
        "first\nsecond\n",
        "the link leads to the other"
    );
    let gone = |volume: &str| {
        until("the deletion of the volume", || api.find(volume).map_or(Ok(()), |left| Err(left.to_string())));
    };
    api.patch(&retained, &json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}}));
    namespace.delete("persistentvolumeclaims/kept");
    api.delete(&retained);
    gone(&retained);
    namespace.delete("persistentvolumeclaims/data");
    gone(&volume);
    assert!(!folder.exists(), "the folder goes before the volume");
    assert_eq!(fs::read_to_string(kept.join("log")).unwrap(), "first\nsecond\n");
}
