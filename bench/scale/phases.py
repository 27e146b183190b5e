"""The phases of a run, with their checks. The docstring of a phase is its name in the table.

The times of node eviction are kube-controller-manager's defaults (k8s.io/kubernetes `pkg/controller/nodelifecycle`).
"""

import collections
import os
import statistics
import threading
import time

from api import TABLE, Api, Watch
from observed import PROBES, UNREACHABLE, Observed, seconds
from servers import Meter

# --node-monitor-grace-period, and the inverse of --node-eviction-rate.
GRACE_SECONDS = 50
EVICTION_SECONDS = 10
# Objects have whole seconds.
ROUNDING = 1
DEPLOYMENTS_PER_NAMESPACE = 3
LEADER_LEASES = {"keelson-controllers": "controllers", "keelson-scheduler": "scheduler", "keelson-simulated-nodes": "simulated nodes"}
LEASES = "/apis/coordination.k8s.io/v1/namespaces/{}/leases"
SETTINGS = "/api/v1/namespaces/kube-system/configmaps"


class Stopped(Exception):
    """The run cannot go on."""


def span(values):
    return f"{min(values):.0f} to {max(values):.0f} s" if values else "none"


class Run:
    def __init__(self, options, servers, report):
        self.options, self.servers, self.report = options, servers, report
        self.seen, self.lock, self.watches = Observed(), threading.Lock(), []
        self.driver = Meter()
        self.driver.follow(os.getpid())
        self.began = time.monotonic()
        self.api = self.lost = self.leaders = None
        self.silent, self.wanted, self.namespaces = set(), 0, []

    def all(self):
        for phase in [self.start, self.add_nodes, self.add_pods, self.lose_server, self.lose_nodes, self.restart, self.idle, self.count]:
            self.began = time.monotonic()
            print(f"== {phase.__doc__}", flush=True)
            try:
                phase()
            finally:
                usage = [server.meter.take() for server in self.servers]
                self.report.phase(phase.__doc__, self.elapsed(), usage, self.driver.take())
        self.report.is_complete = True

    def elapsed(self):
        return time.monotonic() - self.began

    def wait(self, awaited, step, limit=None, pause=0.1):
        """Calls `step` until it gives no text of progress; returns the seconds since the phase began."""
        limit, shown = limit or self.options.phase_seconds, self.elapsed()
        while True:
            problems = [f"{server.name} has ended; see its log" for server in self.servers if server.has_ended()]
            problems += [watch.error for watch in self.watches if watch.error]
            if problems:
                raise Stopped(problems[0])
            with self.lock:
                progress = step()
            if not progress:
                return self.elapsed()
            if self.elapsed() > limit:
                raise Stopped(f"{awaited}: not within {limit} s ({progress})")
            if self.elapsed() - shown >= 10:
                shown = self.elapsed()
                print(f"{shown:5.0f} s  {awaited}: {progress}", flush=True)
            time.sleep(pause)

    def watch(self, path, on_event):
        self.watches.append(Watch(self.api, path, self.lock, on_event))

    def holders(self):
        """The server of each component that has one, with the time at which it became the leader."""
        found = {}
        for lease in self.api.send("GET", LEASES.format("kube-system"))["items"]:
            for server in self.servers:
                if lease["metadata"]["name"] in LEADER_LEASES and lease["spec"]["holderIdentity"].endswith(f":{server.port}"):
                    found[LEADER_LEASES[lease["metadata"]["name"]]] = (server, lease["spec"]["acquireTime"])
        return found

    def renewals(self):
        leases = self.api.send("GET", LEASES.format("kube-node-lease"))["items"]
        return {lease["metadata"]["name"]: seconds(lease["spec"]["renewTime"]) for lease in leases}

    def wait_until_ready(self, server):
        api = Api(server)
        self.wait(server.name, lambda: not api.answers("GET", "/readyz") and "not ready")

    def wait_for_voters(self):
        def step():
            voters = [role for role in self.servers[-1].roles().values() if role != "learner"]
            return len(voters) < len(self.servers) and f"{len(voters)} are ready"

        self.wait("three voters", step, pause=0.5)

    def start(self):
        """three servers start"""
        for server in self.servers:
            if server is not self.servers[0]:
                self.servers[0].invite(server)
            server.start()
            self.wait_until_ready(server)
        self.wait_for_voters()
        self.api = Api(self.servers[-1])
        self.wait("leaders", lambda: len(self.holders()) < len(LEADER_LEASES) and "not elected")
        self.leaders = self.holders()
        self.lost = self.leaders["controllers"][0]
        self.api = Api([server for server in self.servers if server is not self.lost][-1])

    def add_nodes(self):
        """the nodes become Ready"""
        options = self.options
        self.watch("/api/v1/nodes", self.seen.on_node)
        zones = ",".join(f"zone-{number + 1}" for number in range(options.zones))
        data = {"nodes": str(options.nodes), "zones": zones}
        if options.brief:
            data |= {"events": "warnings", "statuses": "lasting"}
        self.api.send("POST", SETTINGS, {"metadata": {"name": "simulated-nodes"}, "data": data})
        self.wait("nodes", lambda: len(self.seen.healthy) < options.nodes and f"{len(self.seen.healthy)} of {options.nodes}")
        self.report.check(True, "nodes Ready and without taints", f"{options.nodes:,} in {options.zones} zones")

    def pod_spec(self):
        container = {"name": "main", "image": "registry.k8s.io/pause:3.10", "resources": {"requests": {"cpu": "100m", "memory": "256Mi"}}}
        toleration = {"key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": self.options.toleration}
        return {"containers": [container], "tolerations": [toleration]}

    def deploy(self, namespace, name, replicas):
        template = {"metadata": {"labels": {"app": name}}, "spec": self.pod_spec()}
        spec = {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template}
        self.api.send("POST", f"/apis/apps/v1/namespaces/{namespace}/deployments", {"metadata": {"name": name}, "spec": spec})

    def add_pods(self):
        """the pods become Ready"""
        options, size = self.options, self.options.replicas
        self.watch("/apis/apps/v1/deployments", self.seen.on_deployment)
        per_namespace = size * DEPLOYMENTS_PER_NAMESPACE
        self.namespaces = [f"load-{number + 1}" for number in range(-(-options.pods // per_namespace))]
        for name in [PROBES, *self.namespaces]:
            self.api.send("POST", "/api/v1/namespaces", {"metadata": {"name": name}})

        def step():
            ready = self.seen.ready_pods()
            has_more = self.wanted < options.pods and self.elapsed() < options.pod_seconds
            if has_more and self.wanted - ready <= size:
                replicas = min(size, options.pods - self.wanted)
                self.deploy(self.namespaces[self.wanted // per_namespace], f"web-{self.wanted // size + 1}", replicas)
                self.wanted += replicas
            return (has_more or ready < self.wanted) and f"{ready} of {options.pods}, {ready / self.elapsed():.0f} a second"

        took = self.wait("pods", step, options.pod_seconds + options.phase_seconds)
        seen = f"{self.wanted:,} in {len(self.seen.replicas)} Deployments, {self.wanted / took:.0f} a second"
        self.report.check(self.wanted == options.pods, f"{options.pods:,} pods Ready", seen)
        moved = [name for name, holder in self.holders().items() if holder != self.leaders[name]]
        self.report.check(not moved, "no leader Lease changes hands under load", ", ".join(moved) or "none does")

    def lose_server(self):
        """the leading server is killed"""
        self.watch("/api/v1/pods", self.seen.on_pod)
        led = ["store"] * (self.lost.roles().get(self.lost.name) == "leader")
        led += [name for name, (server, _) in self.holders().items() if server is self.lost]
        self.report.check(None, f"{self.lost.name} is killed as the leader of", ", ".join(led))
        self.began = time.monotonic()
        self.lost.kill()
        killed = time.time()
        mark = {"metadata": {"annotations": {"written": "true"}}}
        took = self.wait("a write", lambda: not self.api.answers("PATCH", f"/api/v1/namespaces/{PROBES}", mark) and "none", pause=0.01)
        self.report.check(True, "writes go on after", f"{took:.1f} s")
        self.api.send("POST", f"/api/v1/namespaces/{PROBES}/pods", {"metadata": {"name": "bare"}, "spec": self.pod_spec()})
        self.deploy(PROBES, "owned", 1)
        probes = self.seen.probes
        awaited = {
            "a new pod is bound": lambda: "bare" in probes and probes["bare"].node,
            "a new Deployment has its pod": lambda: len(probes.keys() - {"bare"}) > 0,
            "both pods are Ready": lambda: sum(pod.is_ready for pod in probes.values()) >= 2,
        }

        def components():
            for claim in [claim for claim, is_so in awaited.items() if is_so()]:
                self.report.check(True, f"{claim} after", f"{self.elapsed():.1f} s")
                del awaited[claim]
            return "; ".join(awaited)

        def leases():
            renewed = sum(at > killed for at in self.renewals().values())
            return renewed < self.options.nodes and f"{renewed} of {self.options.nodes}"

        self.wait("awaited", components)
        self.wait("renewed Leases of nodes", leases, pause=2)
        self.leaders = self.holders()
        self.report.check(None, "the new leaders", ", ".join(f"{name}: {server.name}" for name, (server, _) in sorted(self.leaders.items())))
        self.report.check(not self.seen.pods, "no pod is created, changed or deleted", f"{len(self.seen.pods)} are")
        self.report.check(not self.seen.troubled, "no node has been tainted or unready", f"{len(self.seen.troubled)} have")
        self.api.send("DELETE", f"/api/v1/namespaces/{PROBES}/pods/bare")
        self.api.send("DELETE", f"/apis/apps/v1/namespaces/{PROBES}/deployments/owned")

    def lose_nodes(self):
        """nodes fall silent, their pods are replaced"""
        options, seen = self.options, self.seen
        # Nodes belong to the zones in turn.
        self.silent = {f"simulated-{number + 1}" for number in range(options.silent)}
        for name in self.silent:
            self.api.send("PATCH", f"/api/v1/nodes/{name}", {"metadata": {"labels": {"simulation.keelson.dev/silent": "true"}}})

        def step():
            there = [pod for pod in seen.pods.values() if pod.node in self.silent]
            left = sum(pod.evicted is None for pod in there)
            tainted = self.silent & seen.tainted.keys()
            replaced = sum(pod.is_new and pod.is_ready and pod.node not in self.silent for pod in seen.pods.values())
            is_done = tainted == self.silent and not left and replaced >= sum(not pod.is_new for pod in there)
            progress = f"{len(seen.unknown)} nodes Unknown, {len(tainted)} tainted; {len(there) - left} pods evicted, {replaced} replaced"
            return not (is_done and seen.ready_pods() == self.wanted) and progress

        self.wait("evictions", step, options.phase_seconds + EVICTION_SECONDS * options.silent // options.zones, pause=0.5)
        renewals = self.renewals()
        with self.lock:
            self.check_evictions(renewals)

    def check_evictions(self, renewals):
        seen, check = self.seen, self.report.check
        graces = [seen.unknown[name] - renewals[name] for name in self.silent]
        claim = f"{len(self.silent)} silent nodes are Unknown no sooner than {GRACE_SECONDS} s after their last Lease"
        check(min(graces) >= GRACE_SECONDS - ROUNDING, claim, span(graces))
        zones = collections.defaultdict(list)
        for name in self.silent:
            zones[seen.zones[name]].append(seen.tainted[name])
        gaps = [later - earlier for times in map(sorted, zones.values()) for earlier, later in zip(times, times[1:])]
        median = statistics.median(gaps)
        holds = min(gaps) >= EVICTION_SECONDS - ROUNDING and abs(median - EVICTION_SECONDS) <= ROUNDING
        check(holds, f"a zone taints one node in {EVICTION_SECONDS} s", f"{len(gaps)} intervals of {span(gaps)}, median {median:.0f} s")
        evicted = [pod for pod in seen.pods.values() if pod.node in self.silent and not pod.is_new]
        delays = [pod.evicted - seen.tainted[pod.node] for pod in evicted]
        claim = f"pods are evicted no sooner than {self.options.toleration} s after the taint"
        check(bool(delays) and min(delays) >= self.options.toleration - ROUNDING, claim, f"{len(delays):,} pods, after {span(delays)}")
        elsewhere = [pod for pod in seen.pods.values() if pod.node not in self.silent]
        new = sum(pod.is_new for pod in elsewhere)
        holds = new == len(evicted) == len(elsewhere)
        check(holds, "each is replaced once, and no other pod changes", f"{new:,} new pods, {len(elsewhere) - new} others changed")

    def restart(self):
        """the killed server returns"""
        self.lost.start()
        self.wait_until_ready(self.lost)
        self.wait_for_voters()

    def idle(self):
        """idle"""
        changes, limit = self.seen.pod_changes, self.options.idle_seconds
        self.wait("idle", lambda: self.elapsed() < limit and f"until {limit} s", limit + 10, pause=0.5)
        changes = self.seen.pod_changes - changes
        self.report.check(not changes, "no pod changes in an idle cluster", f"{changes} changes")

    def count(self):
        """all pods are listed and counted"""
        addresses, load, others = set(), collections.Counter(), 0
        for namespace in self.namespaces:
            table = self.api.send("GET", f"/api/v1/namespaces/{namespace}/pods?includeObject=None", accept=TABLE)
            columns = [column["name"] for column in table["columnDefinitions"]]
            for pod in (dict(zip(columns, row["cells"])) for row in table["rows"]):
                if (pod["Ready"], pod["Status"]) == ("1/1", "Running") and pod["Node"] not in self.silent:
                    addresses.add(pod["IP"])
                    load[pod["Node"]] += 1
                elif pod["Status"] != "Terminating" or pod["Node"] not in self.silent:
                    others += 1
        running, check = sum(load.values()), self.report.check
        addresses.discard("<none>")
        seen = f"{running:,} running, {len(addresses):,} addresses, {others} others but the evicted"
        check(running == len(addresses) == self.wanted and not others, "each replica has one pod, with an address of its own", seen)
        with self.lock:
            live = [load[name] for name in self.seen.zones.keys() - self.silent]
            troubled = self.seen.troubled - self.silent
        check(not troubled, "only the silent nodes were ever tainted or unready", f"{len(troubled)} others")
        check(None, "pods on a live node", f"{min(live)} to {max(live)}")
        check(None, "data folders", ", ".join(f"{server.disk_mib():,} MiB" for server in self.servers))
