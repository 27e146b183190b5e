#!/usr/bin/env python3
"""Runs kube-proxy and its API server in the node's namespace of src/lab/kube_proxy_test.rs.

Each line of the input is an object, and is answered by one line. The first is the Node, and its answer names the programs; each other
is answered with the stored object.
"""

import json
import os
import subprocess
import sys

sys.dont_write_bytecode = True
from api import Api, peer

os.environ["PATH"] += ":" + os.environ.get("KEELSON_TEST_NODE_TOOLS", os.environ.get("KEELSON_CACHE", "") + "/peers/node-tools") + "/bin"

with Api() as api:
    node = json.loads(sys.stdin.readline())
    api.write(node)
    flags = ["--proxy-mode=nftables", "--detect-local-mode=NodeCIDR", "--conntrack-max-per-core=0"]
    api.start("kube-proxy", f"--kubeconfig={api.kubeconfig}", f"--hostname-override={node['metadata']['name']}", *flags)
    versions = {name: subprocess.check_output([peer(name), "--version"], text=True).strip() for name in ("kube-proxy", "kube-apiserver")}
    print(json.dumps({**versions, "flags": flags}), flush=True)
    for line in sys.stdin:
        print(json.dumps(api.write(json.loads(line))), flush=True)
