//! Keelson's Kubernetes API with the store beside it, as a process that suites may kill, and what any client needs to reach it.
//!
//! Several processes form a [`Quorum`]. [`Access`] is the same for a real kube-apiserver ([`crate::kubernetes`]).
//!
//! # Invariants
//! - Ready when `start` and `restart` return, on the same port.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::clock::{Deadline, pause_thread};
use crate::cluster::{READY_WAIT, free_port};
use crate::network;
use crate::peers::Program;

/// What the program logs when it serves.
const READY: &str = "ready to serve client requests";
/// The pause between two looks at the log.
const LOOK_PAUSE: Duration = Duration::from_millis(5);
/// A request fails where the store takes longer than five seconds and two elections: here 25 seconds, more than a busy disk needs. A
/// member that is alone leads at once all the same.
const ELECTION: &str = "--election-timeout=10000";

/// How its administrator reaches an API server.
#[derive(Clone, Debug)]
pub struct Access {
    /// Its URL.
    pub server: String,
    /// Who signed its certificate.
    pub authority: PathBuf,
    /// The administrator's certificate.
    pub certificate: PathBuf,
    /// And the key of it.
    pub key: PathBuf,
}

impl Access {
    /// A kubeconfig for programs that do their work in one namespace.
    pub fn kubeconfig(&self, namespace: &str) -> String {
        let Self { server, authority, certificate, key } = self;
        let (authority, certificate, key) = (authority.display(), certificate.display(), key.display());
        format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: here\n\
             contexts: [{{name: here, context: {{cluster: here, user: admin, namespace: {namespace}}}}}]\n\
             clusters: [{{name: here, cluster: {{server: '{server}', certificate-authority: '{authority}'}}}}]\n\
             users: [{{name: admin, user: {{client-certificate: '{certificate}', client-key: '{key}'}}}}]\n"
        )
    }
}

/// Who works beside an API server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Beside {
    /// Nobody, as beside a kube-apiserver.
    Nobody,
    /// Controllers, the scheduler, and so many simulated nodes; in a network without a way out ([`crate::network`]), to which the
    /// thread that starts them belongs from then on.
    All(u32),
    /// The program's defaults, since earlier releases lack the flags of the others; in such a network, too.
    Defaults,
}

impl Beside {
    /// Goes where they may run. `None` means that this test has nothing left to do.
    fn prepare(self) -> Option<()> {
        match self {
            Beside::Nobody => Some(()),
            Beside::All(_) | Beside::Defaults => network::isolate(),
        }
    }

    fn flags(self) -> Vec<String> {
        match self {
            // Where no controller runs, no namespace has an account for its pods.
            Beside::Nobody => {
                let flags = [
                    "--controllers=",
                    "--disable-scheduler",
                    "--nodes=0",
                    "--disable-admission-plugins=ServiceAccount",
                ];
                flags.map(str::to_owned).into()
            }
            Beside::Defaults => Vec::new(),
            Beside::All(nodes) => vec![format!("--nodes={nodes}")],
        }
    }
}

/// A running `keelson up`.
pub struct ControlPlane {
    program: PathBuf,
    process: Child,
    folder: tempfile::TempDir,
    port: u16,
    flags: Vec<String>,
}

impl ControlPlane {
    /// Starts one in a folder of its own, with nobody beside it.
    ///
    /// # Panics
    /// If it does not become ready, or is missing.
    pub fn start() -> Self {
        Self::start_with_flags(&[])
    }

    /// The same with others beside it; `None` as from [`network::isolate`].
    ///
    /// # Panics
    /// As [`Self::start`].
    pub fn start_with(beside: Beside) -> Option<Self> {
        Self::start_beside(beside, &[])
    }

    /// As [`Self::start_with`], with more flags.
    pub fn start_beside(beside: Beside, flags: &[String]) -> Option<Self> {
        let program = Program::Keelson.require();
        beside.prepare()?;
        Some(Self::launch(program, [&beside.flags(), flags].concat(), |_| {}))
    }

    /// As [`Self::start`], with more flags.
    pub fn start_with_flags(flags: &[String]) -> Self {
        Self::launch(Program::Keelson.require(), [&Beside::Nobody.flags(), flags].concat(), |_| {})
    }

    /// Starts `program` in this thread's network, on a data folder that `fill` may create.
    ///
    /// # Panics
    /// If it does not become ready.
    pub fn start_on(program: PathBuf, beside: Beside, fill: impl FnOnce(&Path)) -> Self {
        Self::launch(program, beside.flags(), fill)
    }

    fn launch(program: PathBuf, flags: Vec<String>, fill: impl FnOnce(&Path)) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        fill(&folder.path().join("data"));
        let port = free_port();
        let process = begin(&program, folder.path(), port, &flags);
        let mut started = Self { program, process, folder, port, flags };
        started.await_ready();
        started
    }

    fn await_ready(&mut self) {
        await_ready(&mut self.process, self.folder.path());
    }

    /// Kills it, as a power cut would, and starts it again.
    ///
    /// # Panics
    /// As [`Self::start`].
    pub fn restart(&mut self) {
        self.kill();
        self.process = begin(&self.program, self.folder.path(), self.port, &self.flags);
        self.await_ready();
    }

    /// [`Self::restart`] with another program.
    pub fn restart_as(&mut self, program: PathBuf) {
        self.program = program;
        self.restart();
    }

    /// Its data folder.
    pub fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// Ends it as a power cut would.
    pub fn kill(&mut self) {
        // One that has ended by itself is found out by whoever waits for it.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    /// How its administrator reaches it.
    pub fn access(&self) -> Access {
        access(self.folder.path(), self.port)
    }

    /// Where the store answers etcd's clients, those of this user.
    pub fn store(&self) -> String {
        format!("unix://{}", self.folder.path().join("data/store.sock").display())
    }
}

/// Members of one cluster, each with a store, which share their data, and an API server.
pub struct Quorum {
    members: Vec<Member>,
    folder: tempfile::TempDir,
}

struct Member {
    process: Child,
    port: u16,
}

impl Quorum {
    /// Starts so many `keelson server` with nobody beside them.
    ///
    /// Another leader is elected when there was none for `election_ms`. A second is what the program has by itself; a test that is
    /// not about elections waits longer, since a busy machine may hold a leader up, and a write that is under way then may fail.
    ///
    /// # Panics
    /// As [`ControlPlane::start`].
    pub fn start(size: usize, election_ms: u64) -> Self {
        Self::launch(size, election_ms, Beside::Nobody)
    }

    /// The same with others beside each of them; `None` as from [`network::isolate`].
    ///
    /// # Panics
    /// As [`ControlPlane::start`].
    pub fn start_with(size: usize, election_ms: u64, beside: Beside) -> Option<Self> {
        beside.prepare().map(|()| Self::launch(size, election_ms, beside))
    }

    fn launch(size: usize, election_ms: u64, beside: Beside) -> Self {
        let program = Program::Keelson.require();
        let folder = tempfile::tempdir().expect("a folder");
        let peers: Vec<String> = (0..size).map(|_| format!("http://127.0.0.1:{}", free_port())).collect();
        let named = peers.iter().enumerate().map(|(number, url)| format!("m{number}={url}"));
        let initial = named.collect::<Vec<_>>().join(",");
        let mut quorum = Self { members: Vec::new(), folder };
        for (number, peer) in peers.iter().enumerate() {
            let place = quorum.place(number);
            let certificates = place.join("data/certificates");
            std::fs::create_dir_all(&certificates).expect("a folder");
            if number > 0 {
                // All trust one authority, which the first has made before it did anything else.
                let first = quorum.place(0).join("data/certificates");
                wait_until("an authority", || first.join("admin.crt").exists());
                for file in ["ca.crt", "ca.key"] {
                    std::fs::copy(first.join(file), certificates.join(file)).expect("a copy");
                }
            }
            let port = free_port();
            let flags = [
                format!("--name=m{number}"),
                format!("--secure-port={port}"),
                format!("--listen-peer-urls={peer}"),
                format!("--initial-advertise-peer-urls={peer}"),
                format!("--initial-cluster={initial}"),
                format!("--heartbeat-interval={}", election_ms / 10),
                format!("--election-timeout={election_ms}"),
                "--bind-address=127.0.0.1".to_owned(),
                "--data-dir=data".to_owned(),
            ];
            let flags = flags.into_iter().chain(beside.flags());
            let process = spawn(&program, &place, Command::new(&program).arg("server").args(flags));
            quorum.members.push(Member { process, port });
        }
        for number in 0..size {
            let place = quorum.place(number);
            await_ready(&mut quorum.members[number].process, &place);
        }
        quorum
    }

    fn place(&self, member: usize) -> PathBuf {
        self.folder.path().join(format!("m{member}"))
    }

    /// Ends a member as a loss of power does.
    ///
    /// # Panics
    /// It has ended by itself.
    pub fn kill(&mut self, member: usize) {
        let process = &mut self.members[member].process;
        process.kill().and_then(|()| process.wait()).expect("a member that runs");
    }

    /// How the administrator reaches each API server.
    pub fn access(&self) -> Vec<Access> {
        let access = |(number, member): (usize, &Member)| access(&self.place(number), member.port);
        self.members.iter().enumerate().map(access).collect()
    }

    /// Where the store of each member answers etcd's clients, those of this user; as `--endpoints` takes them.
    pub fn stores(&self) -> String {
        let store = |member| format!("unix://{}", self.place(member).join("data/store.sock").display());
        (0..self.members.len()).map(store).collect::<Vec<_>>().join(",")
    }
}

impl Drop for Quorum {
    fn drop(&mut self) {
        for member in &mut self.members {
            // One that has ended by itself has nothing left to end.
            let _ = member.process.kill();
            let _ = member.process.wait();
        }
        if std::thread::panicking() || crate::environment::switch("KEELSON_TEST_LOGS") {
            (0..self.members.len()).for_each(|number| println!("{}", log(&self.place(number))));
        }
    }
}

impl Drop for ControlPlane {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() || crate::environment::switch("KEELSON_TEST_LOGS") {
            println!("{}", log(self.folder.path()));
        }
    }
}

fn access(folder: &Path, port: u16) -> Access {
    let file = |name: &str| folder.join("data/certificates").join(name);
    Access {
        server: format!("https://127.0.0.1:{port}"),
        authority: file("ca.crt"),
        certificate: file("admin.crt"),
        key: file("admin.key"),
    }
}

fn begin(program: &Path, folder: &Path, port: u16, flags: &[String]) -> Child {
    let mut command = Command::new(program);
    command.args(["up", "--no-kubeconfig", "--data-dir=data", ELECTION]);
    command.arg(format!("--secure-port={port}")).args(flags);
    spawn(program, folder, &mut command)
}

/// Starts a server in its folder, where its log is, too.
fn spawn(program: &Path, folder: &Path, command: &mut Command) -> Child {
    let output = File::create(folder.join("log")).expect("a log");
    command.current_dir(folder).env("HOME", folder).env_remove("KUBECONFIG").env_remove("SUDO_UID");
    let spawned = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(output).spawn();
    spawned.unwrap_or_else(|error| panic!("{} does not start: {error}", program.display()))
}

fn await_ready(process: &mut Child, folder: &Path) {
    wait_until("a server that is ready", || {
        let ended = process.try_wait().expect("its state");
        assert!(ended.is_none(), "has ended ({ended:?}): {}", log(folder));
        log(folder).contains(READY)
    });
}

fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    let deadline = Deadline::after(READY_WAIT);
    while !is_so() {
        assert!(!deadline.passed(), "waited in vain for {what}");
        pause_thread(LOOK_PAUSE);
    }
}

fn log(folder: &Path) -> String {
    std::fs::read_to_string(folder.join("log")).unwrap_or_default()
}
