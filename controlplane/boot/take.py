#!/usr/bin/env python3
"""Takes the objects that every cluster begins with out of what a real kube-apiserver answered after its start.

usage: controlplane/boot/take.py < tests/fixtures/kubernetes/boot.json > controlplane/boot/objects.txt

A line is the path of a resource, who creates the object, who writes its status (- if nobody does), and the object. What a
server sets by itself is left out; what differs between clusters stands in angle brackets, as `controlplane/src/bootstrap.rs`
fills it in.
"""
import json
import sys

# In the order in which they are made. Roles and their bindings are in `controlplane/apiserver/src/access/boot`, which also
# restores what was taken from them. What servers keep up to date, their addresses, leases and authorities, is in
# `controlplane/src/registration.rs`.
TAKEN = [
    "namespaces",
    "priority classes",
    "priority levels",
    "flow schemas",
    "service ranges",
    "services",
    "api services",
]
CHOSEN_BY_THE_SERVER = ["uid", "resourceVersion", "creationTimestamp", "generation", "managedFields"]
# What whoever creates one gets with it.
GIVEN = {"namespaces": ["spec"], "services": ["clusterIPs", "ipFamilies"]}
OF_A_CLUSTER = [
    ("10.96.0.0/12", "<service-range>"),
    ("10.96.0.1", "<service-address>"),
    ('"targetPort":6443', '"targetPort":<port>'),
]



def writers(item):
    """Who created an object, and who wrote its status afterwards."""
    by_part = {entry.get("subresource", ""): entry["manager"] for entry in item["metadata"]["managedFields"]}
    return by_part[""], by_part.get("status", "-")


exchanges = {exchange["name"]: exchange for exchange in json.load(sys.stdin)}
for name in TAKEN:
    exchange = exchanges[name]
    found = json.loads(exchange["answer"]["body"])
    for item in found["items"]:
        creator, judge = writers(item)
        for field in CHOSEN_BY_THE_SERVER:
            item["metadata"].pop(field, None)
        for field in GIVEN.get(name, []):
            (item if field in item else item["spec"]).pop(field)
        if judge == "-":
            item.pop("status", None)
        else:
            # An empty text is one that nobody wrote.
            for condition in item["status"]["conditions"]:
                for field in [field for field, value in condition.items() if value == ""]:
                    del condition[field]
        whole = {"apiVersion": found["apiVersion"], "kind": found["kind"].removesuffix("List"), **item}
        text = json.dumps(whole, separators=(",", ":"), ensure_ascii=False)
        for chosen, shown in OF_A_CLUSTER:
            text = text.replace(chosen, shown)
        print(exchange["request"]["path"], creator, judge, text)
