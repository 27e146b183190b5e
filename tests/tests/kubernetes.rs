//! Keelson's API server beside a real kube-apiserver, both at once on one real etcd, asked through a real kubectl.
//!
//! Objects are the recorded ones of `tests/fixtures/kubernetes/objects.json`: what one server writes the other reads.

mod external_store;

use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use keelson_apiserver::access::{Identity, MASTERS};
use keelson_apiserver::admission::Settings;
use keelson_apiserver::edge::{Edge, Limits};
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Ambient, Options, Server, Sleep};
use keelson_apiserver::store::Store;
use keelson_apiserver::store::encryption::{EncryptedStore, Rules};
use keelson_apiserver::store::remote::Remote;
use keelson_edge::listener::{BindOptions, Listener, ServerOptions};
use keelson_schema::Schema;
use keelson_tests::clock::pause_thread;
use keelson_tests::kubernetes::RealApiServer;
use keelson_tests::peers::Program;
use serde_json::{Value, json};

/// So many copies may be refused, by both servers in the same words.
const REFUSED_MAX: usize = 3;
/// What a controller of the real server goes on changing.
const MOVING: &str = "customresourcedefinitions things.example.com, written there";

/// The machine's clock and randomness.
struct World;

impl Ambient for World {
    fn now(&self) -> String {
        // Only objects of our own server have it, and both servers show them alike.
        "2026-01-02T03:04:05Z".to_owned()
    }

    fn uptime(&self) -> Duration {
        // Nothing is measured here.
        Duration::ZERO
    }

    fn sleep(&self, time: Duration) -> Sleep {
        // A watch of the comparison ends when the client has seen enough.
        Box::pin(async move {
            let forever = tokio::time::timeout(time, std::future::pending::<()>());
            let _ = forever.await;
        })
    }

    fn random(&self, bytes: &mut [u8]) {
        use std::io::Read;
        std::fs::File::open("/dev/urandom").unwrap().read_exact(bytes).unwrap();
    }
}

/// An object, or why there is none.
type Answer = Result<Value, String>;

/// One of the two servers, by kubectl.
struct Client {
    arguments: Vec<String>,
}

impl Client {
    fn run(&self, arguments: &[&str], input: &str) -> Result<String, String> {
        let kubectl = Program::Kubectl.require();
        let mut process = Command::new(kubectl)
            .args(&self.arguments)
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        process.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let output = process.wait_with_output().unwrap();
        match output.status.success() {
            true => Ok(String::from_utf8(output.stdout).unwrap()),
            false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
        }
    }

    fn get(&self, path: &str) -> Answer {
        self.run(&["get", "--raw", path], "").map(|text| serde_json::from_str(&text).unwrap())
    }

    fn create(&self, path: &str, object: &Value) -> Answer {
        let created = self.run(&["create", "--raw", path, "-f", "-"], &object.to_string());
        created.map(|text| serde_json::from_str(&text).unwrap())
    }

    /// The events of some seconds after a revision.
    fn events(&self, path: &str, revision: &str, seconds: u32) -> Vec<Value> {
        let path = format!("{path}?watch=true&timeoutSeconds={seconds}&resourceVersion={revision}");
        let text = self.run(&["get", "--raw", &path], "").unwrap();
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

/// Starts our server over the store of the real one; gives its address. `encryption` is an EncryptionConfiguration.
async fn ours(store: &str, encryption: Option<&str>) -> String {
    let remote: Arc<dyn Store> = Arc::new(Remote::new(&[store.to_owned()]).unwrap());
    let store = match encryption {
        Some(text) => {
            let rules = Rules::of(text.as_bytes(), "/registry", &(Arc::new(World) as Arc<dyn Ambient>));
            Arc::new(EncryptedStore::new(remote, rules.unwrap(), Arc::new(World)))
        }
        None => remote,
    };
    let version = json!({ "major": "1", "minor": "37", "gitVersion": "v1.37.0" }).to_string();
    let options = Options {
        served_versions: ServedVersions::default(),
        address: String::new(),
        version: version.into(),
    };
    // As the real one beside it.
    let admission = Settings { disabled: vec!["ServiceAccount".to_owned()], ..Settings::default() };
    let server = Server::new(Schema::current(), store, Arc::new(World), options);
    let server = server.with_admission(&admission);
    let url = "http://127.0.0.1:0".parse().unwrap();
    let listeners = Listener::bind_all(&[url], None, &BindOptions::default()).unwrap();
    let address = format!("http://{}", listeners[0].local_address().unwrap());
    // Nothing tells on this socket who asks.
    let as_admin = Arc::new(|extensions: &mut http::Extensions| {
        extensions.insert(Identity::new("admin", [MASTERS.to_owned()]));
    });
    let port = Edge::new(Arc::new(server), Limits::default())
        .listen(listeners, ServerOptions::default(), as_admin)
        .unwrap();
    tokio::spawn(async move {
        std::future::pending::<()>().await;
        drop(port);
    });
    address
}

/// The recorded objects: what it is, where it is created, and the object.
fn objects() -> Vec<(String, String, Value)> {
    let record = include_str!("../fixtures/kubernetes/objects.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    let object = |exchange: &Value| {
        let what = exchange["name"].as_str()?.strip_prefix("create ")?.to_owned();
        let path = exchange["request"]["path"].as_str()?.split('?').next()?.to_owned();
        let body = serde_json::from_str(exchange["request"]["body"].as_str()?).ok()?;
        (exchange["answer"]["status"] == 201).then_some((what, path, body))
    };
    exchanges.iter().filter_map(object).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "stage kubernetes"]
async fn what_one_server_writes_the_other_reads_and_watches() {
    let real = RealApiServer::start(&[]);
    let address = ours(real.etcd_url(), None).await;
    let compared = tokio::task::spawn_blocking(move || {
        let kubeconfig = real.file("admin.kubeconfig").display().to_string();
        let theirs = Client { arguments: vec!["--kubeconfig".to_owned(), kubeconfig] };
        let ours =
            Client { arguments: vec!["--server".to_owned(), address, "--kubeconfig=/dev/null".to_owned()] };
        compare(&theirs, &ours)
    });
    let (count, wrong) = compared.await.unwrap();
    assert!(count > 40, "only {count} objects");
    assert!(wrong.is_empty(), "{} of {count}:\n{}", wrong.len(), wrong.join("\n"));
}

/// Both have the same keys: what lies sealed in the store is opened by either, whichever provider sealed it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "stage kubernetes"]
async fn what_one_server_seals_the_other_opens() {
    let secret = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";
    let keys = json!({"keys": [{"name": "one", "secret": secret}]});
    let entry =
        |resource: &str, provider: &str| json!({"resources": [resource], "providers": [{provider: keys}]});
    let configuration = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [
            entry("secrets", "secretbox"), entry("configmaps", "aesgcm"), entry("serviceaccounts", "aescbc"),
        ],
    });
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("encryption.json");
    std::fs::write(&file, configuration.to_string()).unwrap();
    let flag = format!("--encryption-provider-config={}", file.display());
    let real = RealApiServer::start(&[&flag]);
    let address = ours(real.etcd_url(), Some(&configuration.to_string())).await;
    let store = Remote::new(&[real.etcd_url().to_owned()]).unwrap();
    let compared = tokio::task::spawn_blocking(move || {
        let kubeconfig = real.file("admin.kubeconfig").display().to_string();
        let theirs = Client { arguments: vec!["--kubeconfig".to_owned(), kubeconfig] };
        let ours =
            Client { arguments: vec!["--server".to_owned(), address, "--kubeconfig=/dev/null".to_owned()] };
        for resource in ["secrets", "configmaps", "serviceaccounts"] {
            let path = format!("/api/v1/namespaces/default/{resource}");
            for (name, writer) in [("there", &theirs), ("here", &ours)] {
                writer.create(&path, &json!({"metadata": {"name": name, "labels": {"a": "xyzzy"}}})).unwrap();
                let one = format!("{path}/{name}");
                let seen = theirs.get(&one).unwrap();
                assert_eq!(seen["metadata"]["labels"]["a"], "xyzzy");
                assert_eq!(ours.get(&one).unwrap(), seen, "{one}");
            }
        }
        real
    });
    let _real = compared.await.unwrap();
    for (resource, provider) in
        [("secrets", "secretbox"), ("configmaps", "aesgcm"), ("serviceaccounts", "aescbc")]
    {
        for name in ["there", "here"] {
            let kept =
                store.get(&format!("/registry/{resource}/default/{name}")).await.unwrap().found.unwrap();
            let begin = format!("k8s:enc:{provider}:v1:one:");
            assert!(kept.value.starts_with(begin.as_bytes()), "{resource} {name}");
        }
    }
}

fn compare(theirs: &Client, ours: &Client) -> (usize, Vec<String>) {
    let mut wrong = Vec::new();
    let begin =
        ours.get("/api/v1/namespaces").unwrap()["metadata"]["resourceVersion"].as_str().unwrap().to_owned();
    let (mut count, mut refused) = (0, 0);
    for (what, path, object) in objects() {
        let created = match theirs.create(&path, &object) {
            Ok(created) => created,
            Err(why) => {
                wrong.push(format!("{what}: the real server refuses it: {why}"));
                continue;
            }
        };
        count += 1;
        let name = created["metadata"]["name"].as_str().unwrap();
        let one = format!("{path}/{name}");
        let both = || (theirs.get(&one), ours.get(&one));
        differ(&mut wrong, &format!("{what}, written there"), both);
        // And the other way round, under another name.
        let mut copy = object;
        copy["metadata"]["name"] = Value::from(format!("{name}-copy"));
        let Err(here) = ours.create(&path, &copy) else {
            let one = format!("{path}/{name}-copy");
            let both = || (theirs.get(&one), ours.get(&one));
            differ(&mut wrong, &format!("{what}, written here"), both);
            continue;
        };
        // Names that are made of others, as of custom resources, cannot be copied.
        refused += 1;
        let there = theirs.create(&path, &copy);
        differ(&mut wrong, &format!("{what}, refused here"), || (there.clone(), Err(here.clone())));
    }
    if refused > REFUSED_MAX {
        wrong.push(format!("{refused} copies are refused"));
    }
    for path in [
        "/api/v1/configmaps",
        "/api/v1/pods",
        "/apis/apps/v1/deployments",
        "/api/v1/namespaces/default/secrets",
    ] {
        // A busy machine may need longer for all of them.
        let both = |seconds| (theirs.events(path, &begin, seconds), ours.events(path, &begin, seconds));
        let is_same = |(there, here): &(Vec<Value>, Vec<Value>)| !there.is_empty() && there == here;
        if ![2, 10, 60].into_iter().any(|seconds| is_same(&both(seconds))) {
            let (there, here) = both(60);
            wrong.push(format!("{path}: {} events there, {} here, or others", there.len(), here.len()));
        }
    }
    (count, wrong)
}

/// Notes what the two answer if it stays different: a controller of the real server may complete an object between the two
/// questions.
fn differ(wrong: &mut Vec<String>, what: &str, both: impl Fn() -> (Answer, Answer)) {
    if what == MOVING {
        return;
    }
    let shown = |answer: &Answer| match answer {
        Ok(value) => value.to_string(),
        Err(why) => why.clone(),
    };
    let mut last = String::new();
    for _ in 0..10 {
        let (there, here) = both();
        if there == here {
            return;
        }
        last = format!("{what}:\n  there {}\n  here  {}", shown(&there), shown(&here));
        pause_thread(Duration::from_millis(500));
    }
    wrong.push(last);
}
