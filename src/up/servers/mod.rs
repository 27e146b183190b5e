//! `keelson up --servers=N`: a cluster of several servers on one machine, for trying out failures.
//!
//! ```text
//! kubectl ──> keelson up      the loopback balancer, on --secure-port
//!             ├ keelson server      server-1
//!             ├ keelson join        server-2
//!             └ keelson join        server-3
//! ```
//!
//! The simulated nodes run in whichever server holds their Lease.
//!
//! # Invariants
//! - The servers are formed by the commands that form them on several machines, and by nothing else.

mod children;
mod layout;

use std::io::{IsTerminal as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use keelson_balancer::{Balancer, Probe as _, Readyz};
use keelson_controlplane::ambient::SystemClock;
use keelson_ctl::Settings;
use keelson_edge::clock;
use keelson_kubeconfig::{Connection, Entry, Environment, LoadingRules};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::config::apiserver::{ApiServer, Runtime};
use crate::config::{ConfigError, Given, Resolved, Source};
use crate::quorum::{self, Report};
use crate::server::StartError;
use crate::{apiserver, lifecycle, phases};
use children::Children;
use layout::Server;

/// Each costs a process of some 50 MB, and more show nothing new.
const SERVERS_MAX: u64 = 9;
/// The number of further ports that are tried if the default one is in use.
const PORTS_TRIED: u16 = 100;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The limit for each phase of the start, on a machine with other work.
const START_TIME: Duration = Duration::from_secs(300);
/// The settings that this process applies itself.
const OWN: [&str; 6] = ["servers", "data-dir", "secure-port", "no-kubeconfig", "runtime", "nodes"];
/// The beginnings of the settings of which each server needs a value of its own, or that would keep it from taking joins.
const OF_ONE_SERVER: [&str; 17] = [
    "advertise-",
    "agent-arg",
    "audit-log-path",
    "bind-address",
    "cert-dir",
    "client-ca-file",
    "disable-join",
    "discovery-",
    "etcd-servers",
    "force-new-cluster",
    "initial-",
    "listen-",
    "name",
    "peer-",
    "tls-cert-file",
    "tls-private-key-file",
    "wal-dir",
];

/// A cluster of several servers that `keelson up` is asked for.
#[derive(Debug)]
pub(crate) struct Plan {
    api: ApiServer,
    data_dir: PathBuf,
    /// `--servers`; by default as many as the folder has.
    count: Option<usize>,
    /// The flags that all servers get.
    flags: Vec<String>,
}

/// The plan of a `keelson up` with several servers; none for any other start.
pub(crate) fn plan(resolved: &Resolved) -> Result<Option<Plan>, ConfigError> {
    let Resolved { config, given, .. } = resolved;
    let Some((api, up)) = config.api_server.as_ref().and_then(|api| Some((api, api.up?))) else {
        return check_is_of_one_server(&config.member.data_dir).map(|()| None);
    };
    if !(1..=SERVERS_MAX).contains(&up.servers) {
        let problem = format!("--servers={} is out of range", up.servers);
        return Err(ConfigError::contradiction(problem, format!("give a number from 1 to {SERVERS_MAX}")));
    }
    let data_dir = config.member.data_dir.clone();
    if up.servers == 1 && !layout::exists(&data_dir) {
        return Ok(None);
    }
    if api.node.runtime == Runtime::Containerd {
        return Err(ConfigError::contradiction(
            "--runtime=containerd: the nodes of several servers on one machine are simulated",
            "drop one of --runtime and --servers, or form a cluster of machines with keelson server and keelson join",
        ));
    }
    let mut flags = shared_flags(given)?;
    flags.push(format!("--nodes={}", api.nodes));
    let count = usize::try_from(up.servers).ok().filter(|_| given.is_set("servers"));
    Ok(Some(Plan { api: api.clone(), data_dir, count, flags }))
}

/// Refuses the folder of several servers, in which a server would found a cluster of its own.
fn check_is_of_one_server(data_dir: &Path) -> Result<(), ConfigError> {
    if endpoints(data_dir).is_none() {
        return Ok(());
    }
    Err(ConfigError::contradiction(
        format!("--data-dir: {} holds the servers of keelson up --servers", data_dir.display()),
        "start them with keelson up, or choose another --data-dir",
    ))
}

fn shared_flags(given: &Given) -> Result<Vec<String>, ConfigError> {
    let names = given.names().filter(|name| given.source(name) != Source::Default && !OWN.contains(name));
    let flag = |name: &str| match OF_ONE_SERVER.iter().any(|start| name.starts_with(start)) {
        false => Ok(format!("--{name}={}", given.value(name).text())),
        true => Err(ConfigError::contradiction(
            format!("--{name} cannot be shared by the servers of --servers"),
            "drop it, or start the servers yourself with keelson server and keelson join",
        )),
    };
    names.map(flag).collect()
}

/// The URLs of the stores in a folder of several servers; none for any other folder.
pub(crate) fn endpoints(data_dir: &Path) -> Option<Vec<String>> {
    let servers = layout::read(data_dir).ok().filter(|servers| !servers.is_empty())?;
    Some(servers.iter().map(Server::endpoint).collect())
}

/// Runs the cluster until it is asked to stop.
pub(crate) fn run(plan: &Plan) -> Result<(), StartError> {
    let (_lock, servers) = layout::open(&plan.data_dir, plan.count, plan.api.port == 0)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|error| {
        StartError::new("start a runtime", "check the limit of open files").caused_by(error)
    })?;
    runtime.block_on(async {
        let mut children = Children::new(plan.flags.clone())?;
        let outcome = tokio::select! {
            biased;
            () = lifecycle::stop_requested() => Ok(()),
            outcome = serve(plan, &servers, &mut children) => outcome,
        };
        lifecycle::stopping();
        children.stop().await;
        outcome
    })
}

async fn serve(plan: &Plan, servers: &[Server], children: &mut Children) -> Result<(), StartError> {
    let (listener, address) = bind(&plan.api).await?;
    let url = format!("https://{address}");
    let founds = |server: &Server| server.name == servers[0].name && !servers.iter().any(Server::has_joined);
    let staying = servers.iter().filter(|server| !server.has_left());
    let (members, new): (Vec<&Server>, Vec<&Server>) =
        staying.partition(|server| server.has_joined() || founds(server));
    // Members start together, because each needs the others for a quorum.
    members.iter().try_for_each(|server| children.start(server))?;
    let mut first = wait_until_ready(children, &url).await?;
    for server in new {
        children.invite(server, &first).await?;
        children.start(server)?;
        first = wait_until_ready(children, &url).await?;
    }
    let status = wait_for_voters(plan, children, &first).await?;

    let addresses: Vec<String> = children.running().iter().map(|(server, _)| server.address()).collect();
    let balancer = Balancer::new(&addresses, &[], Arc::new(probe(&first, &url)), Arc::new(SystemClock));
    // The set ends the balancer before the servers stop, which it would report as failures.
    let mut balancing = JoinSet::new();
    balancing.spawn(balancer.serve(listener));
    let kubectl = write_kubeconfig(plan, &first, &url)?;
    for (server, pid) in children.running() {
        tracing::info!(server = server.name, pid, address = server.address(), "started a server");
    }
    if std::io::stdout().is_terminal() {
        // A terminal that is gone reads nothing, and the API is there all the same.
        drop(std::io::stdout().lock().write_all(welcome(plan, &url, &kubectl, children, &status).as_bytes()));
    }
    lifecycle::ready();
    while children.keep()? {
        clock::sleep(POLL_INTERVAL * 5).await;
    }
    Ok(())
}

async fn bind(api: &ApiServer) -> Result<(TcpListener, SocketAddr), StartError> {
    let last = if api.port_may_differ { api.port.saturating_add(PORTS_TRIED) } else { api.port };
    let mut port = api.port;
    loop {
        let bound = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
        match bound.and_then(|listener| Ok((listener.local_addr()?, listener))) {
            Ok((address, listener)) => return Ok((listener, address)),
            Err(_) if port < last => port += 1,
            Err(error) => {
                let remedy = "stop the other program, or choose another --secure-port";
                return Err(StartError::new("open the port of the Kubernetes API", remedy).caused_by(error));
            }
        }
    }
}

/// The administrator's credentials of a server, for the balancer at `url`. Files that are not there yet are empty.
fn connection(server: &Server, url: &str) -> Connection {
    let read = |name: &str| std::fs::read(server.folder.join("certificates").join(name)).unwrap_or_default();
    let certificate = Some((read("admin.crt"), read("admin.key")));
    Connection { server: url.to_owned(), ca: read("ca.crt"), certificate, ..Connection::default() }
}

fn probe(server: &Server, url: &str) -> Readyz {
    let (server, url) = (server.clone(), url.to_owned());
    Readyz::new(move || connection(&server, &url))
}

/// Fails if a server has failed, none is left, or the deadline has passed.
fn check(children: &mut Children, deadline: std::time::Instant, awaited: &str) -> Result<(), StartError> {
    if let Some(failure) = children.reap().into_iter().next() {
        return Err(failure);
    }
    let remedy = "see the logs in --data-dir";
    if children.running().is_empty() {
        return Err(StartError::new("all servers have left the cluster", "begin in another --data-dir"));
    }
    if clock::now() >= deadline {
        return Err(StartError::new(
            format!("wait for {awaited}: not within {} s", START_TIME.as_secs()),
            remedy,
        ));
    }
    Ok(())
}

/// Waits until all servers that run are ready; gives the first of them.
async fn wait_until_ready(children: &mut Children, url: &str) -> Result<Server, StartError> {
    let deadline = clock::now() + START_TIME;
    loop {
        check(children, deadline, "the servers to be ready")?;
        let mut running = children.running();
        let mut are_ready = true;
        for (server, _) in &running {
            let answer = clock::within(PROBE_TIMEOUT, probe(server, url).check(&server.address())).await;
            are_ready &= answer.is_some_and(|answer| answer.is_ok());
        }
        if are_ready {
            return Ok(running.remove(0).0);
        }
        clock::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until the servers have the voters that their number calls for.
async fn wait_for_voters(plan: &Plan, children: &mut Children, asked: &Server) -> Result<Report, StartError> {
    let deadline = clock::now() + START_TIME;
    loop {
        check(children, deadline, "the promotion of the learners")?;
        let count = children.running().len();
        let wanted =
            plan.api.quorum.as_ref().map_or(1, |settings| quorum::voter_count(count, settings.voters_max));
        match quorum::fetch(&Settings::default(), &asked.endpoint()).await {
            Ok(status) if status.quorum && status.voters().1 >= wanted => return Ok(status),
            _ => clock::sleep(POLL_INTERVAL).await,
        }
    }
}

/// Adds the balancer to the user's kubeconfig or, if that is disabled or fails, to `admin.conf`. Gives the matching kubectl.
fn write_kubeconfig(plan: &Plan, server: &Server, url: &str) -> Result<String, StartError> {
    let Connection { ca, certificate, .. } = connection(server, url);
    let (certificate, key) = certificate.unwrap_or_default();
    let ca_file = std::path::absolute(server.folder.join("certificates/ca.crt")).ok();
    let entry =
        Entry { name: apiserver::CONTEXT.to_owned(), server: url.to_owned(), ca, ca_file, certificate, key };
    let write = |environment| LoadingRules::new(environment).and_then(|rules| rules.add_context(&entry));
    if plan.api.up.is_some_and(|up| up.kubeconfig) {
        match write(apiserver::users_environment()) {
            Ok(added) => {
                tracing::info!(
                    context = added.name,
                    previous = added.previous,
                    "added the cluster to the kubeconfig"
                );
                return Ok("kubectl".to_owned());
            }
            Err(error) => tracing::warn!(%error, "cannot add the cluster to the kubeconfig"),
        }
    }
    let own = plan.api.certificates.join("admin.conf");
    write(Environment { kubeconfig: Some(own.clone().into()), ..Environment::default() }).map_err(
        |error| {
            StartError::new(format!("write {}", own.display()), "check the free space of --data-dir")
                .caused_by(error)
        },
    )?;
    Ok(format!("kubectl --kubeconfig={}", own.display()))
}

fn welcome(plan: &Plan, url: &str, kubectl: &str, children: &Children, status: &Report) -> String {
    let running = children.running();
    let mut text = format!("Kubernetes API: {url}, ready after {:.2} s\n", phases::elapsed().as_secs_f64());
    text += &format!("simulated nodes: {} (--nodes); their pods run no containers\n", plan.api.nodes);
    for (server, pid) in &running {
        text += &format!("{}: process {pid}, log {}\n", server.name, server.log().display());
    }
    let victim = running.first().map_or(0, |(_, pid)| *pid);
    text + &format!(
        "\n{status}\nTo begin with, in another terminal:\n\n  {kubectl} create deployment web --image=nginx --replicas=3\n  \
         kill -9 {victim}\n  keelson status --data-dir={}\n  {kubectl} get pods -o wide\n\nA server that ends is started again \
         after 10 s. Ctrl-C ends all; the next start in this folder keeps the servers and their data.\n",
        plan.data_dir.display()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Flavor, Request, resolve};

    fn planned(arguments: &[&str]) -> Result<Option<Plan>, String> {
        let arguments: Vec<String> = arguments.iter().map(|word| (*word).to_owned()).collect();
        let environment = [("ETCD_ELECTION_TIMEOUT".to_owned(), "2000".to_owned())];
        let Ok(Request::Run(resolved)) = resolve(&arguments, &environment, Flavor::Up { terminal: true })
        else {
            panic!("{arguments:?} is refused");
        };
        plan(&resolved).map_err(|error| error.to_string())
    }

    #[test]
    fn the_servers_get_the_settings_that_they_can_share() {
        assert!(planned(&[]).unwrap().is_none());
        let plan = planned(&["--servers=3", "--nodes=2", "--secure-port=7443", "--voter-replace-after=1m"]);
        assert_eq!(
            plan.unwrap().unwrap().flags,
            ["--election-timeout=2000", "--voter-replace-after=1m", "--nodes=2"]
        );
    }

    #[test]
    fn settings_of_one_server_are_refused_by_name() {
        for (flag, words) in [
            ("--servers=0", "out of range"),
            ("--servers=10", "out of range"),
            ("--name=a", "--name cannot be shared"),
            ("--listen-metrics-urls=http://127.0.0.1:2381", "--listen-metrics-urls cannot be shared"),
            ("--runtime=containerd", "are simulated"),
        ] {
            let error = planned(&["--servers=3", flag]).unwrap_err();
            assert!(error.contains(words), "{flag}: {error}");
        }
    }
}
