//! Several nodes with running agents around a router, for tests of the traffic between them.
//!
//! # Invariants
//! - The router knows no pod range and every reverse path filter is strict, so a packet on a wrong path is lost.

use keelson_client::Informers;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use super::api::Server;
use super::clock::StoppedClock;
use super::*;
use crate::{Cluster, Network};

/// The place of a machine. The machine with the number N has the host part 10 + N, and the pod range N.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Place {
    /// On the bridge of 192.0.2.0/24 and 2001:db8::/64.
    Near,
    /// On the bridge of 198.51.100.0/24 and 2001:db8:1::/64.
    Far,
    /// In 203.0.113.0/24, which only looks like one link: the router answers ARP, as in a cloud.
    Cloud,
}

pub(super) struct Site {
    pub(super) router: Namespace,
    pub(super) api: Arc<Server>,
    /// The IP versions of new machines.
    pub(super) families: &'static [Family],
}

pub(super) struct Machine {
    /// Before the lab, whose folder it uses.
    agent: Option<(Runtime, Cluster)>,
    pub(super) lab: Lab,
}

/// Lets real time pass, for what the kernel does by its own clock.
pub(super) fn pause(time: Duration) {
    let (_sender, never) = std::sync::mpsc::channel::<()>();
    _ = never.recv_timeout(time);
}

/// Waits for a state.
#[track_caller]
pub(super) fn until(what: &str, mut holds: impl FnMut() -> bool) {
    assert!((0..1000).any(|_| holds() || (pause(PATIENCE / 500), false).1), "{what}");
}

fn set_sysctls(settings: &[(&str, &str)]) {
    settings.iter().for_each(|(name, value)| fs::write(format!("/proc/sys/net/{name}"), value).unwrap());
}

impl Site {
    /// None if the test is skipped.
    pub(super) fn new() -> Option<Site> {
        if !is_possible() {
            return None;
        }
        let router = Namespace::new();
        router.enter(|| {
            set_sysctls(&[
                ("ipv4/ip_forward", "1"),
                ("ipv4/conf/all/rp_filter", "1"),
                ("ipv6/conf/all/forwarding", "1"),
                ("ipv6/conf/default/accept_dad", "0"),
            ]);
            // Where the kernel has it, bridged frames would pass the router's hooks.
            for name in ["iptables", "ip6tables"] {
                drop(fs::write(format!("/proc/sys/net/bridge/bridge-nf-call-{name}"), "0"));
            }
            ip("link set lo up");
            for (name, v4, v6) in
                [("near", "192.0.2.1", "2001:db8::1"), ("far", "198.51.100.1", "2001:db8:1::1")]
            {
                ip(&format!(
                    "link add {name} type bridge mcast_snooping 0\nlink set {name} up\n\
                     address add {v4}/24 dev {name}\naddress add {v6}/64 dev {name} nodad"
                ));
            }
        });
        Some(Site { router, api: Arc::default(), families: &[Family::V4] })
    }

    /// A machine with a Node, named by its number, and no agent yet. Its link has the MTU 1400.
    pub(super) fn machine(&self, number: u8, place: Place) -> Machine {
        let (name, node) = (format!("n{number}"), Namespace::new());
        let (bridge, v4, v6) = match place {
            Place::Near => ("near", "192.0.2.", "2001:db8::"),
            Place::Far => ("far", "198.51.100.", "2001:db8:1::"),
            Place::Cloud => ("", "203.0.113.", ""),
        };
        let (mut addresses, mut ranges, mut script) =
            (Vec::new(), Vec::new(), "link set lo up\nlink set wire up\n".to_owned());
        for family in self.families {
            let (network, suffix) = family.choose((v4, "24"), (v6, "64 nodad"));
            let address = format!("{network}{}", 10 + number);
            script += &format!("address add dev wire {address}/{suffix}\nroute add default via {network}1\n");
            addresses.push(address);
            ranges.push(family.choose(format!("10.244.{number}.0/24"), format!("fd00:244:{number}::/64")));
        }
        node.enter(|| {
            set_sysctls(&[("ipv4/conf/all/rp_filter", "1"), ("ipv6/conf/default/accept_dad", "0")])
        });
        self.router.enter(|| {
            ip(&format!(
                "link add {name} mtu 1400 type veth peer wire mtu 1400 netns {}\nlink set {name} up",
                node.path()
            ));
            if place == Place::Cloud {
                ip(&format!("address add {v4}1/32 dev {name}\nroute add {} dev {name}", addresses[0]));
                set_sysctls(&[
                    (&*format!("ipv4/conf/{name}/proxy_arp"), "1"),
                    (&*format!("ipv4/neigh/{name}/proxy_delay"), "0"),
                ]);
            } else {
                ip(&format!("link set {name} master {bridge}"));
            }
        });
        node.enter(|| ip(&(script + "link show wire")));
        self.router.enter(|| ip(&format!("link show {name}\nlink show near\nlink show far")));

        let mut object = objects::node(&[], &addresses.iter().map(String::as_str).collect::<Vec<_>>());
        object["metadata"] =
            json!({ "name": name, "labels": { "topology.kubernetes.io/zone": format!("z{number}") } });
        object["spec"]["podCIDRs"] = ranges.into();
        object["status"]["conditions"] = json!([{ "type": "Ready", "status": "True" }]);
        self.api.apply(object);
        Machine { agent: None, lab: Lab::of(&name, node, Namespace(self.router.0.try_clone().unwrap())) }
    }

    /// Machines with the numbers from 0 and running agents, which have routes to each other.
    pub(super) fn started<const N: usize>(&self, places: [Place; N]) -> [Machine; N] {
        let mut machines: [Machine; N] =
            std::array::from_fn(|number| self.machine(number as u8, places[number]));
        machines.iter_mut().for_each(|machine| self.start(machine));
        machines.iter().for_each(|machine| machine.await_peers(N - 1));
        machines
    }

    /// Starts the agent, or starts it again, and waits for its first sync.
    pub(super) fn start(&self, machine: &mut Machine) {
        let readiness = self.launch(machine);
        until("the agent's first sync", || readiness.borrow().is_ok());
    }

    /// The same without the wait.
    pub(super) fn launch(&self, machine: &mut Machine) -> watch::Receiver<Result<(), String>> {
        machine.agent = None;
        let (client, options) =
            (self.api.client(&machine.lab.options.node_name), machine.lab.options.clone());
        let clock = Arc::new(StoppedClock::default());
        let network = Network::new(&client, &Informers::new(client.clone(), clock.clone()), clock, options);
        // Its threads inherit the namespace.
        let runtime = machine.lab.node.enter(|| {
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
        });
        let (readiness, cluster) = (network.readiness(), network.cluster());
        runtime.spawn(network.run());
        machine.agent = Some((runtime, cluster));
        readiness
    }
}

impl Machine {
    pub(super) fn agent(&self) -> &(Runtime, Cluster) {
        self.agent.as_ref().expect("it is started")
    }

    pub(super) fn stop(&mut self) {
        self.agent = None;
    }

    /// Waits until all is written for this number of running peers, whose addresses are confirmed last.
    pub(super) fn await_peers(&self, count: usize) {
        self.await_routes(count);
        until("the confirmation of all addresses", || {
            self.agent().1.echo.topology.borrow().unconfirmed.is_empty()
        });
    }

    /// Waits until the routes to this number of peers are written, and new pods get their MTU.
    pub(super) fn await_routes(&self, count: usize) {
        until("routes to the peers", || self.agent().1.echo.topology.borrow().contacts.len() == count);
    }

    pub(super) fn pod(&self, name: &str) -> Namespace {
        self.lab.node.enter(|| self.lab.pod(name))
    }

    pub(super) fn ip(&self, lines: &str) -> String {
        self.lab.node.enter(|| ip(lines))
    }
}
