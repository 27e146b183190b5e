//! The faults of five machines, one at a time.
//!
//! # Invariants
//! - A fault lasts until its effect has shown, such as another leader or an alarm, and some random time longer.
//! - While a majority is unharmed, it must acknowledge writes. A full disk is the exception: its alarm stops all writes.
//! - After each fault every server acknowledges writes again, with no help but the end of the fault and a service's restart.

use std::time::Duration;

use keelson_proto::etcdserverpb as pb;
use keelson_tests::client::Client;
use keelson_tests::clock::pause_thread;
use keelson_tests::random::Random;

use super::users::Users;
use crate::harness::{Machines, block_on, text, until};

const CONTROLLERS_LEASE: &str =
    "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/keelson-controllers";
/// Absent while a machine's service does not run.
const SERVICE_PID: &str = "/run/service.pid";
/// The longest time for which a fault goes on after its effect has shown.
const LINGER_MILLIS_MAX: usize = 2000;
/// Writes a second of a slow disk. A sync then takes some hundred milliseconds, longer than a heartbeat.
const SLOW_WRITES: u32 = 5;

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// SIGKILL for the leader of the store.
    KillLeader,
    /// SIGKILL for all servers at once.
    KillServers,
    /// SIGKILL for the agent of a node.
    KillAgent,
    /// SIGTERM for a server.
    Terminate,
    /// SIGSTOP for the leader of the store, until another leads.
    StopLeader,
    /// SIGSTOP for the server that runs the controllers, until another runs them. It wakes with decisions that are out of date.
    StopControllers,
    /// The power of a server, with its containers.
    PowerCut,
    /// The link between the leader and one follower. The third server reaches both.
    CutServers,
    /// The link between a worker and one server.
    CutWorker,
    /// No free block on a server's disk.
    FullDisk,
    /// A slow disk under the leader.
    SlowDisk,
}

impl Fault {
    pub(super) const ALL: [Fault; 11] = [
        Fault::KillLeader,
        Fault::KillServers,
        Fault::KillAgent,
        Fault::Terminate,
        Fault::StopLeader,
        Fault::StopControllers,
        Fault::PowerCut,
        Fault::CutServers,
        Fault::CutWorker,
        Fault::FullDisk,
        Fault::SlowDisk,
    ];
}

pub(super) struct Nemesis<'a> {
    pub(super) machines: &'a Machines,
    pub(super) users: &'a Users,
    pub(super) random: Random,
}

impl Nemesis<'_> {
    /// Inflicts a fault, ends it, and waits until the cluster has healed.
    pub(super) fn inflict(&mut self, fault: Fault) {
        let machines = self.machines;
        let leader = until("a leader", || machines.leader("m1"));
        let any = *self.random.pick(&Machines::SERVERS);
        let kill = |server: &str| format!("signal {server} KILL");
        match fault {
            Fault::KillLeader => self.end(&[leader], kill),
            Fault::KillServers => self.end(&Machines::SERVERS, kill),
            Fault::Terminate => self.end(&[any], |server| format!("restart {server}")),
            Fault::KillAgent => self.kill_agent(),
            Fault::StopLeader => self.stop(leader, |other| machines.leader(other)),
            Fault::StopControllers => {
                let holder = until("the server of the controllers", || controllers(machines, leader));
                self.stop(holder, |other| controllers(machines, other));
            }
            Fault::PowerCut => {
                self.during(&format!("off {any}"), &format!("boot {any}"), |this| {
                    this.await_writes(&others(any))
                });
            }
            Fault::CutServers => {
                let mut followers = others(leader);
                let cut = followers.swap_remove(self.random.below(2));
                self.during(&format!("cut {leader} {cut}"), &format!("mend {leader} {cut}"), |this| {
                    until("a server that is not ready", || {
                        let status = machines.status(leader)?;
                        if status["survives"] == 0 { Ok(()) } else { Err(status.to_string()) }
                    });
                    this.await_writes(&followers);
                });
            }
            Fault::CutWorker => {
                let worker = *self.random.pick(&Machines::WORKERS);
                self.during(&format!("cut {worker} {any}"), &format!("mend {worker} {any}"), |_| {
                    await_heartbeat(machines, worker);
                });
            }
            Fault::FullDisk => {
                self.during(&format!("fill {any}"), &format!("free {any}"), |_| await_alarm(machines, any));
            }
            Fault::SlowDisk => {
                self.during(&format!("slow {leader} {SLOW_WRITES}"), &format!("slow {leader} 0"), |this| {
                    this.await_writes(&others(leader));
                });
            }
        }
        machines.await_servers();
        self.await_writes(&Machines::SERVERS);
    }

    /// Runs two commands of `tests/node/machines`, and waits for the effect of the first between them.
    fn during(&mut self, begin: &str, end: &str, await_effect: impl FnOnce(&Self)) {
        println!("  {begin}");
        self.machines.run(begin);
        await_effect(self);
        pause_thread(Duration::from_millis(self.random.below(LINGER_MILLIS_MAX) as u64));
        self.machines.run(end);
    }

    /// Ends servers by a command each, and waits until their services have started them again.
    fn end(&self, servers: &[&str], command: impl Fn(&str) -> String) {
        let pid = |server: &str| self.machines.read(server, SERVICE_PID);
        let before: Vec<String> =
            servers.iter().map(|server| pid(server).expect("a server that runs")).collect();
        for server in servers {
            println!("  {}", command(server));
            self.machines.run(&command(server));
        }
        for (server, before) in servers.iter().zip(before) {
            until(&format!("another process on {server}"), || differs(pid(server)?, &before));
        }
    }

    fn kill_agent(&mut self) {
        let node = *self.random.pick(&Machines::ALL);
        let pid = || self.machines.read(node, "/var/lib/keelson-agent/agent.lock");
        // After an earlier fault the file may still name the previous agent, whose number another process has now.
        let killed = until(&format!("an agent on {node}"), || {
            let pid = pid()?;
            let open = self.machines.try_run(&format!("on {node} ls -l /proc/{pid}/fd"))?;
            if !open.contains("agent.lock") {
                return Err(format!("process {pid} does not have the lock"));
            }
            self.machines.try_run(&format!("on {node} busybox kill -KILL {pid}")).map(|_| pid)
        });
        println!("  killed the agent of {node}");
        until(&format!("another agent on {node}"), || differs(pid()?, &killed));
    }

    /// Stops a server until `holder`, asked of another server, names another.
    fn stop(&mut self, server: &'static str, holder: impl Fn(&str) -> Result<&'static str, String>) {
        self.during(&format!("signal {server} STOP"), &format!("signal {server} CONT"), |this| {
            let others = others(server);
            until(&format!("a successor of {server}"), || differs(holder(others[0])?.to_owned(), server));
            this.await_writes(&others);
        });
    }

    /// Waits until each of these servers has acknowledged writes that were sent from now on.
    #[track_caller]
    fn await_writes(&self, servers: &[&str]) {
        let before: Vec<usize> = servers.iter().map(|server| self.users.acknowledged(server)).collect();
        for (server, before) in servers.iter().zip(before) {
            until(&format!("writes through {server}"), || {
                let count = self.users.acknowledged(server) - before;
                if count >= 3 { Ok(()) } else { Err(format!("{count} were acknowledged")) }
            });
        }
    }
}

fn others(server: &str) -> Vec<&'static str> {
    Machines::SERVERS.into_iter().filter(|other| *other != server).collect()
}

fn differs(found: String, before: &str) -> Result<(), String> {
    if found.is_empty() || found == before { Err(format!("still {before}")) } else { Ok(()) }
}

/// The server that runs the controllers.
fn controllers(machines: &Machines, asked: &str) -> Result<&'static str, String> {
    let lease = machines.api(asked).send("GET", CONTROLLERS_LEASE, None)?;
    let holder = text(&lease["spec"]["holderIdentity"]);
    let server = Machines::SERVERS.into_iter().find(|server| holder.starts_with(&format!("{server}_")));
    server.ok_or_else(|| format!("the holder is {holder:?}"))
}

/// Waits until a node renews its Lease.
fn await_heartbeat(machines: &Machines, node: &str) {
    let api = machines.api("m1");
    let path = format!("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{node}");
    let renewed = || api.send("GET", &path, None).map(|lease| text(&lease["spec"]["renewTime"]).to_owned());
    let before = until(&format!("the Lease of {node}"), renewed);
    until(&format!("a heartbeat of {node}"), || differs(renewed()?, &before));
}

/// Waits for the alarm of a server with a full disk, or for its end: a failed write of the log is final.
fn await_alarm(machines: &Machines, server: &str) {
    until(&format!("the alarm NOSPACE of {server}"), || {
        if machines.read(server, SERVICE_PID).is_err() {
            println!("  {server} has ended");
            return Ok(());
        }
        let request = pb::AlarmRequest::default();
        let url = machines.store(others(server)[0]);
        let response = block_on(async { Client::lazy(&url).maintenance().alarm(request).await });
        let alarms = response.map_err(|status| status.to_string())?.into_inner().alarms;
        let is_raised = alarms.iter().any(|alarm| alarm.alarm == pb::AlarmType::Nospace as i32);
        if is_raised { Ok(()) } else { Err(format!("{alarms:?}")) }
    });
}
