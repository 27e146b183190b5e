"""The state of the cluster, as far as watches have shown it."""

from collections import namedtuple
from datetime import datetime

UNREACHABLE = "node.kubernetes.io/unreachable"
ZONE = "topology.kubernetes.io/zone"
# The namespace of the pods that show when the components work again.
PROBES = "probes"

# `evicted` is the time of the request for its deletion; `is_new` says that the watch has seen its creation.
Pod = namedtuple("Pod", "node is_ready evicted is_new")


def seconds(text):
    return datetime.fromisoformat(text.replace("Z", "+00:00")).timestamp()


def ready_condition(item):
    conditions = item.get("status", {}).get("conditions", [])
    return next((condition for condition in conditions if condition["type"] == "Ready"), {})


class Observed:
    def __init__(self):
        # Nodes that are Ready, in a zone and without taints, and those that were so and then were not.
        self.healthy, self.troubled = set(), set()
        # By node: its zone, and the times of the condition Unknown and of the NoExecute taint.
        self.zones, self.unknown, self.tainted = {}, {}, {}
        # Ready replicas by Deployment.
        self.replicas = {}
        # Pods by name. Only changes are watched, and only after all pods are ready.
        self.pods, self.probes, self.pod_changes = {}, {}, 0

    def on_node(self, kind, node):
        name, ready, taints = node["metadata"]["name"], ready_condition(node), node["spec"].get("taints", [])
        self.zones[name] = node["metadata"]["labels"].get(ZONE)
        if kind != "DELETED" and ready.get("status") == "True" and self.zones[name] and not taints:
            self.healthy.add(name)
        elif name in self.healthy:
            self.healthy.remove(name)
            self.troubled.add(name)
        if ready.get("status") == "Unknown":
            self.unknown.setdefault(name, seconds(ready["lastTransitionTime"]))
        for taint in taints:
            if (taint["key"], taint["effect"]) == (UNREACHABLE, "NoExecute"):
                self.tainted.setdefault(name, seconds(taint["timeAdded"]))

    def on_deployment(self, _kind, deployment):
        if deployment["metadata"]["namespace"] != PROBES:
            self.replicas[deployment["metadata"]["name"]] = deployment["status"].get("readyReplicas", 0)

    def on_pod(self, kind, pod):
        metadata = pod["metadata"]
        pods = self.probes if metadata["namespace"] == PROBES else self.pods
        self.pod_changes += pods is self.pods
        known, evicted = pods.get(metadata["name"]), None
        if "deletionTimestamp" in metadata:
            evicted = seconds(metadata["deletionTimestamp"]) - metadata.get("deletionGracePeriodSeconds", 0)
        is_ready = kind != "DELETED" and ready_condition(pod).get("status") == "True"
        pods[metadata["name"]] = Pod(pod["spec"].get("nodeName"), is_ready, evicted, known.is_new if known else kind == "ADDED")

    def ready_pods(self):
        return sum(self.replicas.values())
