//! A control plane and one real node, as processes that a test may kill.
//!
//! # Invariants
//! - A world has one cluster, at the programs' default paths and ports.
//! - A new cluster has a Ready node, on which [`BUSYBOX`] is present.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use keelson_cri::v1::{ImageSpec, PullImageRequest, StatusRequest};
use keelson_tests::control_plane::Access;
use keelson_tests::environment::switch;
use serde_json::json;

use super::process::{self, Process, last_lines};
use super::proxy::{self, Call, Calls};
use super::{
    ADDRESS, Api, BUSYBOX, Image, NODE, Namespace, RUNTIME, block_on, foreign, has_condition, keelson,
    registry, sh, tools, until, world,
};

/// The server's data, the logs and the kubeconfigs.
const FOLDER: &str = "/var/lib/cluster";
const CERTIFICATES: &str = "/var/lib/cluster/data/certificates";
const SERVER: &str = "https://127.0.0.1:6443";
const OWN_ROOT: &str = "/var/lib/keelson-agent";
const OWN_SOCKET: &str = "/run/keelson-agent/containerd.sock";
const PROXY_SOCKET: &str = "/run/recorder.sock";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Server,
    Agent,
    Containerd,
}

/// The agent of a foreign runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Agent {
    Keelson,
    Kubelet,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    /// `keelson up` starts the agent, and the agent containerd.
    Up,
    /// The test starts the agent, and the agent containerd.
    Apart,
    /// The test starts all three.
    Foreign(Agent),
}

pub(crate) struct Cluster {
    pub(crate) api: Api,
    layout: Layout,
    /// The flags of `keelson up` where that starts the agent, else the agent's.
    flags: Vec<String>,
    children: Mutex<BTreeMap<Part, Process>>,
    calls: Calls,
}

impl Cluster {
    pub(super) fn shared() -> Cluster {
        Cluster::launch(Layout::Up, &[], None)
    }

    /// `keelson up --runtime=containerd` with more flags.
    pub(crate) fn up(flags: &[&str]) -> Cluster {
        Cluster::own(Layout::Up, flags, None)
    }

    /// A server, and an agent with its own containerd that was started by hand.
    pub(crate) fn apart(agent_flags: &[&str]) -> Cluster {
        Cluster::own(Layout::Apart, agent_flags, None)
    }

    /// A server, a containerd of the machine's owner, and an agent whose calls are recorded.
    pub(crate) fn foreign(agent: Agent, flags: &[&str]) -> Cluster {
        Cluster::own(Layout::Foreign(agent), flags, Some(PROXY_SOCKET))
    }

    /// The same without the recording proxy.
    pub(crate) fn foreign_unrecorded(agent: Agent) -> Cluster {
        Cluster::own(Layout::Foreign(agent), &[], None)
    }

    fn own(layout: Layout, flags: &[&str], proxy: Option<&str>) -> Cluster {
        assert!(world::is_own(), "a cluster of its own needs own_world");
        Cluster::launch(layout, flags, proxy)
    }

    fn launch(layout: Layout, flags: &[&str], proxy: Option<&str>) -> Cluster {
        fs::create_dir_all(FOLDER).expect("a folder");
        for name in [BUSYBOX, "docker.io/library/busybox:latest"] {
            registry::push(name, &Image::busybox());
        }
        match layout {
            Layout::Foreign(_) => foreign::configure(),
            Layout::Up | Layout::Apart => registry::announce(&Path::new(OWN_ROOT).join("containerd/certs.d")),
        }
        let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let server = start_server(layout, &flags);
        let cluster = Cluster {
            api: Api::new(SERVER, Path::new(CERTIFICATES)),
            layout,
            flags,
            children: Mutex::new([(Part::Server, server)].into()),
            calls: proxy.map_or_else(Calls::default, |socket| {
                proxy::start(socket.as_ref(), foreign::SOCKET.as_ref())
            }),
        };
        if layout != Layout::Up {
            cluster.issue("node", &format!("/O=system:nodes/CN=system:node:{NODE}"));
        }
        if layout == Layout::Apart {
            cluster.grant_network();
        }
        if matches!(layout, Layout::Foreign(_)) {
            cluster.start(Part::Containerd);
        }
        cluster.start(Part::Agent);
        until("a Ready node", || {
            let node = cluster.api.find(&format!("/api/v1/nodes/{NODE}")).unwrap_or_default();
            let is_ready =
                has_condition(&node, "Ready") && !node["spec"]["taints"].to_string().contains("not-ready");
            if is_ready {
                Ok(())
            } else {
                Err(format!("{node}\n{}", last_lines(&cluster.log(Part::Agent), 40)))
            }
        });
        cluster.pull(BUSYBOX);
        cluster
    }

    /// A new namespace, named after the test.
    pub(crate) fn namespace(&self) -> Namespace<'_> {
        Namespace::of_test(self)
    }

    /// Makes an image present, without the agent.
    pub(crate) fn pull(&self, name: &str) {
        let image = Some(ImageSpec { image: name.to_owned(), ..ImageSpec::default() });
        block_on(self.cri().pull_image(PullImageRequest { image, ..Default::default() })).expect("a pull");
    }

    /// Signs a client certificate with the cluster's authority, and returns the path of a kubeconfig for it.
    pub(crate) fn issue(&self, name: &str, subject: &str) -> PathBuf {
        sh(&format!(
            "cd {FOLDER}; openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout {name}.key \
             -subj {subject} -out {name}.csr; echo extendedKeyUsage=clientAuth >{name}.ext; \
             openssl x509 -req -in {name}.csr -CA {CERTIFICATES}/ca.crt -CAkey {CERTIFICATES}/ca.key -set_serial $$ \
             -days 365 -extfile {name}.ext -out {name}.crt"
        ));
        let file = |ending: &str| Path::new(FOLDER).join(format!("{name}.{ending}"));
        let authority = Path::new(CERTIFICATES).join("ca.crt");
        let access =
            Access { server: SERVER.to_owned(), authority, certificate: file("crt"), key: file("key") };
        fs::write(file("conf"), access.kubeconfig("default")).expect("a kubeconfig");
        file("conf")
    }

    /// The administrator's kubeconfig. The certificates are beside it.
    pub(crate) fn kubeconfig(&self) -> PathBuf {
        Path::new(CERTIFICATES).join("admin.conf")
    }

    /// The agent's root directory.
    pub(crate) fn root(&self) -> &Path {
        Path::new(if self.is_foreign() { "/var/lib/kubelet" } else { OWN_ROOT })
    }

    pub(crate) fn cri(&self) -> keelson_cri::Client {
        let _context = RUNTIME.enter();
        keelson_cri::Client::new(if self.is_foreign() { foreign::SOCKET } else { OWN_SOCKET })
    }

    /// The agent's calls so far, in a cluster of [`Cluster::foreign`].
    pub(crate) fn calls(&self) -> Vec<Call> {
        self.calls.lock().unwrap().clone()
    }

    /// The output of a part, over all its starts.
    pub(crate) fn log(&self, part: Part) -> String {
        let file = match part {
            Part::Agent if self.layout == Layout::Up => log_file(Part::Server),
            Part::Containerd if !self.is_foreign() => self.root().join("containerd/containerd.log"),
            _ => log_file(part),
        };
        String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
    }

    /// The process of a part, which is waited for if another part starts it.
    pub(crate) fn pid(&self, part: Part) -> i32 {
        if self.is_child(part) {
            return self.children.lock().unwrap().get(&part).expect("a part that runs").pid();
        }
        until(&format!("a process of {part:?}"), || {
            let found = if part == Part::Agent {
                let lock = fs::read_to_string(self.root().join("agent.lock")).unwrap_or_default();
                lock.trim().parse().ok().filter(|pid| is_running(*pid))
            } else {
                process::with_argument(&format!("{OWN_ROOT}/containerd/config.toml")).into_iter().min()
            };
            found.ok_or_else(|| "none".to_owned())
        })
    }

    /// Ends a part with SIGKILL.
    pub(crate) fn kill(&self, part: Part) {
        self.end(part, libc::SIGKILL);
    }

    /// Ends a part with SIGTERM.
    pub(crate) fn terminate(&self, part: Part) {
        self.end(part, libc::SIGTERM);
    }

    pub(crate) fn restart(&self, part: Part) {
        self.kill(part);
        self.start(part);
    }

    /// Starts a part, unless another part does, and waits until it serves.
    pub(crate) fn start(&self, part: Part) {
        let mut child = self.is_child(part).then(|| match part {
            Part::Server => start_server(self.layout, &self.flags),
            Part::Agent => Process::start(self.agent().args(&self.flags), &log_file(part)),
            Part::Containerd => Process::start(
                Command::new("containerd").args(["--config", foreign::CONFIG]),
                &log_file(part),
            ),
        });
        until(&format!("the start of {part:?}"), || {
            let owner = child.as_mut().map(Process::assert_alive);
            if owner.is_none() && self.layout == Layout::Up {
                self.children.lock().unwrap().values_mut().for_each(Process::assert_alive);
            }
            self.serves(part).map_err(|error| format!("{error}\n{}", last_lines(&self.log(part), 40)))
        });
        self.children.lock().unwrap().extend(child.map(|child| (part, child)));
    }

    /// Starts the real kube-proxy.
    pub(crate) fn kube_proxy(&self) -> Process {
        let mut command = Command::new(foreign::upstream("kube-proxy", "KEELSON_TEST_KUBE_PROXY"));
        command.arg("--kubeconfig").arg(self.issue("proxy", "/CN=system:kube-proxy")).args([
            "--proxy-mode=nftables",
            "--cluster-cidr=10.244.0.0/16",
            "--conntrack-max-per-core=0",
            "--conntrack-tcp-timeout-established=0",
            "--conntrack-tcp-timeout-close-wait=0",
            "--oom-score-adj=0",
        ]);
        Process::start(&mut command, &Path::new(FOLDER).join("kube-proxy.log"))
    }

    /// Gives the node the rights that the built-in service proxy and DNS need beyond a kubelet's.
    fn grant_network(&self) {
        let rule = |group, resource| json!({"apiGroups": [group], "resources": [resource], "verbs": ["list", "watch"]});
        let rules = [
            rule("", "namespaces"),
            rule("discovery.k8s.io", "endpointslices"),
            rule("networking.k8s.io", "servicecidrs"),
        ];
        let (path, metadata) = ("/apis/rbac.authorization.k8s.io/v1", json!({"name": "node-network"}));
        self.api.create(&format!("{path}/clusterroles"), &json!({"metadata": metadata, "rules": rules}));
        let binding = json!({
            "metadata": metadata,
            "roleRef": {"kind": "ClusterRole", "name": metadata["name"]},
            "subjects": [{"kind": "User", "name": format!("system:node:{NODE}")}],
        });
        self.api.create(&format!("{path}/clusterrolebindings"), &binding);
    }

    fn is_foreign(&self) -> bool {
        matches!(self.layout, Layout::Foreign(_))
    }

    fn is_child(&self, part: Part) -> bool {
        match part {
            Part::Server => true,
            Part::Agent => self.layout != Layout::Up,
            Part::Containerd => self.is_foreign(),
        }
    }

    fn serves(&self, part: Part) -> Result<(), String> {
        match part {
            Part::Server => self.api.send("GET", "/readyz", None).map(drop),
            Part::Agent => {
                std::net::TcpStream::connect((ADDRESS, 10250)).map(drop).map_err(|error| error.to_string())
            }
            Part::Containerd => block_on(self.cri().status(StatusRequest::default()))
                .map(drop)
                .map_err(|error| error.to_string()),
        }
    }

    fn end(&self, part: Part, signal: i32) {
        if self.is_child(part) {
            let child = self.children.lock().unwrap().remove(&part);
            return child.expect("a part that runs").signal_and_wait(signal);
        }
        let pid = self.pid(part);
        process::signal(pid, signal);
        until(&format!("the end of {part:?}"), || {
            if is_running(pid) { Err("it runs".to_owned()) } else { Ok(()) }
        });
    }

    /// The agent's command, without the test's flags.
    pub(crate) fn agent(&self) -> Command {
        let mut command = keelson();
        command.arg("agent");
        match self.layout {
            Layout::Foreign(Agent::Kubelet) => {
                command = foreign::kubelet(FOLDER.as_ref(), &Path::new(CERTIFICATES).join("ca.crt"));
            }
            Layout::Foreign(Agent::Keelson) => {
                command.arg(format!("--cluster-dns={}", foreign::CLUSTER_DNS));
            }
            Layout::Up | Layout::Apart => {
                command.arg(bin_dir_flag()).arg("--image-gc-high-threshold=100");
            }
        }
        if self.is_foreign() {
            let socket = if Path::new(PROXY_SOCKET).exists() { PROXY_SOCKET } else { foreign::SOCKET };
            command.arg(format!("--container-runtime-endpoint=unix://{socket}"));
        }
        command.arg(format!("--kubeconfig={FOLDER}/node.conf"));
        command
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if switch("KEELSON_TEST_LOGS") {
            for part in [Part::Server, Part::Agent, Part::Containerd] {
                println!("---- the log of {part:?}\n{}", self.log(part));
            }
        } else if std::thread::panicking() {
            for part in [Part::Agent, Part::Containerd] {
                println!("---- the end of the log of {part:?}\n{}", last_lines(&self.log(part), 20));
            }
        }
    }
}

fn start_server(layout: Layout, flags: &[String]) -> Process {
    let mut command = keelson();
    // With the long election timeout, a request outlasts a busy machine.
    command
        .args(["up", "--no-kubeconfig", "--election-timeout=10000"])
        .arg(format!("--data-dir={FOLDER}/data"));
    if layout == Layout::Up {
        // The machine's Docker or Podman is not the tests' to ask.
        command.args(["--runtime=containerd", "--agent-arg=--local-image-engines="]);
        command.arg(format!("--agent-arg={}", bin_dir_flag())).args(flags);
    } else {
        command.args(["--nodes=0", "--bind-address=0.0.0.0"]);
    }
    let mut server = Process::start(&mut command, &log_file(Part::Server));
    server.await_line("ready to serve client requests");
    server
}

fn bin_dir_flag() -> String {
    format!("--containerd-bin-dir={}", tools().join("bin").display())
}

fn log_file(part: Part) -> PathBuf {
    Path::new(FOLDER).join(format!("{part:?}.log").to_lowercase())
}

/// Whether a process exists and is no zombie.
fn is_running(pid: i32) -> bool {
    fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| !line.is_empty())
}
