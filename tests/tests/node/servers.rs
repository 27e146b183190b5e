//! A server on a machine that is no node: its ways to pods, and the Service `kube-dns` that it keeps.

use std::fs;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use crate::harness::{Api, Machines, has_condition, items, output, pod, sh, text, until, weighted_world};

const DATA_DIR: &str = "--data-dir=/var/lib/keelson";
const DEFAULT: &str = "/api/v1/namespaces/default";
const SYSTEM_SERVICES: &str = "/api/v1/namespaces/kube-system/services";
const DNS_SLICE: &str = "/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices/kube-dns-keelson";

/// A webhook that denies everything, and an extension server with one list. Both name their client.
const PROGRAM: &str = r#"
import http.server, json, ssl

class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def respond(self, body):
        text = json.dumps(body).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", len(text))
        self.end_headers()
        self.wfile.write(text)

    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        status = {"message": "called from " + self.client_address[0]}
        self.respond({**review, "response": {"uid": review["request"]["uid"], "allowed": False, "status": status}})

    def do_GET(self):
        self.respond({"kind": "APIResourceList", "groupVersion": "extension.test/v1", "resources": [], "client": self.client_address[0]})

context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("/etc/hook.pem")
server = http.server.ThreadingHTTPServer(("", 8443), Handler)
server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
"#;

#[test]
fn a_server_without_pods_calls_a_webhook_and_an_extension_server_and_keeps_kube_dns() {
    weighted_world(8, || {
        let machines = Machines::new();
        // A new machine's /etc is a copy of the world's.
        let made = rcgen::generate_simple_self_signed(["hook.default.svc".to_owned()]).unwrap();
        fs::write("/etc/hook.pem", made.cert.pem() + &made.signing_key.serialize_pem()).unwrap();
        for machine in ["m1 10.0.0.1", "w1 10.0.1.11", "w2 10.0.0.12"] {
            machines.run(&format!("add {machine}"));
        }
        // With the long election timeout, a request outlasts a busy machine.
        machines.run(&format!("start m1 keelson server {DATA_DIR} --election-timeout=10000"));
        let token = until("a token", || machines.try_run(&format!("on m1 keelson token create {DATA_DIR}")));
        machines.run(&format!("start w1 keelson join {token}"));
        machines.await_nodes(&["w1"]);
        let load = format!("on w1 keelson image load {}", machines.archive().display());
        until("the image", || machines.try_run(&load));

        let api = machines.api("m1");
        reach_a_pod(&api, &BASE64_STANDARD.encode(made.cert.pem()));
        assert!(!machines.run("on m1 ip route show table all").contains("10.244."));

        assert_eq!(api.find(&format!("{SYSTEM_SERVICES}/kube-dns")), None, "with one node");
        machines.run(&format!("start w2 keelson join {token}"));
        replace_kube_dns(&api);
        reload_rules(&machines);
        machines.assert_no_panic();
    });
}

fn reach_a_pod(api: &Api, authority: &str) {
    // busybox has no TLS server, so the container runs the machine's Python.
    let mut hook = pod("hook", "");
    let python = sh("python3 -c 'import sys; print(sys.executable)'");
    let container = &mut hook["spec"]["containers"][0];
    container["command"] = json!(["chroot", "/machine", python, "-c", PROGRAM]);
    container["volumeMounts"] = json!([{"name": "machine", "mountPath": "/machine", "readOnly": true}]);
    hook["spec"]["volumes"] = json!([{"name": "machine", "hostPath": {"path": "/"}}]);
    hook["metadata"]["labels"] = json!({"app": "hook"});
    until("the creation of a pod", || api.send("POST", &format!("{DEFAULT}/pods"), Some(&hook)));
    let spec = json!({"selector": {"app": "hook"}, "ports": [{"port": 443, "targetPort": 8443}]});
    api.create(&format!("{DEFAULT}/services"), &json!({"metadata": {"name": "hook"}, "spec": spec}));
    let is_from_node = |response: Value| {
        if response["client"] == "10.0.1.11" { Ok(()) } else { Err(response.to_string()) }
    };
    for path in ["pods/https:hook:8443/proxy/", "services/https:hook:443/proxy/"] {
        until(path, || api.send("GET", &format!("{DEFAULT}/{path}"), None).and_then(is_from_node));
    }
    let closed = api.send("GET", &format!("{DEFAULT}/pods/hook:81/proxy/"), None).unwrap_err();
    assert!(closed.contains("connection refused (through the node agent at 10.0.1.11:10250)"), "{closed}");

    let service = json!({"namespace": "default", "name": "hook"});
    let webhook = json!({
        "name": "hook.extension.test",
        "clientConfig": {"service": service, "caBundle": authority},
        "rules": [{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["podtemplates"]}],
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    });
    api.create(
        "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations",
        &json!({"metadata": {"name": "hook"}, "webhooks": [webhook]}),
    );
    let template = json!({"metadata": {"name": "one"}, "template": {"spec": pod("one", "")["spec"]}});
    until("the webhook's denial", || {
        match api.send("POST", &format!("{DEFAULT}/podtemplates?dryRun=All"), Some(&template)) {
            Err(error) if error.contains("denied the request: called from 10.0.1.11") => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });

    let path = "/apis/apiregistration.k8s.io/v1/apiservices";
    let spec = json!({
        "group": "extension.test",
        "version": "v1",
        "service": service,
        "caBundle": authority,
        "groupPriorityMinimum": 100,
        "versionPriority": 100,
    });
    api.create(path, &json!({"metadata": {"name": "v1.extension.test"}, "spec": spec}));
    until("an available APIService", || {
        let found = api.get(&format!("{path}/v1.extension.test"));
        if has_condition(&found, "Available") { Ok(()) } else { Err(found["status"].to_string()) }
    });
    until("the extension's response", || {
        api.send("GET", "/apis/extension.test/v1/things", None).and_then(is_from_node)
    });
}

/// As administrators save and load their firewall, on a node with a peer.
fn reload_rules(machines: &Machines) {
    let script = "(echo flush ruleset; nft list ruleset) >/run/rules; grep keelson-nodes /run/rules; nft --file /run/rules";
    until("a listing that nft loads", || {
        output(machines.script("machines").args(["on", "w1", "sh", "-ec", script]))
    });
}

/// The Service comes with the second node, and its name and address are free once it is deleted.
fn replace_kube_dns(api: &Api) {
    until("both nodes behind kube-dns", || {
        let slice = api.send("GET", DNS_SLICE, None)?;
        let ready = items(&slice["endpoints"]).iter().filter(|one| one["conditions"]["ready"] == true);
        let addresses: Vec<&str> = ready.map(|one| text(&one["addresses"][0])).collect();
        if addresses == ["10.0.1.11", "10.0.0.12"] { Ok(()) } else { Err(slice.to_string()) }
    });
    let path = format!("{SYSTEM_SERVICES}/kube-dns");
    assert_eq!(api.get(&path)["spec"]["clusterIP"], "10.96.0.10");
    api.delete(&path);
    until("the end of its slice", || api.find(DNS_SLICE).map_or(Ok(()), |slice| Err(slice.to_string())));
    let spec = json!({"clusterIP": "10.96.0.10", "selector": {"app": "dns"}, "ports": [{"port": 53, "protocol": "UDP"}]});
    api.create(SYSTEM_SERVICES, &json!({"metadata": {"name": "kube-dns"}, "spec": spec}));
}
