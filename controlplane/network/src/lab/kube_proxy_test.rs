//! The service proxy beside kube-proxy: the same objects and the same probes on two equal sites.
//!
//! `recorded/kube-proxy.jsonl` has the objects as a kube-apiserver stored them, and the answers behind a real kube-proxy in
//! nftables mode. `record/README.md` says how to record it.

use std::io::Read;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::process::{Child, Stdio};

use socket2::{Domain, Socket, Type};

use super::site::{Machine, Place, Site, pause, until};
use super::*;

const A: &str = "10.244.0.1";
const B: &str = "10.244.0.2";
const C: &str = "10.244.1.1";
const D: &str = "10.244.1.2";
/// The wait for an answer of kube-proxy's site, where none is known to come.
const RECORDING_PATIENCE: Duration = Duration::from_secs(3);

/// The node `n0` with the proxy and the pods `a`, `b` and `client`; `n1` without one and with `c`, `d` and `remote`.
struct Side {
    site: Site,
    machines: [Machine; 2],
    pods: BTreeMap<&'static str, Namespace>,
    /// `record/kube_proxy.py`, on kube-proxy's side.
    recorder: Option<Child>,
    /// The lines of the recording: on our side all, on kube-proxy's those so far.
    lines: Vec<Value>,
    /// The next line on our side.
    at: usize,
    differences: Vec<String>,
    markers: u8,
}

#[test]
#[ignore = "stage unit"]
fn every_feature_of_a_service_has_the_answers_of_kube_proxy() {
    let folder = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    let path = folder.join("recorded/kube-proxy.jsonl");
    if std::env::var_os("KEELSON_TEST_RECORD").is_some() {
        let Some(mut side) = Side::new(Switch::Off) else { return };
        let mut command = Command::new(folder.join("record/kube_proxy.py"));
        let recorder =
            side.machines[0].lab.node.enter(|| command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn());
        side.recorder = Some(recorder.unwrap());
        let version = side.call_recorder(&side.site.api.get("nodes", "n0"));
        side.lines.push(version);
        scenario(&mut side);
        assert!(side.recorder.take().unwrap().wait().unwrap().success());
        fs::create_dir_all(folder.join("recorded")).unwrap();
        fs::write(&path, side.lines.iter().map(|line| format!("{line}\n")).collect::<String>()).unwrap();
    }
    let Some(mut side) = Side::new(Switch::On) else { return };
    side.lines = fs::read_to_string(path).unwrap().lines().map(|line| line.parse().unwrap()).collect();
    scenario(&mut side);
    assert_eq!(side.at, side.lines.len(), "the scenario has changed: record it again");
    assert!(side.differences.is_empty(), "{}", side.differences.join("\n"));
}

/// The Service with a number N: 10.96.0.N, port 80, and where its type has them the node port 30000 + N and 198.18.0.N.
fn service(number: u8, spec: Value) -> Value {
    let kind = spec["type"].as_str().unwrap_or("ClusterIP").to_owned();
    let node_port = if kind == "ClusterIP" { 0 } else { 30_000 + u16::from(number) };
    let mut service = objects::service(&format!("s{number}"), &format!("10.96.0.{number}"), node_port, spec);
    service["spec"]["clusterIP"] = service["spec"]["clusterIPs"][0].clone();
    if kind == "LoadBalancer" {
        service["status"] =
            json!({ "loadBalancer": { "ingress": [{ "ip": format!("198.18.0.{number}") }] } });
    }
    lower_port_names(&mut service["spec"]);
    service
}

/// Its EndpointSlice, with the words of [`objects::slice`].
fn slice(number: u8, endpoints: &[&str]) -> Value {
    let mut slice = objects::slice(&format!("s{number}"), endpoints);
    for endpoint in slice["endpoints"].as_array_mut().unwrap() {
        let is_here = endpoint["addresses"][0].as_str().unwrap().starts_with("10.244.0.");
        endpoint["nodeName"] = if is_here { "n0" } else { "n1" }.into();
    }
    lower_port_names(&mut slice);
    slice
}

/// A real API server takes only these.
fn lower_port_names(holder: &mut Value) {
    for port in holder["ports"].as_array_mut().unwrap() {
        port["name"] = port["name"].as_str().unwrap().to_lowercase().into();
    }
}

fn with(mut object: Value, change: impl FnOnce(&mut Value)) -> Value {
    change(&mut object);
    object
}

fn scenario(side: &mut Side) {
    selection(side);
    cluster_ips(side);
    external_addresses(side);
    traffic_policies(side);
    choice_of_endpoints(side);
    connections(side);
    proxy_health(side);
    conntrack(side);
    order(side);
}

fn selection(side: &mut Side) {
    let label = |name: &'static str| move |object: &mut Value| object["metadata"]["labels"][name] = "".into();
    let plain = |number| service(number, Value::Null);
    side.apply([
        with(plain(10), label("service.kubernetes.io/service-proxy-name")),
        slice(10, &[A]),
        with(plain(11), label("service.kubernetes.io/headless")),
        slice(11, &[A]),
        plain(12),
        with(slice(12, &[A]), label("service.kubernetes.io/headless")),
        plain(16),
        with(slice(16, &[A]), label("service.kubernetes.io/service-proxy-name")),
        plain(13),
        with(slice(13, &[A]), |slice| slice["ports"][0]["name"] = "other".into()),
        plain(14),
        with(slice(14, &[A]), |slice| slice["endpoints"][0] = json!({ "addresses": [A, B] })),
        plain(15),
        slice(15, &[&format!("{A} terminating"), B]),
        with(slice(15, &[A, &format!("{C} unready")]), |slice| {
            slice["metadata"]["name"] = "s15-second".into()
        }),
    ]);
    side.probe(
        "which services",
        &["client"],
        &["10.96.0.10:80", "10.96.0.11:80", "10.96.0.12:80", "10.96.0.16:80"],
    );
    side.probe(
        "endpoints",
        &["client"],
        &["10.96.0.13:80", "10.96.0.13:80/udp", "10.96.0.14:80", "10.96.0.15:80"],
    );
}

fn cluster_ips(side: &mut Side) {
    let sctp = json!([{ "name": "sctp", "protocol": "SCTP", "port": 80 }]);
    side.apply([
        service(20, Value::Null),
        slice(20, &[A, B, C]),
        service(21, json!({ "type": "LoadBalancer", "externalIPs": ["198.18.1.21"] })),
        service(22, json!({ "ports": sctp })),
        with(slice(22, &[C]), |slice| {
            slice["ports"] = json!([{ "name": "sctp", "protocol": "SCTP", "port": 8080 }])
        }),
    ]);
    let all = ["client", "node", "outside"];
    side.probe("ClusterIP", &all, &["10.96.0.20:80", "10.96.0.20:80/udp"]);
    side.probe("hairpin", &["a"], &["10.96.0.20:80"]);
    side.probe("wrong port", &all, &["10.96.0.20:81", "10.96.0.20:81/udp", "10.96.9.9:80"]);
    side.probe(
        "no endpoints",
        &all,
        &["10.96.0.21:80", "10.96.0.21:80/udp", "192.0.2.10:30021", "198.18.0.21:80", "198.18.1.21:80"],
    );
    side.check("SCTP: client sends an INIT to 10.96.0.22:80", |side, _| {
        sctp_init(&side.pods["client"], &side.pods["c"])
    });
}

fn external_addresses(side: &mut Side) {
    let balancer = |number, ranges: Value| {
        service(number, json!({ "type": "LoadBalancer", "loadBalancerSourceRanges": ranges }))
    };
    side.apply([
        service(30, json!({ "type": "LoadBalancer", "externalIPs": ["198.18.1.30"] })),
        with(balancer(31, Value::Null), |service| {
            service["status"]["loadBalancer"]["ingress"][0]["ipMode"] = "Proxy".into()
        }),
        balancer(32, json!(["203.0.113.0/24"])),
        balancer(33, json!([" 192.0.2.0/29 "])),
        balancer(34, json!(["203.0.113.0/24", "0.0.0.0/0"])),
        balancer(35, json!(["192.0.2.10/32"])),
    ]);
    side.apply((30..=35).map(|number| slice(number, &[A, C])));
    let all = ["client", "remote", "node", "outside"];
    side.probe("NodePort", &all, &["192.0.2.10:30030", "192.0.2.10:30030/udp", "192.0.2.110:30030"]);
    side.probe("NodePort", &["node"], &["127.0.0.1:30030"]);
    let all = ["client", "node", "outside"];
    side.probe("externalIPs", &all, &["198.18.1.30:80"]);
    side.probe("LoadBalancer", &all, &["198.18.0.30:80", "198.18.0.31:80"]);
    side.probe(
        "loadBalancerSourceRanges",
        &all,
        &["198.18.0.32:80", "192.0.2.10:30032", "198.18.0.33:80", "198.18.0.34:80", "198.18.0.35:80"],
    );
    side.machines[0].ip("address add 198.18.0.35/32 dev wire");
    side.probe("loadBalancerSourceRanges, with the address on the node", &["node"], &["198.18.0.35:80"]);
}

fn traffic_policies(side: &mut Side) {
    let internal = |number| service(number, json!({ "type": "NodePort", "internalTrafficPolicy": "Local" }));
    let external = |number| {
        let port = 31_000 + u16::from(number);
        service(
            number,
            json!({ "type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": port }),
        )
    };
    side.apply([internal(40), slice(40, &[A, C]), internal(41), slice(41, &[C])]);
    side.apply([external(42), slice(42, &[A, B, C]), external(43), slice(43, &[C])]);
    side.apply([external(44), slice(44, &[&format!("{A} terminating"), C])]);
    let all = ["client", "node", "outside"];
    side.probe("internalTrafficPolicy Local", &all, &["10.96.0.40:80", "10.96.0.41:80", "192.0.2.10:30041"]);
    side.probe("externalTrafficPolicy Local", &all, &["10.96.0.42:80", "198.18.0.42:80", "198.18.0.43:80"]);
    let all = ["client", "remote", "node", "outside"];
    side.probe("externalTrafficPolicy Local", &all, &["192.0.2.10:30042", "192.0.2.10:30043"]);
    side.probe("terminating endpoints", &all, &["192.0.2.10:30044"]);
    for (port, path) in [(31_042, "/any"), (31_043, "/healthz"), (31_044, "/healthz")] {
        side.get("health check node port", port, path);
    }
}

fn proxy_health(side: &mut Side) {
    let node = with(side.site.api.get("nodes", "n0"), |node| {
        node["spec"]["taints"] = json!([{ "key": "ToBeDeletedByClusterAutoscaler", "effect": "NoSchedule" }]);
    });
    for path in ["/healthz", "/livez", "/other"] {
        side.get("proxy health", 10_256, path);
    }
    side.apply([node]);
    for path in ["/healthz", "/livez"] {
        side.get("proxy health, scaling down", 10_256, path);
    }
}

fn conntrack(side: &mut Side) {
    for name in ["timeout_established", "timeout_close_wait", "be_liberal"] {
        side.check(&format!("conntrack settings: nf_conntrack_tcp_{name}"), |side, _| {
            let read = || fs::read_to_string(format!("/proc/sys/net/netfilter/nf_conntrack_tcp_{name}"));
            side.machines[0].lab.node.enter(read).unwrap().trim().to_owned()
        });
    }
    side.apply([service(80, Value::Null), slice(80, &[A])]);
    side.check("INVALID packets: a connection after a segment outside its window", |side, _| {
        let stream = side.pods["client"].enter(|| TcpStream::connect("10.96.0.80:80")).unwrap();
        let before = ask_on(&stream);
        send_stray_segment(&side.pods["a"], stream.local_addr().unwrap());
        [before, ask_on(&stream), ask_on(&stream)].join(", ")
    });
}

/// The proxy starts again, and gets the Services and no EndpointSlices.
fn order(side: &mut Side) {
    if side.recorder.is_some() {
        side.call_recorder(&"restart without EndpointSlices".into());
    } else {
        side.site.api.hide_slices();
        side.site.launch(&mut side.machines[0]);
        pause(SILENCE * 3);
    }
    side.probe("order", &["client", "outside"], &["10.96.0.80:80", "192.0.2.10:30030"]);
}

fn choice_of_endpoints(side: &mut Side) {
    let cases = [
        ("terminating endpoints", format!("{A} terminating,{C}")),
        ("terminating endpoints", format!("{A} terminating,{B} unready terminating,{C} unready")),
        ("terminating endpoints", format!("{A} unready terminating")),
        ("hints", format!("{A} zone=z0 node=n1,{B} zone=z0 node=n0,{C} zone=z1 node=n0")),
        ("hints", format!("{A} zone=z1 node=n1,{C} zone=z0 node=n1")),
        ("hints", format!("{A} zone=z0 node=n0,{B} zone=z0,{C} zone=z1")),
        ("hints", format!("{A} zone=z0,{C}")),
        ("hints", format!("{A} zone=z1,{C} zone=z1")),
        ("hints", format!("{A} zone=z0,{B} unready,{C} zone=z1")),
        ("trafficDistribution", format!("{A} zone=z0 node=n0,{C} zone=z1 node=n1,{D} zone=z1 node=n1")),
    ];
    side.apply((50..).zip(&cases).flat_map(|(number, (row, endpoints))| {
        let spec = if *row == "trafficDistribution" {
            json!({ "trafficDistribution": "PreferSameNode" })
        } else {
            Value::Null
        };
        [service(number, spec), slice(number, &endpoints.split(',').collect::<Vec<_>>())]
    }));
    for (number, (row, _)) in (50..).zip(&cases) {
        side.probe(row, &["client"], &[&format!("10.96.0.{number}:80")]);
    }
}

fn connections(side: &mut Side) {
    let sticky = |number, seconds: u32| {
        let config = json!({ "clientIP": { "timeoutSeconds": seconds } });
        service(
            number,
            json!({ "type": "NodePort", "sessionAffinity": "ClientIP", "sessionAffinityConfig": config }),
        )
    };
    side.apply([sticky(70, 3600), slice(70, &[A]), sticky(71, 1), slice(71, &[A, B, C, D])]);
    side.apply([service(72, json!({ "type": "NodePort" })), slice(72, &[A])]);
    side.probe("sessionAffinity, one endpoint", &["client"], &["10.96.0.70:80"]);
    side.apply([slice(70, &[A, B, C])]);
    side.probe("sessionAffinity, two more", &["client"], &["10.96.0.70:80", "192.0.2.10:30070"]);
    side.apply([slice(70, &[C])]);
    side.probe("sessionAffinity, the first is gone", &["client"], &["10.96.0.70:80"]);
    side.check("sessionAffinity: another endpoint follows after the timeout", |side, _| {
        let answer = || side.pods["client"].ask("10.96.0.71:80");
        let first = answer();
        (0..20).any(|_| (pause(Duration::from_millis(1100)), answer() != first).1).to_string()
    });

    let client = &side.pods["client"];
    let flows = [client.udp("10.96.0.72:80"), side.site.router.udp("192.0.2.10:30072")];
    let established = client.enter(|| TcpStream::connect("10.96.0.72:80")).unwrap();
    let terminating = format!("{A} terminating");
    let states: [(&str, &[&str]); 5] = [
        ("ready", &[A]),
        ("terminating", &[&terminating, B]),
        ("replaced", &[B]),
        ("all gone", &[]),
        ("back", &[C]),
    ];
    for (state, endpoints) in states {
        side.apply([slice(72, endpoints)]);
        side.check(&format!("UDP: flows with a fixed port, endpoint {state}"), |_, _| {
            flows.each_ref().map(ask_udp).join(", ")
        });
        side.check(&format!("TCP: an established connection, endpoint {state}"), |_, _| ask_on(&established));
    }
}

impl Side {
    fn new(proxy: Switch) -> Option<Side> {
        let site = Site::new()?;
        let mut machines = [0, 1].map(|number| site.machine(number, Place::Near));
        for (machine, switch) in machines.iter_mut().zip([proxy, Switch::Off]) {
            machine.lab.options.service_proxy = switch;
            site.start(machine);
        }
        machines.iter().for_each(|machine| machine.await_peers(1));
        machines[0].ip("address add 192.0.2.110/24 dev wire");
        // kube-proxy refuses by ICMP, whose rate is limited.
        machines[0].lab.node.enter(|| fs::write("/proc/sys/net/ipv4/icmp_ratemask", "0")).unwrap();
        // An address that no proxy serves would go back and forth.
        site.router.enter(|| ip("route add 10.96.0.0/12 via 192.0.2.10\nroute add 198.18.0.0/15 via 192.0.2.10\nrule add iif near blackhole priority 100"));
        let places = [(0, "a"), (0, "b"), (0, "client"), (1, "c"), (1, "d"), (1, "remote")];
        let pods = places.map(|(number, name)| (name, machines[number].pod(name))).into();
        Some(Side {
            site,
            machines,
            pods,
            recorder: None,
            lines: Vec::new(),
            at: 1,
            differences: Vec::new(),
            markers: 0,
        })
    }

    /// Writes objects, and waits until the proxy has acted on them.
    fn apply(&mut self, objects: impl IntoIterator<Item = Value>) {
        for object in objects {
            if self.recorder.is_some() {
                let stored = self.call_recorder(&object);
                self.lines.push(json!({ "object": stored }));
            } else {
                let stored = self.next_line()["object"].take();
                assert_eq!(
                    stored["metadata"]["name"], object["metadata"]["name"],
                    "the scenario has changed: record it again"
                );
                self.site.api.apply(stored);
            }
        }
        // The second marker's sync begins after the first has ended, with its conntrack entries and health checks.
        for _ in 0..2 {
            self.markers += 1;
            let number = 100 + self.markers;
            for object in [service(number, Value::Null), slice(number, &[A])] {
                if self.recorder.is_some() {
                    drop(self.call_recorder(&object))
                } else {
                    self.site.api.apply(object)
                }
            }
            let address = format!("10.96.0.{number}:80");
            until(&address, || self.pods["client"].enter(|| ask(&address, SILENCE / 5)).starts_with("a "));
        }
    }

    /// Compares the different answers to many connections, from each client to each address.
    fn probe(&mut self, row: &str, clients: &[&str], addresses: &[&str]) {
        for (client, address) in
            clients.iter().flat_map(|client| addresses.iter().map(move |address| (*client, *address)))
        {
            self.check(&format!("{row}: {client} asks {address}"), |side, patience| {
                let namespace = match client {
                    "node" => &side.machines[0].lab.node,
                    "outside" => &side.site.router,
                    pod => &side.pods[pod],
                };
                let once = || match address.strip_suffix("/udp") {
                    None => ask(address, patience),
                    Some(address) => {
                        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
                        socket.connect(address).and(socket.set_read_timeout(Some(patience))).unwrap();
                        ask_udp(&socket)
                    }
                };
                let answers: BTreeSet<String> = namespace.enter(|| {
                    let first = once();
                    // An error is one word, and is not waited for again.
                    let further = if first.contains(' ') { 60 } else { 0 };
                    (0..further).map(|_| once()).chain([first]).collect()
                });
                Vec::from_iter(answers).join(", ")
            });
        }
    }

    /// Compares the node's response to an HTTP request from outside.
    fn get(&mut self, row: &str, port: u16, path: &str) {
        self.check(&format!("{row}: outside asks {NODE_IP}:{port}{path}"), |side, _| {
            side.site.router.enter(|| http(port, path)).unwrap_or_else(|error| format!("{:?}", error.kind()))
        });
    }

    /// Records an answer, or compares it. `answer` is given the time to wait.
    fn check(&mut self, probe: &str, answer: impl FnOnce(&Side, Duration) -> String) {
        if self.recorder.is_some() {
            let line = json!({ "probe": probe, "answer": answer(self, RECORDING_PATIENCE) });
            return self.lines.push(line);
        }
        let line = self.next_line();
        assert_eq!(line["probe"], probe, "the scenario has changed: record it again");
        let theirs = line["answer"].as_str().unwrap();
        let ours = answer(self, if matches!(theirs, "TimedOut" | "WouldBlock") { SILENCE } else { PATIENCE });
        if ours != theirs {
            self.differences.push(format!("{probe}\n  kube-proxy: {theirs}\n  ours:       {ours}"));
        }
    }

    fn next_line(&mut self) -> Value {
        self.at += 1;
        self.lines.get(self.at - 1).cloned().unwrap_or_default()
    }

    fn call_recorder(&self, object: &Value) -> Value {
        let recorder = self.recorder.as_ref().unwrap();
        writeln!(recorder.stdin.as_ref().unwrap(), "{object}").unwrap();
        let output = File::from(recorder.stdout.as_ref().unwrap().as_fd().try_clone_to_owned().unwrap());
        BufReader::new(output).lines().next().expect("the recorder has ended").unwrap().parse().unwrap()
    }
}

/// The status, and with a body in JSON also the headers that matter and its fields without times.
fn http(port: u16, path: &str) -> io::Result<String> {
    let (mut stream, mut response) = (TcpStream::connect((NODE_IP, port))?, String::new());
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n").as_bytes())?;
    stream.read_to_string(&mut response)?;
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    let status = head.lines().next().unwrap();
    let Ok(body) = body.parse::<Value>() else { return Ok(status.to_owned()) };
    let headers: BTreeSet<&str> =
        head.lines().filter(|line| line.starts_with("X-") || line.starts_with("Content-Type")).collect();
    let names = [
        "/service/namespace",
        "/service/name",
        "/localEndpoints",
        "/serviceProxyHealthy",
        "/healthy",
        "/nodeEligible",
    ];
    let fields: Vec<String> =
        names.iter().filter_map(|name| Some(format!("{name}={}", body.pointer(name)?))).collect();
    Ok(format!("{status}; {}; {}", Vec::from_iter(headers).join(", "), fields.join(" ")))
}

/// Sends a segment from port 8080 of the pod `a`, with sequence numbers that its connection is unlikely to be near.
fn send_stray_segment(a: &Namespace, client: SocketAddr) {
    let SocketAddr::V4(to) = client else { panic!("{client} is not IPv4") };
    let mut words = [8080, to.port(), 0, 1, 0, 1, 0x5018, 1000, 0, 0, 0x2121];
    let addresses = [A.parse::<Ipv4Addr>().unwrap(), *to.ip()].map(u32::from);
    let pseudo_header =
        addresses.iter().map(|address| (address >> 16) + (address & 0xffff)).sum::<u32>() + 6 + 22;
    let sum = pseudo_header + words.iter().copied().map(u32::from).sum::<u32>();
    words[8] = !((sum % 0xffff) as u16);
    let socket = a.enter(|| Socket::new(Domain::IPV4, Type::from(libc::SOCK_RAW), Some(6.into()))).unwrap();
    socket
        .send_to(words.map(u16::to_be_bytes).as_flattened(), &SocketAddrV4::new(*to.ip(), 0).into())
        .unwrap();
}

/// The source and the port with which an INIT chunk arrives. Raw sockets need no SCTP in the kernel.
fn sctp_init(client: &Namespace, server: &Namespace) -> String {
    let [from, to] = [client, server].map(|end| {
        end.enter(|| Socket::new(Domain::IPV4, Type::from(libc::SOCK_RAW), Some(132.into()))).unwrap()
    });
    let mut packet = [
        0x30, 0x39, 0, 80, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 20, 0, 0, 0, 1, 0, 1, 0, 0, 0, 1, 0, 1, 0, 0, 0,
        1,
    ];
    let crc32c = |crc: u32, byte: &u8| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| (crc >> 1) ^ (0x82f6_3b78 * (crc & 1)))
    };
    let checksum = !packet.iter().fold(u32::MAX, crc32c);
    packet[8..12].copy_from_slice(&checksum.to_le_bytes());
    from.send_to(&packet, &SocketAddrV4::new(Ipv4Addr::new(10, 96, 0, 22), 0).into()).unwrap();
    let mut bytes = [0; 64];
    to.set_read_timeout(Some(PATIENCE)).unwrap();
    (&to).read(&mut bytes).map_or_else(
        |error| format!("{:?}", error.kind()),
        |_| {
            format!(
                "c {} port {}",
                Ipv4Addr::new(bytes[12], bytes[13], bytes[14], bytes[15]),
                u16::from_be_bytes([bytes[22], bytes[23]])
            )
        },
    )
}
