//! Joins and departures against an API server in memory, with its real authorizers and NodeRestriction.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures::future;
use keelson_apiserver::access::boot;
use keelson_apiserver::admission::Settings;
use keelson_apiserver::server::{Options, Server};
use keelson_client::{Client, Clock, User};
use keelson_kinds::csr::CertificateRequest;
use keelson_schema::Schema;
use keelson_simulation::{Cluster, object};
use parking_lot::Mutex;
use rcgen::{CertificateParams, DnType, Issuer, KeyPair, PublicKeyData, SanType, SignatureAlgorithm};
use serde_json::{Value, json};

use crate::csr::{self, REQUESTS, condition};
use crate::server::{Admitted, Applicant, request_admission};
use crate::x509::{Certificate, Subject};
use crate::{
    Approver, Candidate, ClusterInfo, Error, Found, Key, Refusal, Role, Servers, Standing, Token, Worker,
    nodes, tokens,
};

const CA_KEY: &str = "the key of the CA";
const HOUR: Duration = Duration::from_secs(3600);
/// The time that a machine waits for the cluster.
const PATIENCE: Duration = Duration::from_secs(60);

/// A store that records its members.
#[derive(Default)]
struct Store {
    members: Mutex<Vec<Candidate>>,
    refusal: Mutex<Option<Refusal>>,
}

#[async_trait]
impl Servers for Store {
    async fn add(&self, candidate: &Candidate) -> Result<u64, Refusal> {
        if let Some(refusal) = self.refusal.lock().clone() {
            return Err(refusal);
        }
        let mut members = self.members.lock();
        members.retain(|member| member.id != candidate.id);
        members.push(candidate.clone());
        Ok(7)
    }

    fn hosts(&self) -> BTreeMap<u64, Vec<String>> {
        [(1, vec!["192.0.2.1".to_owned()])].into()
    }

    fn authorities(&self) -> Result<BTreeMap<String, String>, String> {
        Ok([("ca.key".to_owned(), CA_KEY.to_owned())].into())
    }

    fn sign(&self, _: &CertificateRequest, _: &[String]) -> Result<String, String> {
        Key::generate()
            .and_then(|key| key.self_signed(&Subject::default()))
            .map_err(|error| error.to_string())
    }
}

struct Point(Vec<u8>);

impl PublicKeyData for Point {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &rcgen::PKCS_ECDSA_P256_SHA256
    }
}

/// A cluster with the approvers of three servers.
#[derive(Clone)]
struct Scene {
    cluster: Cluster,
    store: Arc<Store>,
    info: ClusterInfo,
}

fn scene<F: Future<Output = ()>>(scenario: impl FnOnce(Scene) -> F) {
    Cluster::run(async |mut cluster| {
        let options = Options {
            served_versions: Default::default(),
            address: "192.0.2.1:6443".to_owned(),
            version: Bytes::new(),
        };
        let admission = Settings { enabled: vec!["NodeRestriction".to_owned()], ..Settings::default() };
        let server =
            Server::new(Schema::current(), Arc::new(cluster.store.clone()), cluster.world.clone(), options);
        cluster.server = Arc::new(server.with_admission(&admission));
        boot::run(&cluster.server).await.unwrap();
        cluster.create("/api/v1/namespaces", object("v1", "Namespace", "kube-node-lease")).await;
        let info = ClusterInfo {
            cluster_domain: None,
            ca: Key::generate().unwrap().self_signed(&Subject::default()).unwrap(),
            service_range: "10.96.0.0/12".to_owned(),
            cluster_dns: "10.96.0.10".to_owned(),
            cluster_cidr: "10.244.0.0/16".to_owned(),
        };
        let scene = Scene { cluster, store: Arc::default(), info };
        scene.info.publish(&scene.admin(), "https://192.0.2.1:6443").await.unwrap();
        for _ in 0..3 {
            let approver = Approver::new(scene.admin(), scene.cluster.world.clone(), scene.store.clone());
            tokio::spawn(async move { approver.run().await });
        }
        tokio::spawn(scene.clone().play_controller_manager());
        scenario(scene).await;
    });
}

impl Scene {
    fn clock(&self) -> &dyn Clock {
        &*self.cluster.world
    }

    fn deadline(&self) -> Duration {
        self.clock().uptime() + PATIENCE
    }

    fn client(&self, user: &str, groups: &[&str]) -> Client {
        Client::new(self.cluster.api(), User::new(user, groups.iter().map(|&group| group.to_owned())), "test")
    }

    fn admin(&self) -> Client {
        self.client("admin", &["system:masters"])
    }

    fn node(&self, name: &str) -> Client {
        self.client(&format!("system:node:{name}"), &["system:nodes"])
    }

    fn bearer(&self, token: &Token) -> Client {
        self.client(&format!("system:bootstrap:{}", token.id), &["system:bootstrappers", token.role.group()])
    }

    async fn token(&self, role: Role, uses: u32) -> Token {
        let options = tokens::Options { uses, ..tokens::Options::new(role) };
        tokens::create(&self.admin(), &options, vec!["192.0.2.1:6443".to_owned()], self.clock())
            .await
            .unwrap()
    }

    async fn join_server(&self, token: &Token, name: &str, key: &Key) -> Result<Admitted, Error> {
        let peer_url = format!("https://{name}:2380");
        let applicant = Applicant { name: name.to_owned(), peer_url, names: vec![name.to_owned()] };
        request_admission(&self.bearer(token), token, (&applicant, key), self.deadline(), self.clock()).await
    }

    async fn join_worker(&self, token: &Token, name: &str, worker: &Worker) -> Result<(), Error> {
        let client = self.bearer(token);
        let found =
            Found { info: ClusterInfo::read(&client).await.unwrap(), client, servers: token.servers.clone() };
        let record = worker.request(&found, name, self.deadline(), self.clock()).await?;
        worker.prepare(&record, "127.0.0.1:6443")
    }

    async fn register(&self, name: &str, address: &str, ready: &str) {
        let mut node = object("v1", "Node", name);
        node["status"] = json!({
            "conditions": [{ "type": "Ready", "status": ready }],
            "addresses": [{ "type": "InternalIP", "address": address }],
        });
        self.node(name).create("/api/v1/nodes", &node).await.unwrap();
    }

    /// Approves the renewals that a node may ask for, and signs for nodes by the virtual clock.
    async fn play_controller_manager(self) {
        let issuer = Issuer::new(
            CertificateParams::default(),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        );
        let admin = self.admin();
        loop {
            self.clock().sleep(Duration::from_millis(500)).await;
            for mut request in admin.list::<Value>(REQUESTS).await.unwrap() {
                let (spec, name) = (request["spec"].clone(), request["metadata"]["name"].as_str().unwrap());
                let path = format!("{REQUESTS}/{name}");
                if spec["signerName"] == csr::SERVER.name || !request["status"]["certificate"].is_null() {
                    continue;
                }
                let subject = CertificateRequest::read(&csr::bytes(&spec["request"])).unwrap();
                if condition(&request, "Approved").is_some() {
                    let CertificateRequest { public_key, names, .. } = subject.clone();
                    let mut params = CertificateParams::new(names.hosts).unwrap();
                    params.subject_alt_names.extend(names.addresses.into_iter().map(SanType::IpAddress));
                    params.distinguished_name.push(DnType::CommonName, subject.common_name);
                    let now = Duration::from_secs(self.clock().now().seconds().unsigned_abs());
                    params.not_before = rcgen::date_time_ymd(1970, 1, 1) + now;
                    params.not_after =
                        params.not_before + Duration::from_secs(spec["expirationSeconds"].as_u64().unwrap());
                    let signed = params.signed_by(&Point(public_key), &issuer).unwrap().pem();
                    request["status"]["certificate"] = BASE64_STANDARD.encode(signed).into();
                    drop(admin.update(&format!("{path}/status"), &request).await);
                } else if spec["signerName"] == csr::NODE_CLIENT.name
                    && self.may(&spec, "selfnodeclient").await
                {
                    request["status"]["conditions"] = json!([{ "type": "Approved", "status": "True" }]);
                    drop(admin.update(&format!("{path}/approval"), &request).await);
                }
            }
        }
    }

    async fn may(&self, spec: &Value, subresource: &str) -> bool {
        let attributes = json!({
            "group": "certificates.k8s.io", "resource": "certificatesigningrequests", "subresource": subresource, "verb": "create",
        });
        let review = json!({
            "apiVersion": "authorization.k8s.io/v1",
            "kind": "SubjectAccessReview",
            "spec": { "user": spec["username"], "groups": spec["groups"], "resourceAttributes": attributes },
        });
        self.cluster.create("/apis/authorization.k8s.io/v1/subjectaccessreviews", review).await["status"]["allowed"]
            == true
    }
}

/// A machine's disk.
fn machine() -> (tempfile::TempDir, Worker) {
    let folder = tempfile::tempdir().unwrap();
    let mut worker = Worker::new(folder.path());
    worker.lifetime = Some(HOUR);
    (folder, worker)
}

fn key() -> Key {
    Key::generate().unwrap()
}

#[track_caller]
fn assert_fails<T>(outcome: Result<T, Error>, words: &str) {
    let error = outcome.err().unwrap_or_else(|| panic!("expected {words:?}"));
    assert!(error.to_string().contains(words) && !error.remedy().is_empty(), "{error:?}");
}

#[test]
fn a_server_gets_keys_that_the_cluster_does_not_show_and_may_ask_again() {
    scene(async |scene| {
        let (token, own) = (scene.token(Role::Server, 1).await, key());
        let first = scene.join_server(&token, "m2", &own).await.unwrap().parcel;
        assert_eq!((first.cluster, first.files["ca.key"].as_str()), (7, CA_KEY));
        let requests = scene.cluster.get(REQUESTS).await;
        let sealed = csr::bytes(&requests["items"][0]["metadata"]["annotations"][csr::SEALED_KEYS]);
        assert!(!format!("{requests}{}", String::from_utf8_lossy(&sealed)).contains(CA_KEY));

        assert!(
            scene.join_server(&token, "m2", &own).await.unwrap().parcel == first,
            "the same key is the same use"
        );
        assert_fails(scene.join_server(&token, "m3", &key()).await, "has been used up, by m2");
        let expected =
            Candidate { id: first.member, name: "m2".to_owned(), peer_url: "https://m2:2380".to_owned() };
        assert_eq!(*scene.store.members.lock(), [expected]);
        let listed = tokens::list(&scene.admin()).await.unwrap().remove(0);
        assert_eq!((listed.role, listed.uses, listed.used_by), ("server", Some(1), vec!["m2".to_owned()]));
    });
}

#[test]
fn servers_that_join_at_once_do_not_exceed_the_uses() {
    scene(async |scene| {
        let token = scene.token(Role::Server, 2).await;
        let join = async |name| scene.join_server(&token, name, &key()).await.is_ok();
        let admitted = future::join_all(["a", "b", "c", "d", "e"].map(join)).await;
        assert_eq!(
            (admitted.iter().filter(|is_admitted| **is_admitted).count(), scene.store.members.lock().len()),
            (2, 2)
        );
    });
}

#[test]
fn only_a_valid_server_token_gets_the_keys() {
    scene(async |scene| {
        let worker = scene.token(Role::Worker, 0).await;
        assert_fails(scene.join_server(&worker, "m2", &key()).await, "is not a server token");
        let deleted = scene.token(Role::Server, 1).await;
        assert_eq!(tokens::delete(&scene.admin(), &deleted.reveal()).await, Ok(deleted.id.clone()));
        assert_fails(tokens::delete(&scene.admin(), &deleted.id).await, "there is no token");
        assert_fails(tokens::delete(&scene.admin(), "../../x").await, "expected a token");
        assert_fails(scene.join_server(&deleted, "m2", &key()).await, "was deleted");
        let expired = scene.token(Role::Server, 1).await;
        scene.cluster.world.jump(2 * 3600);
        assert_fails(scene.join_server(&expired, "m2", &key()).await, "expired at");

        // A node may create requests, and somebody approves one of them by mistake.
        let subject = Subject {
            user: "keelson:server:x".to_owned(),
            uri: Some("https://x:1".to_owned()),
            ..Subject::default()
        };
        let spec = json!({
            "request": BASE64_STANDARD.encode(key().request(&subject).unwrap()),
            "signerName": csr::SERVER.name,
            "usages": csr::SERVER.usages,
        });
        let mut request = object("certificates.k8s.io/v1", "CertificateSigningRequest", "mistake");
        request["spec"] = spec;
        let mut request = scene.node("w1").create(REQUESTS, &request).await.unwrap();
        request["status"]["conditions"] = json!([{ "type": "Approved", "status": "True" }]);
        scene.admin().update(&format!("{REQUESTS}/mistake/approval"), &request).await.unwrap();
        scene.cluster.advance(5).await;
        let request = scene.cluster.get(&format!("{REQUESTS}/mistake")).await;
        assert!(
            condition(&request, "Failed").is_some() && request["metadata"]["annotations"].is_null(),
            "{request}"
        );
        assert!(scene.store.members.lock().is_empty());
    });
}

#[test]
fn a_store_that_cannot_add_the_member_is_waited_for_and_named() {
    scene(async |scene| {
        let (token, own) = (scene.token(Role::Server, 1).await, key());
        *scene.store.refusal.lock() = Some(Refusal::Pending("another change is under way".to_owned()));
        assert_fails(
            scene.join_server(&token, "m2", &own).await,
            "still pending: another change is under way",
        );
        let recover = async {
            scene.cluster.advance(10).await;
            *scene.store.refusal.lock() = None;
        };
        assert!(future::join(scene.join_server(&token, "m2", &own), recover).await.0.is_ok());

        *scene.store.refusal.lock() =
            Some(Refusal::Denied(Error::new("it is a member already", "do this; or that")));
        let denied = scene.join_server(&token, "m2", &own).await.err().unwrap();
        assert_eq!(
            denied,
            Error::new("the cluster denies the request: it is a member already", "do this; or that")
        );
    });
}

#[test]
fn a_token_may_do_nothing_but_join() {
    scene(async |scene| {
        let token = scene.token(Role::Server, 1).await;
        assert_fails(tokens::list(&scene.bearer(&token)).await, "forbidden");
        let spec = json!({ "username": "system:bootstrap:abc123", "groups": ["system:bootstrappers", Role::Worker.group()] });
        assert!(!scene.may(&spec, "nodeclient").await);
        let public = scene.cluster.get(crate::cluster_info::PUBLIC).await;
        assert_eq!(
            token.pin.select(&crate::cluster_info::public_ca(&public).unwrap()),
            Some(scene.info.ca.clone())
        );
    });
}

#[test]
fn an_interrupted_join_of_a_worker_uses_its_token_once() {
    scene(async |scene| {
        let (token, (disk, worker)) = (scene.token(Role::Worker, 1).await, machine());
        // The join gets its certificate, and then cannot store it.
        let obstacle = disk.path().join("pki/worker/client.pem");
        std::fs::create_dir_all(obstacle.join("x")).unwrap();
        assert_fails(scene.join_worker(&token, "w1", &worker).await, "cannot write");
        std::fs::remove_dir_all(obstacle).unwrap();
        assert_eq!(worker.standing(scene.clock().now()), Ok(Standing::New));

        scene.join_worker(&token, "w1", &worker).await.unwrap();
        let Ok(Standing::Joined(record)) = worker.standing(scene.clock().now()) else {
            panic!("it has joined")
        };
        assert_eq!((record.node.as_str(), record.cluster_dns.as_str()), ("w1", "10.96.0.10"));
        worker.client(&record, scene.cluster.world.clone()).expect("the kubeconfig and its files are usable");
        assert!(matches!(worker.standing(scene.clock().now() + HOUR), Ok(Standing::Expired(..))));
        assert_fails(scene.join_worker(&token, "w2", &machine().1).await, "used up, by w1");
        assert_eq!(worker.check_cluster(&token), Ok(()));
        assert_fails(
            worker.check_cluster(&Token { pin: crate::Pin([0; 32]), ..token }),
            "not the cluster of the token",
        );
    });
}

#[test]
fn a_name_in_use_is_not_given_to_another_machine() {
    scene(async |scene| {
        let token = scene.token(Role::Worker, 0).await;
        let join = async |name| {
            let (_disk, worker) = machine();
            scene.join_worker(&token, name, &worker).await
        };
        scene.register("running", "192.0.2.7", "True").await;
        assert_fails(join("running").await, "exists and is Ready");
        scene.register("lost", "192.0.2.8", "Unknown").await;
        assert_fails(join("lost").await, "is another machine's");
        for (replaces, name, is_admitted) in
            [("running", "running", false), ("running", "lost", false), ("lost", "lost", true)]
        {
            let options =
                tokens::Options { replaces: Some(replaces.to_owned()), ..tokens::Options::new(Role::Worker) };
            let token =
                tokens::create(&scene.admin(), &options, token.servers.clone(), scene.clock()).await.unwrap();
            assert_eq!(
                scene.join_worker(&token, name, &machine().1).await.is_ok(),
                is_admitted,
                "{replaces} {name}"
            );
        }
        scene.register("server", "192.0.2.1", "Unknown").await;
        nodes::label_server(&scene.admin(), "server", 0xab).await.unwrap();
        assert_fails(join("server").await, "is a server's");
        assert_eq!(nodes::of_server(&scene.admin(), 0xab).await, Ok(vec!["server".to_owned()]));
        assert_fails(join("../secrets").await, "not a DNS subdomain");

        let (first, second) = future::join(join("clone"), join("clone")).await;
        assert_fails(
            if first.is_ok() { second } else { second.and(first) },
            "has just joined under the name clone",
        );
        nodes::delete(&scene.admin(), "clone").await.unwrap();
        scene.cluster.advance(150).await;
        nodes::delete(&scene.admin(), "clone").await.unwrap();
        join("clone").await.unwrap();
    });
}

#[test]
fn a_worker_whose_certificate_has_expired_keeps_its_name() {
    scene(async |scene| {
        let token = scene.token(Role::Worker, 0).await;
        let (_disk, worker) = machine();
        scene.join_worker(&token, "w1", &worker).await.unwrap();
        scene.register("w1", "192.0.2.7", "Unknown").await;
        scene.cluster.world.jump(2 * 3600);
        assert_fails(scene.join_worker(&token, "w1", &machine().1).await, "is another machine's");
        scene.join_worker(&token, "w1", &worker).await.unwrap();
        assert!(matches!(worker.standing(scene.clock().now()), Ok(Standing::Joined(_))));
    });
}

#[test]
fn a_worker_renews_both_certificates_before_they_end() {
    scene(async |scene| {
        let (token, (disk, worker)) = (scene.token(Role::Worker, 0).await, machine());
        scene.join_worker(&token, "w1", &worker).await.unwrap();
        let (client, address) = (scene.node("w1"), IpAddr::from([192, 0, 2, 7]));
        let renew = async |address| worker.renew(&client, "w1", Some(&[address]), scene.clock()).await;
        let read = |name: &str| {
            Certificate::read(&std::fs::read_to_string(disk.path().join("pki/worker").join(name)).unwrap())
                .unwrap()
        };
        renew(address).await.unwrap();
        assert!(read("serving.pem").is_self_signed, "the Node is not there yet");
        scene.register("w1", "192.0.2.7", "True").await;

        let end = scene.clock().now() + 3 * HOUR;
        while scene.clock().now() < end {
            let pause = renew(address).await.unwrap();
            scene.cluster.world.jump(pause.as_secs().max(1));
            for name in ["client.pem", "serving.pem"] {
                assert!(read(name).not_after > scene.clock().now() + HOUR / 20, "{name}");
            }
            assert_eq!(read("serving.pem").addresses, [address]);
        }
        let requests = scene.admin().list::<Value>(REQUESTS).await.unwrap().len();
        assert!(
            (8..=10).contains(&requests),
            "two first ones, and each is renewed three or four times: {requests}"
        );

        let move_to = async |address: IpAddr| {
            let status = json!({ "status": { "addresses": [{ "type": "InternalIP", "address": address }] } });
            scene.cluster.patch("/api/v1/nodes/w1/status", status).await;
            // The first pass may be spent on the client certificate.
            renew(address).await?;
            renew(address).await
        };
        move_to([192, 0, 2, 8].into()).await.unwrap();
        assert_eq!(read("serving.pem").addresses, [IpAddr::from([192, 0, 2, 8])]);
        assert_fails(move_to([192, 0, 2, 1].into()).await, "192.0.2.1 is an address of an API server");
        for (member, address) in [(1, "192.0.2.2"), (2, "192.0.2.3")] {
            crate::publish_server_names(&scene.admin(), member, &[address.to_owned()]).await.unwrap();
        }
        assert_fails(move_to([192, 0, 2, 2].into()).await, "192.0.2.2 is an address of an API server");
        move_to([192, 0, 2, 3].into()).await.expect("that server has left");
        scene.register("w2", "192.0.2.9", "Unknown").await;
        assert_fails(move_to([192, 0, 2, 9].into()).await, "192.0.2.9 is an address of the Node w2 too");
        scene.cluster.world.jump(3600);
        assert_fails(renew(address).await, "expired at");
    });
}

#[test]
fn a_node_that_is_named_after_its_address_asks_once() {
    scene(async |scene| {
        const NAME: &str = "192.0.2.7";
        let (token, (_disk, worker)) = (scene.token(Role::Worker, 0).await, machine());
        scene.join_worker(&token, NAME, &worker).await.unwrap();
        scene.register(NAME, NAME, "True").await;
        let addresses = [NAME.parse().unwrap()];
        for _ in 0..3 {
            worker.renew(&scene.node(NAME), NAME, Some(&addresses), scene.clock()).await.unwrap();
        }
        assert_eq!(scene.admin().list::<Value>(REQUESTS).await.unwrap().len(), 2);
    });
}

#[test]
fn a_node_drains_itself_within_the_budgets_and_a_server_deletes_it() {
    scene(async |scene| {
        const PODS: &str = "/api/v1/namespaces/default/pods";
        const BUDGETS: &str = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";
        let (cluster, node) = (&scene.cluster, scene.node("w1"));
        scene.register("w1", "192.0.2.7", "True").await;
        cluster
            .create("/api/v1/namespaces/default/serviceaccounts", object("v1", "ServiceAccount", "default"))
            .await;
        for (name, on) in [("plain", "w1"), ("guarded", "w1"), ("daemon", "w1"), ("elsewhere", "w2")] {
            let mut pod = object("v1", "Pod", name);
            pod["metadata"]["labels"] = json!({ "app": name });
            if name == "daemon" {
                pod["metadata"]["ownerReferences"] = json!([{ "apiVersion": "apps/v1", "kind": "DaemonSet", "name": "d", "uid": "1", "controller": true }]);
            }
            pod["spec"] = json!({ "nodeName": on, "terminationGracePeriodSeconds": 0, "containers": [{ "name": "c", "image": "i" }] });
            cluster.create(PODS, pod).await;
            let status = json!({ "phase": "Running", "conditions": [{ "type": "Ready", "status": "True" }] });
            cluster.patch(&format!("{PODS}/{name}/status"), json!({ "status": status })).await;
        }
        let mut budget = object("policy/v1", "PodDisruptionBudget", "one");
        budget["spec"] = json!({ "minAvailable": 1, "selector": { "matchLabels": { "app": "guarded" } } });
        cluster.create(BUDGETS, budget).await;
        let pods = async || {
            let pods = scene.admin().list_metadata(PODS).await.unwrap();
            pods.iter().map(|pod| pod.name.to_string()).collect::<Vec<_>>()
        };

        assert_fails(
            nodes::drain(&node, "w1", PATIENCE, scene.clock()).await,
            "default/guarded (Cannot evict pod",
        );
        assert_eq!(pods().await, ["daemon", "elsewhere", "guarded"]);
        assert_eq!(cluster.get("/api/v1/nodes/w1").await["spec"]["unschedulable"], true);
        cluster.delete(&format!("{BUDGETS}/one"), "Background").await;
        nodes::drain(&node, "w1", PATIENCE, scene.clock()).await.unwrap();
        assert_eq!(pods().await, ["daemon", "elsewhere"]);

        let taint =
            |taints: Value| cluster.patch("/api/v1/nodes/w1", json!({ "spec": { "taints": taints } }));
        taint(json!([{ "key": "untrusted", "effect": "NoSchedule" }])).await;
        assert_eq!(nodes::request_deletion(&node, "w1", scene.clock()).await, Ok(false));
        node.patch_metadata("/api/v1/nodes/w1", json!({ "labels": { nodes::LEAVING: "true" } }))
            .await
            .unwrap();
        cluster.advance(5).await;
        assert!(cluster.exists("/api/v1/nodes/w1").await, "the label alone sheds no taint");
        node.patch_metadata("/api/v1/nodes/w1", json!({ "labels": { nodes::LEAVING: null } })).await.unwrap();
        taint(json!([{ "key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule" }])).await;
        for protected in [Some("true"), None] {
            let labels = json!({ "labels": { "node-restriction.kubernetes.io/untrusted": protected } });
            scene.admin().patch_metadata("/api/v1/nodes/w1", labels).await.unwrap();
            assert_eq!(nodes::request_deletion(&node, "w1", scene.clock()).await, Ok(protected.is_none()));
        }
        for _ in 0..2 {
            nodes::drain(&node, "w1", PATIENCE, scene.clock()).await.unwrap();
            assert_eq!(nodes::request_deletion(&node, "w1", scene.clock()).await, Ok(true));
        }
        assert!(!cluster.exists("/api/v1/nodes/w1").await);
    });
}
