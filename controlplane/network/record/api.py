"""A real kube-apiserver on etcd, on the loopback device of the caller's network namespace, for the recorders beside this file."""

import contextlib
import glob
import json
import os
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request

URL = "https://127.0.0.1:6443"
PATHS = {
    "Namespace": "/api/v1/namespaces",
    "Node": "/api/v1/nodes",
    "Service": "/api/v1/namespaces/{}/services",
    "EndpointSlice": "/apis/discovery.k8s.io/v1/namespaces/{}/endpointslices",
}


def peer(name):
    """The program of KEELSON_TEST_NAME, or the one that tests/peers/build.sh has put into the cache."""
    variable = "KEELSON_TEST_" + name.upper().replace("-", "_")
    built = sorted(glob.glob(f"{os.environ['KEELSON_CACHE']}/peers/{name}-[0-9]*/{name}"))
    return os.environ.get(variable) or (built[-1] if built else sys.exit(f"run tests/peers/build.sh {name}, or set {variable}"))


def until(what, holds):
    for _ in range(1200):
        with contextlib.suppress(OSError):
            if holds():
                return
        time.sleep(0.2)
    sys.exit(f"waited in vain for {what}")


class Api(contextlib.ExitStack):
    """Its processes end with the `with` block; their last lines are printed after a failure."""

    def __enter__(self):
        if "KEELSON_WORLD" not in os.environ:
            sys.exit("run this inside tests/node/world")
        self.folder = self.enter_context(tempfile.TemporaryDirectory())
        key, tokens = f"{self.folder}/key", self.file("tokens", "secret,admin,1,system:masters\nlimited,limited,2\n")
        subprocess.run(["openssl", "genrsa", "-out", key, "2048"], check=True, capture_output=True)
        self.start("etcd", f"--data-dir={self.folder}/etcd", "--unsafe-no-fsync")
        self.start(
            "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--cert-dir={self.folder}", f"--token-auth-file={tokens}",
            "--bind-address=127.0.0.1", "--advertise-address=192.0.2.10", "--endpoint-reconciler-type=none", "--authorization-mode=RBAC",
            "--service-cluster-ip-range=10.96.0.0/12,fd00:96::/108", "--service-account-issuer=https://test",
            f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}",
        )
        until("the API server", lambda: self.call("GET", "/api/v1/namespaces/default/services/kubernetes"))
        return self

    def file(self, name, text):
        with open(f"{self.folder}/{name}", "w") as file:
            file.write(text)
        return file.name

    def kubeconfig(self, token="secret"):
        """The token `limited` is that of a user of this name, without rights."""
        return self.file(f"{token}.conf", json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": URL, "insecure-skip-tls-verify": True}}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        }))

    def start(self, name, *arguments):
        log = self.enter_context(open(f"{self.folder}/{name}.log", "w+"))
        process = subprocess.Popen([peer(name), *arguments], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

        def end(failure, *_):
            process.kill()
            process.wait()
            log.seek(0)
            sys.stderr.writelines(log.readlines()[-15:] if failure else [])

        self.push(end)
        return process

    def call(self, method, path, body=None):
        """None for 404."""
        headers = {"Authorization": "Bearer secret", "Content-Type": "application/json"}
        request = urllib.request.Request(URL + path, body and json.dumps(body).encode(), headers, method=method)
        try:
            return json.load(urllib.request.urlopen(request, context=ssl._create_unverified_context()))
        except urllib.error.HTTPError as error:
            if error.code != 404:
                raise OSError(f"{method} {path}: {error.read().decode()}") from None

    def write(self, wanted):
        """Creates or replaces an object with its status; gives it as stored, without the fields that differ between runs."""
        wanted["metadata"].pop("resourceVersion", None)
        if "podCIDRs" in wanted.get("spec", {}):
            wanted["spec"]["podCIDR"] = wanted["spec"]["podCIDRs"][0]
        path = PATHS[wanted["kind"]].format(wanted["metadata"].get("namespace"))
        own = f"{path}/{wanted['metadata']['name']}"
        stored = self.call("PUT", own, wanted) if self.call("GET", own) else self.call("POST", path, wanted)
        if "status" in wanted:
            stored = self.call("PUT", own + "/status", {**stored, "status": wanted["status"]})
        for field in ("managedFields", "uid", "resourceVersion", "creationTimestamp"):
            stored["metadata"].pop(field, None)
        return stored
