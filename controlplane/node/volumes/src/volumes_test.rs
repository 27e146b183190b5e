//! Pods' volumes on real mounts, with a scripted API server.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use keelson_client::{Client, User};
use serde_json::{Value, json};

use crate::testing::{Server, TestClock, in_mount_namespace, mounts_below, until};
use crate::{ImageVolume, Mount, Options, PodFacts, Propagation, RecursiveReadOnly, Volumes, mount_table};

const MAP: &str = "namespaces/n/configmaps/c";

struct Node {
    folder: PathBuf,
    clock: Arc<TestClock>,
    server: Arc<Server>,
    volumes: Volumes,
}

impl Node {
    fn new() -> Option<Node> {
        let (folder, clock) = (in_mount_namespace()?, TestClock::new());
        let server = Server::new(&clock);
        Some(Node { volumes: agent(&folder, &clock, &server), folder, clock, server })
    }

    fn restart(&mut self) {
        self.volumes = agent(&self.folder, &self.clock, &self.server);
    }

    /// Each item of the downward API shows the pod's label `a`.
    async fn set_up(&self, pod: &Value) -> Result<(), Vec<String>> {
        let label = pod["metadata"]["labels"]["a"].as_str().unwrap_or_default().to_owned();
        let facts = PodFacts { downward: Box::new(move |_| Ok(label.clone())), memory_limit: 8 << 20 };
        self.volumes.set_up(pod, &facts).await.map_err(|error| error.messages)
    }

    async fn mounts(&self, pod: &Value) -> Vec<Mount> {
        self.volumes.mounts(pod, &pod["spec"]["containers"][0], &[("WHO".into(), "me".into())]).await.unwrap()
    }

    /// A path below `volumes` of the pod `p`, without the `kubernetes.io~`.
    fn path(&self, path: &str) -> PathBuf {
        self.folder.join(format!("pods/p/volumes/kubernetes.io~{path}"))
    }

    fn read(&self, path: &str) -> Option<String> {
        fs::read_to_string(self.path(path)).ok()
    }

    async fn shows(&self, path: &str, text: Option<&str>) {
        until(&format!("{path} is {text:?}"), || self.read(path).as_deref() == text).await;
    }

    /// Mode, user and group.
    fn access(&self, path: &str) -> (u32, u32, u32) {
        let metadata = self.path(path).metadata().unwrap();
        (metadata.mode() & 0o7777, metadata.uid(), metadata.gid())
    }

    /// Stores a PersistentVolume `pv` and its claim `data`.
    fn bind_claim(&self, mut spec: Value) {
        spec["claimRef"] = json!({ "uid": "data" });
        let annotations = json!({ "pv.beta.kubernetes.io/gid": "77" });
        self.server
            .put("persistentvolumes/pv", json!({ "metadata": { "annotations": annotations }, "spec": spec }));
        let claim = json!({ "spec": { "volumeName": "pv" }, "status": { "phase": "Bound" } });
        self.server.put("namespaces/n/persistentvolumeclaims/data", claim);
    }
}

fn agent(folder: &Path, clock: &Arc<TestClock>, server: &Arc<Server>) -> Volumes {
    let client = Client::new(server.clone(), User::new("system:node:node-1", []), "kubelet");
    Volumes::new(client, clock.clone(), Options { root: folder.to_owned(), node_name: "node-1".into() })
}

/// A pod whose container mounts each volume at `/<name>`. `sources` has the volumes by name.
fn pod(uid: &str, sources: Value) -> Value {
    let (mut volumes, mut mounts) = (Vec::new(), Vec::new());
    for (name, mut volume) in
        serde_json::from_value::<std::collections::BTreeMap<String, Value>>(sources).unwrap()
    {
        mounts.push(json!({ "name": name, "mountPath": format!("/{name}") }));
        volume["name"] = name.into();
        volumes.push(volume);
    }
    json!({
        "metadata": { "name": "web", "namespace": "n", "uid": uid, "labels": { "a": "one" } },
        "spec": { "serviceAccountName": "sa", "volumes": volumes, "containers": [{ "name": "app", "volumeMounts": mounts }] },
    })
}

fn token_volume() -> Value {
    json!({ "projected": { "sources": [{ "serviceAccountToken": { "path": "token", "expirationSeconds": 1000 } }] } })
}

#[tokio::test]
#[ignore = "stage unit"]
async fn each_kind_has_the_path_medium_and_modes_of_the_kubelet() {
    let Some(node) = Node::new() else { return };
    node.server.put(MAP, json!({ "data": { "a": "text" }, "binaryData": { "b": "AP8=" } }));
    node.server.put("namespaces/n/secrets/s", json!({ "data": { "k": "c2VjcmV0", "other": "" } }));
    let mut pod = pod(
        "p",
        json!({
            "a": { "emptyDir": {} },
            "b": { "emptyDir": { "medium": "Memory", "sizeLimit": "1Mi" } },
            "c": { "configMap": { "name": "c", "defaultMode": 0o640 } },
            "d": { "secret": { "secretName": "s", "items": [{ "key": "k", "path": "x/y", "mode": 0o400 }] } },
            "e": { "downwardAPI": { "items": [{ "path": "label", "fieldRef": {} }] } },
            "f": token_volume(),
            "g": { "hostPath": { "path": node.folder.join("host"), "type": "DirectoryOrCreate" } },
            "h": { "image": { "reference": "data:1", "pullPolicy": "Never" } },
        }),
    );
    pod["spec"]["volumes"].as_array_mut().unwrap().push(json!({ "name": "unused", "nfs": {} }));
    let mounts = &mut pod["spec"]["containers"][0]["volumeMounts"];
    mounts[0]["mountPath"] = "/c/nested".into();
    mounts[1]["mountPath"] = "relative".into();
    mounts[6] = json!({ "name": "g", "mountPath": "/g", "readOnly": true, "recursiveReadOnly": "IfPossible", "mountPropagation": "HostToContainer" });
    mounts[7]["subPathExpr"] = "$(WHO)".into();
    node.set_up(&pod).await.unwrap();

    let paths = ["empty-dir/a", "empty-dir/b", "configmap/c", "secret/d", "downward-api/e", "projected/f"]
        .map(|path| node.path(path));
    let mounts = node.mounts(&pod).await;
    let found: Vec<PathBuf> = mounts.iter().map(|mount| mount.host_path.clone().into()).collect();
    assert_eq!(found, [&paths[..], &[node.folder.join("host"), PathBuf::new()]].concat());
    assert_eq!(
        mounts.iter().map(|mount| mount.read_only).collect::<Vec<_>>(),
        [false, false, true, true, true, true, true, true]
    );
    assert_eq!(mounts[1].container_path, "/relative");
    assert_eq!(
        (mounts[6].propagation, mounts[6].recursive_read_only),
        (Propagation::HostToContainer, RecursiveReadOnly::IfPossible)
    );
    assert_eq!(
        mounts[7].image,
        Some(ImageVolume { reference: "data:1".into(), pull_policy: "Never".into(), sub_path: "me".into() })
    );

    assert_eq!(mounts_below(&node.folder), [4, 1, 5, 3].map(|index| paths[index].clone()));
    let options = |path: &Path| {
        mount_table().unwrap().into_iter().find(|mount| mount.mount_point == path).unwrap().options
    };
    assert!(options(&paths[1]).contains("size=1024k") && options(&paths[3]).contains("size=8192k"));
    let modes = [
        "empty-dir/a",
        "empty-dir/b",
        "configmap/c/a",
        "secret/d/x/y",
        "downward-api/e/label",
        "projected/f/token",
    ];
    assert_eq!(modes.map(|path| node.access(path).0), [0o777, 0o1777, 0o640, 0o400, 0o644, 0o644]);
    assert_eq!(fs::read(node.path("configmap/c/b")).unwrap(), [0, 255]);
    assert_eq!((node.read("secret/d/x/y").as_deref(), node.read("secret/d/other")), (Some("secret"), None));
    assert!(node.path("configmap/c/nested").is_dir());
    assert_eq!(node.volumes.read_file("p", "c", "a").await.unwrap(), b"text");

    pod["metadata"]["labels"]["a"] = "two".into();
    node.set_up(&pod).await.unwrap();
    node.shows("downward-api/e/label", Some("two")).await;

    fs::write(node.folder.join("pods/p/etc-hosts"), "").unwrap();
    node.volumes.tear_down("p").await.unwrap();
    assert!(mounts_below(&node.folder).is_empty() && node.folder.join("host").is_dir());
    assert_eq!(fs::read_dir(node.folder.join("pods/p")).unwrap().count(), 1);
    node.volumes.remove_pod("p").await.unwrap();
    assert!(node.volumes.pods_on_disk().await.unwrap().is_empty());
    until("the watches end", || node.server.watches() == 0).await;
}

#[tokio::test]
#[ignore = "stage unit"]
async fn failures_name_the_volume_and_end_when_the_object_appears() {
    let Some(node) = Node::new() else { return };
    node.server.put("namespaces/n/secrets/s", json!({}));
    let broken = pod(
        "q",
        json!({
            "a": { "secret": { "secretName": "no name" } },
            "b": { "secret": { "secretName": "s", "items": [{ "key": "k", "path": "k" }] } },
            "c": { "nfs": { "path": "/" } },
            "d": { "projected": { "sources": [{ "podCertificate": {} }] } },
        }),
    );
    let causes = [
        "\"a\" : secret \"no name\" not found",
        "\"b\" : references non-existent secret key: k",
        "\"c\" : volumes of type nfs are not supported by this node: use emptyDir,",
        "\"d\" : the projected source podCertificate is not supported",
    ];
    let messages = node.set_up(&broken).await.unwrap_err();
    assert_eq!(messages.len(), causes.len());
    for (message, cause) in messages.iter().zip(causes) {
        assert!(message.starts_with(&format!("MountVolume.SetUp failed for volume {cause}")), "{message}");
    }

    let pod = pod("p", json!({ "v": { "configMap": { "name": "c" } } }));
    assert_eq!(
        node.set_up(&pod).await.unwrap_err(),
        ["MountVolume.SetUp failed for volume \"v\" : configmap \"c\" not found"]
    );
    let error = node.volumes.mounts(&pod, &pod["spec"]["containers"][0], &[]).await.unwrap_err();
    assert_eq!(error, "cannot find volume \"v\" to mount into container \"app\"");
    node.server.put(MAP, json!({ "data": { "a": "1" } }));
    node.volumes.changed("p").await;
    node.set_up(&pod).await.unwrap();
    for uid in ["", ".", "..", "p/volumes"] {
        assert!(node.volumes.remove_pod(uid).await.is_err(), "{uid:?}");
    }
    assert_eq!(node.read("configmap/v/a").unwrap(), "1");
}

#[tokio::test]
#[ignore = "stage unit"]
async fn volumes_follow_their_objects_with_one_watch_and_one_request_per_change() {
    let Some(node) = Node::new() else { return };
    let optional = pod("p", json!({ "v": { "configMap": { "name": "c", "optional": true } } }));
    node.set_up(&optional).await.unwrap();
    node.server.put(MAP, json!({ "data": { "a": "1" } }));
    node.shows("configmap/v/a", Some("1")).await;
    node.set_up(&pod("q", json!({ "v": { "configMap": { "name": "c" } } }))).await.unwrap();
    let required =
        || fs::read_to_string(node.volumes.volume_path("q", "v").unwrap().join("a")).unwrap_or_default();

    let before = node.server.requests("").len();
    node.server.put(MAP, json!({ "data": { "a": "2" } }));
    node.shows("configmap/v/a", Some("2")).await;
    until("the second pod follows", || required() == "2").await;
    assert_eq!(node.volumes.config_map("n", "c").await.unwrap().unwrap().data["a"], b"2");
    assert_eq!((node.server.requests("").len() - before, node.server.watches()), (1, 1));

    node.server.put(MAP, Value::Null);
    node.shows("configmap/v/a", None).await;
    assert_eq!(required(), "2");
    node.volumes.tear_down("q").await.unwrap();
    node.server.put(MAP, json!({ "data": { "a": "3" } }));
    node.shows("configmap/v/a", Some("3")).await;
    assert!(!node.folder.join("pods/q/volumes").exists());
}

#[tokio::test]
#[ignore = "stage unit"]
async fn an_immutable_object_is_not_watched_and_a_new_pod_sees_its_successor() {
    let Some(node) = Node::new() else { return };
    let volumes = json!({ "v": { "configMap": { "name": "c" } } });
    node.server.put(MAP, json!({ "data": { "a": "1" } }));
    node.set_up(&pod("q", volumes.clone())).await.unwrap();
    until("it is watched", || node.server.watches() == 1).await;
    node.server.put(MAP, json!({ "data": { "a": "1" }, "immutable": true }));
    until("the watch ends", || node.server.watches() == 0).await;
    node.server.put(MAP, json!({ "data": { "a": "2" } }));
    node.set_up(&pod("p", volumes)).await.unwrap();
    assert_eq!(node.read("configmap/v/a").unwrap(), "2");
    until("it is watched again", || node.server.watches() == 1).await;
}

#[tokio::test]
#[ignore = "stage unit"]
async fn objects_of_the_environment_stay_known_while_the_server_is_away() {
    let Some(node) = Node::new() else { return };
    let mut pod = pod("p", json!({}));
    pod["spec"]["imagePullSecrets"] = json!([{ "name": "pull" }, {}]);
    pod["spec"]["containers"][0]["envFrom"] = json!([{ "configMapRef": { "name": "c" } }]);
    pod["spec"]["containers"][0]["env"] =
        json!([{ "valueFrom": { "secretKeyRef": { "name": "absent", "key": "k" } } }]);
    node.server.put(MAP, json!({ "data": { "a": "1" } }));
    node.server.put("namespaces/n/secrets/pull", json!({ "type": "kubernetes.io/dockercfg" }));
    node.set_up(&pod).await.unwrap();
    until("all are watched", || node.server.watches() == 3).await;
    node.server.set_away(true);
    assert_eq!(node.volumes.config_map("n", "c").await.unwrap().unwrap().data["a"], b"1");
    assert_eq!(
        node.volumes.secret("n", "pull").await.unwrap().unwrap().secret_type,
        "kubernetes.io/dockercfg"
    );
    assert_eq!(node.volumes.secret("n", "absent").await, Ok(None));
    assert!(node.volumes.secret("n", "of-no-pod").await.is_err());
}

#[tokio::test]
#[ignore = "stage unit"]
async fn a_token_is_renewed_in_time_across_a_restart_an_outage_and_a_suspension() {
    let Some(mut node) = Node::new() else { return };
    let pod = pod("p", json!({ "v": token_volume() }));
    let token = |node: &Node| node.read("projected/v/token").unwrap();
    node.set_up(&pod).await.unwrap();
    let bound = json!({ "apiVersion": "v1", "kind": "Pod", "name": "web", "uid": "p" });
    assert_eq!(
        node.server.requests("/namespaces/n/serviceaccounts/sa/token")[0]["spec"],
        json!({ "audiences": [], "expirationSeconds": 1000, "boundObjectRef": bound })
    );
    let first = token(&node);

    node.clock.advance(790);
    node.restart();
    node.set_up(&pod).await.unwrap();
    assert_eq!(token(&node), first);
    node.clock.advance(10);
    until("the token is renewed", || token(&node) != first).await;

    let second = token(&node);
    node.server.set_away(true);
    node.clock.advance(800);
    node.restart();
    node.set_up(&pod).await.unwrap();
    tokio::task::yield_now().await;
    assert_eq!(token(&node), second);
    node.server.set_away(false);
    let is_renewed = |old: &str| {
        node.clock.advance(u64::from(node.server.requests("/token").len() < 3));
        token(&node) != old
    };
    until("the token is renewed after the outage", || is_renewed(&second)).await;

    let third = token(&node);
    node.clock.suspend(5000);
    node.clock.advance(30);
    until("the token is renewed after the suspension", || token(&node) != third).await;
    assert_eq!(node.server.requests("/token").len(), 4);
}

#[tokio::test]
#[ignore = "stage unit"]
async fn a_restart_changes_no_file_and_needs_no_server() {
    let Some(mut node) = Node::new() else { return };
    fs::create_dir(node.folder.join("disk")).unwrap();
    node.bind_claim(json!({ "local": { "path": node.folder.join("disk") } }));
    node.server.put(MAP, json!({ "data": { "a": "1" } }));
    let mut pod = pod(
        "p",
        json!({
            "a": { "emptyDir": {} },
            "b": { "emptyDir": { "medium": "Memory" } },
            "c": { "projected": { "sources": [{ "configMap": { "name": "c" } }] } },
            "d": { "persistentVolumeClaim": { "claimName": "data" } },
        }),
    );
    pod["spec"]["securityContext"] = json!({ "fsGroup": 2000 });
    node.set_up(&pod).await.unwrap();
    let private = ["empty-dir/a/key", "empty-dir/b/key", "local-volume/pv/key"];
    for path in private {
        fs::write(node.path(path), "").unwrap();
        fs::set_permissions(node.path(path), fs::Permissions::from_mode(0o600)).unwrap();
    }
    let state = |node: &Node| {
        (
            private.map(|path| node.access(path)),
            fs::read_link(node.path("projected/c/..data")).unwrap(),
            mounts_below(&node.folder),
        )
    };
    let (before, mounts) = (state(&node), node.mounts(&pod).await);
    for is_away in [false, true] {
        node.server.set_away(is_away);
        node.restart();
        node.set_up(&pod).await.unwrap();
        assert_eq!((&state(&node), &node.mounts(&pod).await), (&before, &mounts));
    }
    node.server.put(MAP, json!({ "data": { "a": "2" } }));
    node.server.set_away(false);
    let is_updated = || {
        node.clock.advance(1);
        node.read("projected/c/a").as_deref() == Some("2")
    };
    until("the volume catches up", is_updated).await;

    // A reboot.
    node.restart();
    crate::unmount_all(&node.folder.join("pods")).unwrap();
    node.set_up(&pod).await.unwrap();
    assert_eq!(private.map(|path| node.path(path).exists()), [true, false, true]);
    assert_eq!(
        (node.read("projected/c/a").unwrap(), node.access("empty-dir/b")),
        ("2".to_owned(), (0o3777, 0, 2000))
    );
}

#[tokio::test]
#[ignore = "stage unit"]
async fn fs_group_and_a_common_user_own_the_files() {
    let Some(node) = Node::new() else { return };
    let host = node.folder.join("host");
    node.server.put(MAP, json!({ "data": { "a": "1" } }));
    let mut pod = pod(
        "p",
        json!({
            "a": { "emptyDir": {} },
            "c": { "configMap": { "name": "c", "defaultMode": 0o400 } },
            "h": { "hostPath": { "path": host, "type": "DirectoryOrCreate" } },
            "t": token_volume(),
        }),
    );
    pod["spec"]["securityContext"] = json!({ "fsGroup": 2000, "runAsUser": 1000 });
    pod["spec"]["containers"][0]["volumeMounts"][0]["subPath"] = "./x/y/".into();
    node.set_up(&pod).await.unwrap();
    node.mounts(&pod).await;
    node.server.put(MAP, json!({ "data": { "a": "2" } }));
    node.shows("configmap/c/a", Some("2")).await;
    assert_eq!(
        ["empty-dir/a", "empty-dir/a/x/y", "configmap/c/a", "configmap/c/..data", "projected/t/token"]
            .map(|path| node.access(path)),
        [(0o2777, 0, 2000), (0o2777, 0, 2000), (0o440, 0, 2000), (0o2755, 0, 2000), (0o640, 1000, 2000)]
    );
    assert_eq!(host.metadata().unwrap().gid(), 0);
}

#[tokio::test]
#[ignore = "stage unit"]
async fn trap_09_a_sub_path_has_the_new_text_at_the_next_start() {
    let Some(node) = Node::new() else { return };
    node.server.put(MAP, json!({ "data": { "a": "old" } }));
    let mut pod = pod("p", json!({ "v": { "configMap": { "name": "c" } } }));
    pod["spec"]["containers"][0]["volumeMounts"][0]["subPath"] = "a".into();
    node.set_up(&pod).await.unwrap();
    let bound = node.folder.join("pods/p/volume-subpaths/v/app/0");
    assert_eq!(Path::new(&node.mounts(&pod).await[0].host_path), bound);
    node.server.put(MAP, json!({ "data": { "a": "new" } }));
    node.shows("configmap/v/a", Some("new")).await;
    assert_eq!(fs::read_to_string(&bound).unwrap(), "old");
    node.mounts(&pod).await;
    assert_eq!(fs::read_to_string(&bound).unwrap(), "new");
    assert_eq!(mounts_below(&node.folder), [bound]);
    node.server.put(MAP, json!({ "data": { "a": "newer" } }));
    node.shows("configmap/v/a", Some("newer")).await;
    node.volumes.remove_pod("p").await.unwrap();
    assert!(mounts_below(&node.folder).is_empty());
}

#[tokio::test]
#[ignore = "stage unit"]
async fn trap_08_an_orphan_goes_and_the_data_of_its_claim_stays() {
    let Some(mut node) = Node::new() else { return };
    let disk = node.folder.join("disk");
    fs::create_dir_all(disk.join("me")).unwrap();
    fs::write(disk.join("me/file"), "kept").unwrap();
    node.bind_claim(json!({ "local": { "path": disk }, "mountOptions": ["noexec"] }));
    let mut pod = pod("p", json!({ "v": { "persistentVolumeClaim": { "claimName": "data" } } }));
    pod["spec"]["containers"][0]["volumeMounts"][0]["subPathExpr"] = "$(WHO)".into();
    pod["spec"]["securityContext"] = json!({ "fsGroup": 2000, "fsGroupChangePolicy": "OnRootMismatch" });
    node.set_up(&pod).await.unwrap();
    node.mounts(&pod).await;
    assert_eq!(
        mounts_below(&node.folder),
        [node.folder.join("pods/p/volume-subpaths/pv/app/0"), node.path("local-volume/pv")]
    );
    assert!(
        rustix::fs::statvfs(node.path("local-volume/pv"))
            .unwrap()
            .f_flag
            .contains(rustix::fs::StatVfsMountFlags::NOEXEC)
    );
    assert_eq!(
        (node.access("local-volume/pv/me/file").2, node.volumes.supplemental_groups("p")),
        (2000, vec![77])
    );

    node.restart();
    assert_eq!(node.volumes.pods_on_disk().await.unwrap(), ["p"]);
    node.volumes.remove_pod("p").await.unwrap();
    assert!(mounts_below(&node.folder).is_empty() && !node.folder.join("pods/p").exists());
    assert_eq!(fs::read_to_string(disk.join("me/file")).unwrap(), "kept");

    // The top directory matches, so the next pod leaves the files alone.
    fs::set_permissions(disk.join("me/file"), fs::Permissions::from_mode(0o600)).unwrap();
    node.set_up(&pod).await.unwrap();
    assert_eq!(node.access("local-volume/pv/me/file").0, 0o600);
}

#[tokio::test]
#[ignore = "stage unit"]
async fn a_claim_must_be_bound_reachable_supported_and_free() {
    let Some(node) = Node::new() else { return };
    let volumes = json!({ "v": { "persistentVolumeClaim": { "claimName": "data", "readOnly": true } } });
    let (first, second) = (pod("p", volumes.clone()), pod("q", volumes));
    let fails = async |pod: &Value, ending: &str| {
        let messages = node.set_up(pod).await.unwrap_err();
        assert!(messages[0].ends_with(ending), "{messages:?}");
    };
    node.server.put("nodes/node-1", json!({ "metadata": { "labels": { "zone": "a" } } }));
    node.server.put("namespaces/n/persistentvolumeclaims/data", json!({ "status": { "phase": "Pending" } }));
    fails(&first, "error processing PVC n/data: PVC is not bound").await;
    node.bind_claim(json!({ "capacity": {}, "csi": { "driver": "d" } }));
    fails(
        &first,
        "\"pv\" : PersistentVolumes of type csi are not supported by this node: use hostPath or local",
    )
    .await;
    node.bind_claim(json!({ "local": { "path": node.folder.join("absent") } }));
    fails(&first, "absent\" does not exist").await;
    let in_zone = |zone: &str| {
        let term = json!({ "matchExpressions": [{ "key": "zone", "operator": "In", "values": [zone] }] });
        json!({
            "accessModes": ["ReadWriteOncePod"],
            "hostPath": { "path": node.folder },
            "nodeAffinity": { "required": { "nodeSelectorTerms": [term] } },
        })
    };
    node.bind_claim(in_zone("b"));
    fails(&first, "MountVolume.NodeAffinity check failed for volume \"pv\" : no matching NodeSelectorTerms")
        .await;
    node.bind_claim(in_zone("a"));
    node.set_up(&first).await.unwrap();
    let mount = &node.mounts(&first).await[0];
    assert_eq!((Path::new(&mount.host_path), mount.read_only), (node.folder.as_path(), true));
    fails(&second, "its access mode is ReadWriteOncePod, and another pod uses it").await;
    node.volumes.tear_down("p").await.unwrap();
    node.set_up(&second).await.unwrap();

    let claim = json!({ "spec": { "volumeName": "pv" }, "status": { "phase": "Bound" } });
    node.server.put("namespaces/n/persistentvolumeclaims/web-v", claim);
    fails(
        &pod("r", json!({ "v": { "ephemeral": {} } })),
        "PVC was not created for pod n/web (pod is not owner)",
    )
    .await;
}
