//! A node, its pods and an outside machine as network namespaces, for tests with real packets.
//!
//! # Invariants
//! - The test's thread is the node, except in a [`site`] of several. All namespaces are new, and no link leaves them.
//! - `ip` builds and lists what is not the product's work, so that a fault in our netlink code cannot hide itself.

mod api;
mod clock;
mod kube_proxy_test;
mod machine_test;
mod network_test;
mod nodes_test;
pub(crate) mod objects;
mod pods_test;
mod services_test;
mod site;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::{AsFd, AsRawFd};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use std::{panic, thread};

use keelson_client::Event;
use keelson_client::views::Object;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::dataplane::Dataplane;
use crate::ip::Family;
use crate::nftables::digest;
use crate::{Options, Paths, Switch, cni};

const NODE_IP: &str = "192.0.2.10";
const OUTSIDE_IP: &str = "192.0.2.1";
/// The wait for an answer that must come.
const PATIENCE: Duration = Duration::from_secs(30);
/// The wait for an answer that must not come.
const SILENCE: Duration = Duration::from_millis(150);

thread_local! {
    static STEPS_LEFT: Cell<Option<usize>> = const { Cell::new(None) };
}

/// A place at which [`killed_after`] can end a call.
pub(crate) fn crash_point() {
    let left = STEPS_LEFT.get();
    STEPS_LEFT.set(left.and_then(|left| left.checked_sub(1)));
    if left == Some(0) {
        panic::resume_unwind(Box::new(Killed));
    }
}

struct Killed;

/// Ends `work` at its next step after `steps`, as a signal does: files are closed and nothing else runs. False if it ended before.
fn killed_after(steps: usize, work: impl FnOnce()) -> bool {
    STEPS_LEFT.set(Some(steps));
    let result = panic::catch_unwind(panic::AssertUnwindSafe(work));
    STEPS_LEFT.set(None);
    result
        .map_err(|panic| panic.downcast::<Killed>().unwrap_or_else(|other| panic::resume_unwind(other)))
        .is_err()
}

fn unshare() -> io::Result<()> {
    // SAFETY: an integer, no memory; this thread gets another network namespace.
    if unsafe { libc::unshare(libc::CLONE_NEWNET) } == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Moves the calling thread into a namespace of its own; false if the test must be skipped.
fn is_possible() -> bool {
    unshare().inspect_err(|_| keelson_testkit::skip("root")).is_ok()
}

/// Runs lines of `ip` in the calling thread's namespace.
fn ip(lines: &str) -> String {
    let mut script = tempfile::NamedTempFile::new().unwrap();
    script.write_all(lines.as_bytes()).unwrap();
    let output =
        Command::new("ip").args(["-oneline", "-batch"]).arg(script.path()).output().expect("ip of iproute2");
    assert!(output.status.success(), "{lines}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// A network namespace, which lives as long as this value and its sockets.
struct Namespace(File);

impl Namespace {
    fn new() -> Namespace {
        let made = thread::spawn(|| unshare().and_then(|()| File::open("/proc/thread-self/ns/net")));
        Namespace(made.join().unwrap().unwrap())
    }

    fn current() -> Namespace {
        Namespace(File::open("/proc/thread-self/ns/net").unwrap())
    }

    fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd())
    }

    fn enter<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let inside = || {
            move_into_link_name_space(self.0.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
            work()
        };
        thread::scope(|scope| scope.spawn(inside).join().unwrap_or_else(|panic| panic::resume_unwind(panic)))
    }

    /// Answers each line by TCP, and each datagram, with `name` and the client's address.
    fn serve(&self, address: &str, name: &str) {
        let (tcp, udp) =
            self.enter(|| (TcpListener::bind(address).unwrap(), UdpSocket::bind(address).unwrap()));
        serve(tcp, udp, name);
    }

    /// The answer by TCP, or the kind of the error.
    fn ask(&self, address: &str) -> String {
        self.enter(|| ask(address, PATIENCE))
    }

    /// The different answers to many connections.
    fn answers(&self, address: &str) -> BTreeSet<String> {
        let answer = |_| Some(ask(address, PATIENCE)).filter(|answer| answer != "TimedOut").expect(address);
        self.enter(|| (0..50).map(answer).collect())
    }

    fn is_dropped(&self, address: &str) -> bool {
        self.enter(|| ask(address, SILENCE)) == "TimedOut"
    }

    /// A UDP client with a fixed source port.
    fn udp(&self, address: &str) -> UdpSocket {
        let socket = self
            .enter(|| UdpSocket::bind(if address.starts_with('[') { "[::]:0" } else { "0.0.0.0:0" }))
            .unwrap();
        socket.connect(address).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        socket
    }
}

fn serve(tcp: TcpListener, udp: UdpSocket, name: &str) {
    let name: Arc<str> = name.into();
    let answer = move |client: SocketAddr| format!("{name} {}\n", client.ip().to_canonical());
    let for_udp = answer.clone();
    thread::spawn(move || {
        loop {
            if let Ok((_, client)) = udp.recv_from(&mut [0; 64]) {
                drop(udp.send_to(for_udp(client).as_bytes(), client));
            }
        }
    });
    thread::spawn(move || {
        while let Ok((stream, client)) = tcp.accept() {
            let answer = answer(client);
            thread::spawn(move || {
                let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
                lines.try_for_each(|_| (&stream).write_all(answer.as_bytes()))
            });
        }
    });
}

fn ask(address: &str, patience: Duration) -> String {
    let stream = TcpStream::connect_timeout(&address.parse().unwrap(), patience);
    stream.map_or_else(|error| format!("{:?}", error.kind()), |stream| ask_on(&stream))
}

fn ask_on(mut stream: &TcpStream) -> String {
    let mut answer = String::new();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let result = stream.write_all(b"\n").and_then(|()| BufReader::new(stream).read_line(&mut answer));
    result.map_or_else(|error| format!("{:?}", error.kind()), |_| answer.trim().to_owned())
}

fn ask_udp(socket: &UdpSocket) -> String {
    socket.send(b"?").map_or_else(|error| format!("{:?}", error.kind()), |_| receive(socket))
}

fn receive(socket: &UdpSocket) -> String {
    let mut buffer = [0; 64];
    let text = |length: usize, buffer: &[u8]| String::from_utf8_lossy(&buffer[..length]).trim().to_owned();
    socket
        .recv(&mut buffer)
        .map_or_else(|error| format!("{:?}", error.kind()), |length| text(length, &buffer))
}

fn set<const N: usize>(answers: [&str; N]) -> BTreeSet<String> {
    answers.map(str::to_owned).into()
}

/// A node without a default route, whose only neighbour is `outside`.
struct Lab {
    node: Namespace,
    outside: Namespace,
    options: Options,
    /// None while the agent is down.
    dataplane: Option<Dataplane>,
    /// The API's objects, by kind and name.
    objects: BTreeMap<String, Object>,
    _folder: TempDir,
}

impl Lab {
    /// With a running agent. None if the test is skipped.
    fn started() -> Option<Lab> {
        let mut lab = Lab::new()?;
        lab.start();
        Some(lab)
    }

    fn new() -> Option<Lab> {
        if !is_possible() {
            return None;
        }
        // A new namespace inherits these from the machine.
        fs::write("/proc/sys/net/ipv4/ip_forward", "0").unwrap();
        fs::write("/proc/sys/net/ipv4/conf/all/rp_filter", "2").unwrap();
        let outside = Namespace::new();
        let configure = |v4, v6| {
            format!(
                "link set lo up\nlink set wire addrgenmode none\nlink set wire up\n\
                 address add {v4}/24 dev wire\naddress add {v6}/64 dev wire nodad\n"
            )
        };
        ip(&format!("link add wire mtu 1400 type veth peer wire mtu 1400 netns {}", outside.path()));
        ip(&configure(NODE_IP, "2001:db8::10"));
        let routes =
            format!("route add default via {NODE_IP}\nroute add default via 2001:db8::10\nlink show wire");
        outside.enter(|| ip(&(configure(OUTSIDE_IP, "2001:db8::1") + &routes)));
        ip("link show wire");

        let mut lab = Lab::of("here", Namespace::current(), outside);
        lab.apply([objects::node(&["10.244.0.0/24"], &[NODE_IP])]);
        Some(lab)
    }

    /// Without objects, in namespaces that are wired already.
    fn of(name: &str, node: Namespace, outside: Namespace) -> Lab {
        let folder = TempDir::new().unwrap();
        let [state_dir, cni_conf_dir, cni_bin_dir] =
            ["state", "net.d", "bin"].map(|name| folder.path().join(name));
        let options = Options {
            node_name: name.to_owned(),
            paths: Paths { state_dir, cni_conf_dir, cni_bin_dir },
            program: folder.path().join("keelson"),
            pod_network: Switch::Auto,
            service_proxy: Switch::Auto,
            host_routes: Switch::Auto,
            cluster_cidrs: Vec::new(),
            node_port_addresses: Vec::new(),
            dns: None,
            dns_endpoint: None,
            dial_port: None,
        };
        Lab { node, outside, options, dataplane: None, objects: BTreeMap::new(), _folder: folder }
    }

    /// Starts the agent, or starts it again; gives the reason why it is not ready.
    fn start(&mut self) -> Option<String> {
        let mut dataplane = Dataplane::open(self.options.clone()).unwrap();
        dataplane.set_service_ranges(vec!["10.96.0.0/12".parse().unwrap(), "fd00:96::/108".parse().unwrap()]);
        self.objects
            .values()
            .for_each(|new| dataplane.observe(&Event::Applied { old: None, new: new.clone() }));
        self.dataplane.insert(dataplane).sync().unwrap()
    }

    fn agent(&mut self) -> &mut Dataplane {
        self.dataplane.as_mut().expect("it is started")
    }

    /// Creates or updates objects, and syncs.
    fn apply(&mut self, objects: impl IntoIterator<Item = Value>) {
        for object in objects {
            let new = objects::decode(&object);
            let old = self
                .objects
                .insert(format!("{} {}", object["kind"], object["metadata"]["name"]), new.clone());
            if let Some(dataplane) = &mut self.dataplane {
                dataplane.observe(&Event::Applied { old, new });
            }
        }
        self.dataplane.iter_mut().for_each(|dataplane| drop(dataplane.sync().unwrap()));
    }

    fn delete(&mut self, kind: &str, name: &str) {
        let old = self.objects.remove(&format!("{kind:?} {name:?}")).unwrap();
        self.agent().observe(&Event::Deleted(old));
        self.agent().sync().unwrap();
    }

    fn conflist(&self) -> PathBuf {
        self.options.paths.cni_conf_dir.join("05-keelson.conflist")
    }

    /// Calls the plug-in as a runtime does, with `extra` fields in the configuration.
    fn cni(&self, command: &str, name: &str, namespace: &str, extra: Value) -> Result<Value, Value> {
        let list: Value = serde_json::from_slice(&fs::read(self.conflist()).unwrap()).unwrap();
        let mut configuration = json!({ "cniVersion": list["cniVersion"], "name": list["name"] });
        objects::merge(&mut configuration, &list["plugins"][0]);
        objects::merge(&mut configuration, &extra);
        let variable = |variable: &str| match variable {
            "CNI_COMMAND" => command.to_owned(),
            "CNI_CONTAINERID" => sandbox_id(name),
            "CNI_NETNS" => namespace.to_owned(),
            "CNI_IFNAME" => "eth0".to_owned(),
            _ => String::new(),
        };
        cni::serve(&variable, configuration.to_string().as_bytes())
    }

    /// A pod that answers on port 8080. The first has the address 10.244.0.1, and so on.
    fn pod(&self, name: &str) -> Namespace {
        self.pod_with_ports(name, Value::Null)
    }

    fn pod_with_ports(&self, name: &str, ports: Value) -> Namespace {
        let pod = Namespace::new();
        self.cni("ADD", name, &pod.path(), json!({ "type": "loopback", "cniVersion": "0.3.1" })).unwrap();
        self.cni("ADD", name, &pod.path(), json!({ "runtimeConfig": { "portMappings": ports } })).unwrap();
        pod.serve("[::]:8080", name);
        pod
    }
}

fn sandbox_id(name: &str) -> String {
    digest([name.as_bytes()]).repeat(3)[..64].to_owned()
}
