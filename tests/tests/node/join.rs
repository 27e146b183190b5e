//! A worker of `keelson join` with a running agent: its rights, the renewal of its certificates, and its departure.
//!
//! Server and worker share a world, at two addresses. Certificates are aged by signing others with the cluster's CA.

use std::fs;
use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use keelson_tests::peers::Program;
use rcgen::{CertificateParams, DnType, Issuer, KeyPair};
use sha2::{Digest as _, Sha256};

use crate::harness::{
    ADDRESS, Api, BUSYBOX, Image, Process, has_condition, keelson, output, own_world, registry, sh, tools,
    until,
};

const SERVER_ADDRESS: &str = "192.0.2.20";
const DATA_DIR: &str = "--data-dir=/var/lib/keelson";
const CERTIFICATES: &str = "/var/lib/keelson/certificates";
const CREDENTIALS: &str = "/var/lib/keelson-agent/pki/worker";
const TOKEN: &str = "/var/lib/keelson/worker-token";
const AUDIT_LOG: &str = "/var/log/audit.log";
/// A heartbeat's audit event names the certificate that it came with.
const AUDIT_POLICY: &str =
    "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata, namespaces: [kube-node-lease]}]}";
const NODE: &str = "/api/v1/nodes/w1";
const DAY: i64 = 24 * 3600;

fn start_server(bind_address: &str) -> Process {
    sh(&format!("ip address add {SERVER_ADDRESS}/32 dev lo"));
    fs::write("/etc/audit.yaml", AUDIT_POLICY).unwrap();
    let mut command = keelson();
    command.args(["server", DATA_DIR, "--election-timeout=10000", "--audit-policy-file=/etc/audit.yaml"]);
    command.args([
        format!("--bind-address={bind_address}"),
        format!("--advertise-address={SERVER_ADDRESS}"),
        format!("--audit-log-path={AUDIT_LOG}"),
    ]);
    let mut server = Process::start(&mut command, Path::new("/var/log/server.log"));
    server.await_line("ready to serve client requests");
    server
}

fn join(flags: &[&str]) -> std::process::Command {
    let mut command = keelson();
    command.args(["join", &format!("--token-file={TOKEN}"), "--image-gc-high-threshold=100"]).args(flags);
    command.arg(format!("--containerd-bin-dir={}", tools().join("bin").display()));
    command
}

fn start_worker(api: &Api, flags: &[&str]) -> Process {
    let mut worker = Process::start(&mut join(flags), Path::new("/var/log/worker.log"));
    worker.await_line("node agent started");
    await_ready(api, &worker);
    worker
}

#[track_caller]
fn await_ready(api: &Api, worker: &Process) {
    until("the Ready node", || {
        let node = api.find(NODE).unwrap_or_default();
        if has_condition(&node, "Ready") { Ok(()) } else { Err(worker.log()) }
    });
}

fn credential(name: &str) -> String {
    fs::read_to_string(Path::new(CREDENTIALS).join(name)).unwrap()
}

/// The SHA-256 of the first certificate in a text.
fn fingerprint(text: &str) -> String {
    let body = text.split("-----BEGIN CERTIFICATE-----").nth(1).and_then(|rest| rest.split('-').next());
    let der = BASE64_STANDARD.decode(body.unwrap_or_default().replace('\n', "")).unwrap();
    Sha256::digest(der).iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

/// Replaces one of the worker's certificates by one that has lived for a year and has so many seconds left.
fn age(name: &str, left: i64) -> String {
    let key = KeyPair::from_pem(&fs::read_to_string(format!("{CERTIFICATES}/ca.key")).unwrap()).unwrap();
    let mut authority = CertificateParams::default();
    authority.distinguished_name.push(DnType::CommonName, "keelson");
    let mut params = CertificateParams::new([ADDRESS.to_owned(), "w1".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, "system:node:w1");
    params.distinguished_name.push(DnType::OrganizationName, "system:nodes");
    let now: i64 = sh("date +%s").parse().unwrap();
    let date = |seconds: i64| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds.unsigned_abs());
    (params.not_before, params.not_after) = (date(now - 365 * DAY), date(now + left));
    let own = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let text = params.signed_by(&own, &Issuer::new(authority, key)).unwrap().pem() + &own.serialize_pem();
    let path = Path::new(CREDENTIALS).join(name);
    fs::write(path.with_extension("aged"), &text).unwrap();
    fs::rename(path.with_extension("aged"), path).unwrap();
    text
}

/// Waits until a certificate's file has other content.
#[track_caller]
fn await_replaced(worker: &Process, name: &str, old: &str) -> String {
    until(&format!("a new {name}"), || {
        Some(credential(name)).filter(|new| new != old).ok_or_else(|| worker.log())
    })
}

/// Waits until the agent's port shows the stored serving certificate, and the cluster's CA vouches for it at the node's address.
#[track_caller]
fn await_served(worker: &Process) {
    until("the serving certificate", || {
        let shown = sh(&format!(
            "openssl s_client -connect {ADDRESS}:10250 -CAfile {CERTIFICATES}/ca.crt -verify_ip {ADDRESS} 2>&1 </dev/null || true"
        ));
        let is_stored = fingerprint(&shown) == fingerprint(&credential("serving.pem"));
        if is_stored && shown.contains("Verification: OK") { Ok(()) } else { Err(shown + &worker.log()) }
    });
}

#[test]
fn a_worker_joins_renews_its_certificates_while_it_runs_and_leaves() {
    own_world(|| {
        let _server = start_server(SERVER_ADDRESS);
        let api = Api::new(&format!("https://{SERVER_ADDRESS}:6443"), Path::new(CERTIFICATES));
        let mut worker = start_worker(&api, &["--hostname-override=w1"]);
        await_served(&worker);
        let as_node = |line: &str| {
            let kubectl = Program::Kubectl.require();
            sh(&format!("{} --kubeconfig={CREDENTIALS}/kubeconfig {line} 2>&1 || true", kubectl.display()))
        };
        assert!(as_node("get secrets -n kube-system").contains("Forbidden"));
        assert!(as_node("label node w1 node-role.kubernetes.io/control-plane=").contains("Forbidden"));
        let twin = output(&mut join(&["--hostname-override=w1", "--root-dir=/var/lib/twin", "--no-start"]));
        assert!(
            twin.as_ref().is_err_and(|error| error.contains("the node w1 exists and is Ready")),
            "{twin:?}"
        );

        let [client, serving] = ["client.pem", "serving.pem"].map(|name| age(name, DAY));
        let hang_up = format!("kill -HUP {}", worker.pid());
        sh(&hang_up);
        let renewed = fingerprint(&await_replaced(&worker, "client.pem", &client));
        await_replaced(&worker, "serving.pem", &serving);
        await_served(&worker);
        until("a heartbeat with the new certificate", || {
            let events = fs::read_to_string(AUDIT_LOG).unwrap_or_default();
            if events.contains(&format!("X509SHA256={renewed}")) { Ok(()) } else { Err(worker.log()) }
        });

        // As after a long suspension: the certificate has ended, the Node is gone, and the token is still valid.
        output(keelson().args(["leave", "w1", DATA_DIR])).unwrap();
        let expired = age("client.pem", -DAY);
        sh(&hang_up);
        await_replaced(&worker, "client.pem", &expired);
        assert_eq!(worker.log().matches("node agent started").count(), 1);

        // A start needs no token, and keeps the name.
        let token = fs::read_to_string(TOKEN).unwrap();
        output(keelson().args(["token", "delete", token.trim(), DATA_DIR])).unwrap();
        worker.signal_and_wait(libc::SIGTERM);
        let renamed = output(&mut join(&["--hostname-override=w2"])).unwrap_err();
        assert!(renamed.contains("has joined as w1"), "{renamed}");
        let _worker = start_worker(&api, &[]);

        let told = output(keelson().args(["leave", "--root-dir=/var/lib/keelson-agent"])).unwrap();
        assert!(told.contains("deleted the node w1") && told.contains("stopped the node"), "{told}");
        assert!(api.find(NODE).is_none() && !Path::new(CREDENTIALS).exists());
        assert!(output(&mut join(&[])).unwrap_err().contains("was deleted"));
    });
}

/// The output of kubectl as the administrator.
fn kubectl(line: &str) -> String {
    sh(&format!("{} --kubeconfig={CERTIFICATES}/admin.conf {line}", Program::Kubectl.require().display()))
}

#[test]
fn a_joined_worker_serves_a_deployment_and_has_no_more_than_its_rights() {
    own_world(|| {
        // The worker's address is a second one of this server.
        let server = start_server("0.0.0.0");
        let api = Api::new(&format!("https://{SERVER_ADDRESS}:6443"), Path::new(CERTIFICATES));
        registry::push(BUSYBOX, &Image::busybox());
        registry::announce(Path::new("/var/lib/keelson-agent/containerd/certs.d"));
        let mut worker = start_worker(&api, &["--hostname-override=w1"]);
        let shows = |script: &str, words: &str| {
            until(words, || {
                Some(sh(&format!("{script} 2>&1 || true")))
                    .filter(|shown| !shown.contains(words))
                    .map_or(Ok(()), Err)
            });
        };
        until("the pending request", || {
            let requests = api.get("/apis/certificates.k8s.io/v1/certificatesigningrequests").to_string();
            if requests.contains(&format!("{ADDRESS} is an address of an API server")) {
                Ok(())
            } else {
                Err(requests)
            }
        });
        kubectl(&format!(
            "create deployment web --image={BUSYBOX} -- sh -c 'echo hello | tee /tmp/index.html; exec httpd -f -h /tmp'"
        ));
        kubectl("expose deployment web --port=80 --cluster-ip=10.96.0.80");
        shows("curl -sS --noproxy '*' --max-time 2 http://10.96.0.80", "hello");

        // Another node, which an administrator has allowed to read this one's logs.
        output(&mut join(&["--hostname-override=w2", "--root-dir=/var/lib/w2", "--no-start"])).unwrap();
        let pod = kubectl("get pods -o jsonpath={.items[0].metadata.name}");
        let logs = format!(
            "curl -sSkN --noproxy '*' --cert /var/lib/w2/pki/worker/client.pem https://{ADDRESS}:10250/containerLogs/default/{pod}/busybox"
        );
        shows(&logs, "Forbidden");
        kubectl("create clusterrolebinding logs --clusterrole=system:kubelet-api-admin --group=system:nodes");
        shows(&logs, "hello");
        sh(&format!("({logs}?follow=true || true; echo ended) >/var/log/followed 2>&1 &"));
        shows("cat /var/log/followed", "hello");
        // A server that is silent for longer than one attempt.
        sh(&format!("kill -STOP {0}; (sleep 7; kill -CONT {0}) >/dev/null 2>&1 &", server.pid()));
        output(keelson().args(["leave", "w2", DATA_DIR])).unwrap();
        shows("cat /var/log/followed", "ended");
        shows(&logs, "Forbidden");

        // The token goes first, or the running worker could join again with it.
        output(keelson().args(["token", "delete", fs::read_to_string(TOKEN).unwrap().trim(), DATA_DIR]))
            .unwrap();
        output(keelson().args(["leave", "w1", "--force", "--timeout=0", DATA_DIR])).unwrap();
        worker.await_line("certificate is revoked");
        assert!(api.find(NODE).is_none());
        worker.signal_and_wait(libc::SIGTERM);
        let refused = output(&mut join(&["--no-start"])).unwrap_err();
        assert!(refused.contains("this node was removed from the cluster"), "{refused}");
        fs::write(TOKEN, output(keelson().args(["token", "create", DATA_DIR])).unwrap()).unwrap();
        // The worker learns of its removal only after its start.
        sh(&format!("kill -STOP {}", server.pid()));
        let mut worker = Process::start(&mut join(&[]), Path::new("/var/log/worker.log"));
        worker.await_line("node agent started");
        sh(&format!("kill -CONT {}", server.pid()));
        await_ready(&api, &worker);
    });
}
