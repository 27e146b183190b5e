//! Clusters with a real node, and the means to look at them.
//!
//! # Invariants
//! - Every function panics where it cannot do its job; a wait does so after [`WAIT`].

mod api;
mod cluster;
mod foreign;
mod image;
mod machines;
mod namespace;
mod process;
mod proxy;
pub(crate) mod registry;
mod world;

use std::future::Future;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use keelson_tests::clock::{Deadline, pause_thread};
use keelson_tests::environment::cache_folder;
use keelson_tests::peers::Program;
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

pub(crate) use self::{
    api::{Api, Watch},
    cluster::{Agent, Cluster, Part},
    image::Image,
    machines::Machines,
    namespace::Namespace,
    process::Process,
    proxy::Call,
    world::{own_world, weighted_world},
};

/// The node's name and address, as `tests/node/world` sets them.
pub(crate) const NODE: &str = "node-1";
pub(crate) const ADDRESS: &str = "192.0.2.10";
/// The name of [`Image::busybox`], which is present on every node.
pub(crate) const BUSYBOX: &str = "registry.test/busybox:1";

/// The limit of every wait.
pub(crate) const WAIT: Duration = Duration::from_secs(90);
const LOOK_PAUSE: Duration = Duration::from_millis(100);

static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(2).enable_all().build().expect("a runtime"));

/// The cluster of all tests that leave the node alone. It ends with the world.
pub(crate) fn shared() -> &'static Cluster {
    static SHARED: LazyLock<Cluster> = LazyLock::new(Cluster::shared);
    &SHARED
}

/// Looks at a state until it is there. The error of `look` says what is there instead.
#[track_caller]
pub(crate) fn until<T>(what: &str, mut look: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Deadline::after(WAIT);
    loop {
        match look() {
            Ok(found) => return found,
            Err(instead) => assert!(!deadline.passed(), "waited in vain for {what}: {instead}"),
        }
        pause_thread(LOOK_PAUSE);
    }
}

pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    RUNTIME.block_on(future)
}

/// A pod whose container `app` runs a shell script.
pub(crate) fn pod(name: &str, script: &str) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name},
        "spec": {
            "terminationGracePeriodSeconds": 1,
            "containers": [{"name": "app", "image": BUSYBOX, "command": ["sh", "-c", script]}],
        },
    })
}

/// The output of a shell script on the node.
#[track_caller]
pub(crate) fn sh(script: &str) -> String {
    match output(Command::new("sh").args(["-ec", script])) {
        Ok(text) => text,
        Err(error) => panic!("{script}: {error}"),
    }
}

/// The trimmed standard output of a command that succeeds, or both outputs of one that fails.
pub(crate) fn output(command: &mut Command) -> Result<String, String> {
    let output = command.stdin(Stdio::null()).output().map_err(|error| format!("{command:?}: {error}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(text(&[output.stdout, output.stderr].concat()))
    }
}

/// The program under test.
pub(crate) fn keelson() -> Command {
    Command::new(Program::Keelson.require())
}

/// The folder with `bin/` (containerd, runc, busybox, nft) and `cni/`.
pub(crate) fn tools() -> PathBuf {
    let named = std::env::var_os("KEELSON_TEST_NODE_TOOLS");
    named.map_or_else(|| cache_folder().join("peers/node-tools"), PathBuf::from)
}

/// The elements of a JSON array; none for anything else.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// A JSON string; empty for anything else.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Whether a condition of a pod or node is true.
pub(crate) fn has_condition(object: &Value, kind: &str) -> bool {
    items(&object["status"]["conditions"]).iter().any(|it| it["type"] == kind && it["status"] == "True")
}
