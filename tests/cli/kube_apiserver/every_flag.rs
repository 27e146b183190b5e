//! Every flag of kube-apiserver is given once.

use std::collections::BTreeSet;
use std::net::TcpListener;

use super::server::{Store, until};
use crate::program::{Program, free_port};

/// The flags of one start, or of the refusals, with their values.
fn section(name: &str) -> impl Iterator<Item = &'static str> {
    let text = include_str!("every_flag.txt").split_once(&format!("[{name}]\n")).unwrap().1;
    text.lines().take_while(|line| !line.is_empty())
}

fn name(flag: &str) -> &str {
    flag.trim_start_matches('-').split('=').next().unwrap()
}

#[test]
fn no_flag_is_left_out() {
    let upstream = include_str!("../../../src/config/table/kube-apiserver-1.37-flags.txt").lines();
    let upstream: BTreeSet<&str> = upstream.filter(|line| !line.starts_with('#')).collect();
    let given = ["needed", "flags", "files", "refused"].into_iter().flat_map(section).map(name);
    assert_eq!(given.collect::<BTreeSet<_>>(), upstream);
}

#[tokio::test]
async fn the_server_starts_with_every_flag() {
    let store = Store::start();
    // Stands for webhooks and the token issuer, and answers nobody.
    let backend = TcpListener::bind("127.0.0.1:0").unwrap();
    let backend = format!("https://{}", backend.local_addr().unwrap());
    let webhook = format!(
        "{{apiVersion: v1, kind: Config, current-context: a, contexts: [{{name: a, context: {{cluster: a, user: a}}}}], \
         clusters: [{{name: a, cluster: {{server: '{backend}'}}}}], users: [{{name: a, user: {{}}}}]}}"
    );
    let of =
        |kind: &str, rest: &str| format!("{{apiVersion: apiserver.config.k8s.io/v1, kind: {kind}, {rest}}}");
    for (name, text) in [
        ("webhook", webhook),
        ("empty", String::new()),
        ("policy", "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: None}]}".to_owned()),
        ("labels", "apiserver_request_total,verb: GET,LIST".to_owned()),
        ("admission", of("AdmissionConfiguration", "plugins: []")),
        ("authentication", of("AuthenticationConfiguration", "jwt: []")),
        ("authorization", of("AuthorizationConfiguration", "authorizers: [{type: RBAC, name: rbac}]")),
        (
            "encryption",
            of("EncryptionConfiguration", "resources: [{resources: [secrets], providers: [{identity: {}}]}]"),
        ),
    ] {
        std::fs::write(store.file(name), text).unwrap();
    }
    for start in ["flags", "files"] {
        let port = free_port();
        let flags = section("needed").chain(section(start)).collect::<Vec<_>>().join(" ");
        let flags = flags.replace("PORT", &port.to_string()).replace("STORE", &store.port.to_string());
        let server = store.serve_exactly(&flags.replace("BACKEND", &backend), port);
        until("readiness", async || server.admin.get("/readyz").await.text == "ok").await;
        if start == "flags" {
            let warnings =
                server.running.said.matches("--watch-cache has no effect: there is no watch cache");
            assert_eq!(warnings.count(), 1, "{}", server.running.said);
        }
    }
}

#[test]
fn a_flag_that_cannot_be_honoured_is_refused_by_name() {
    let program = Program::new();
    for flag in section("refused") {
        let outcome = program.kube_apiserver(&[flag]);
        assert_eq!(outcome.code, Some(1), "{flag}");
        assert!(outcome.stderr.contains(&format!("--{} is not supported", name(flag))), "{outcome:?}");
    }
}
