#!/usr/bin/env python3
"""Runs kube-proxy and its API server in the node's namespace of src/lab/kube_proxy_test.rs.

Each line of the input is an object, and is answered by one line. The first is the Node, and its answer names the programs; each other
is answered with the stored object. A string starts kube-proxy again, without the right to read EndpointSlices.
"""

import json
import os
import pathlib
import subprocess
import sys
import time

sys.dont_write_bytecode = True
from api import Api, peer, until

os.environ["PATH"] += ":" + os.environ.get("KEELSON_TEST_NODE_TOOLS", os.environ.get("KEELSON_CACHE", "") + "/peers/node-tools") + "/bin"


def grant_all_but_slices(api):
    path, metadata = "/apis/rbac.authorization.k8s.io/v1", {"name": "limited"}
    rules = [{"apiGroups": ["", "events.k8s.io", "networking.k8s.io"], "resources": ["*"], "verbs": ["*"]}]
    api.call("POST", f"{path}/clusterroles", {"metadata": metadata, "rules": rules})
    binding = {"metadata": metadata, "roleRef": {"kind": "ClusterRole", **metadata}, "subjects": [{"kind": "User", **metadata}]}
    api.call("POST", f"{path}/clusterrolebindings", binding)


with Api() as api:
    grant_all_but_slices(api)
    node = json.loads(sys.stdin.readline())
    api.write(node)
    # The size of the conntrack table cannot be set in a network namespace.
    flags = ["--proxy-mode=nftables", "--detect-local-mode=NodeCIDR", "--conntrack-max-per-core=0"]
    name = f"--hostname-override={node['metadata']['name']}"
    proxy = api.start("kube-proxy", f"--kubeconfig={api.kubeconfig()}", name, *flags)
    versions = {name: subprocess.check_output([peer(name), "--version"], text=True).strip() for name in ("kube-proxy", "kube-apiserver")}
    print(json.dumps({**versions, "flags": flags}), flush=True)
    for line in sys.stdin:
        if isinstance(wanted := json.loads(line), dict):
            print(json.dumps(api.write(wanted)), flush=True)
            continue
        proxy.kill()
        proxy.wait()
        api.start("kube-proxy", f"--kubeconfig={api.kubeconfig('limited')}", name, *flags)
        until("its list of Services", lambda: '"Caches are synced" controller="service config"' in pathlib.Path(api.folder, "kube-proxy.log").read_text())
        # Longer than its shortest time between two syncs.
        time.sleep(3)
        print("null", flush=True)
