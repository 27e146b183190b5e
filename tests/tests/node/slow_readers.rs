//! Readers that stall in the streaming and large calls of the store, the API server and the node's port, all at once.

use std::path::Path;
use std::process::Stdio;

use keelson_edge::tls::{ClientTls, TlsSettings};
use keelson_tests::frames::{Call, large_store_calls, read_part};
use serde_json::json;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

use crate::harness::{ADDRESS, Cluster, NODE, block_on, own_world, pod, text};

trait Socket: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Socket for T {}

/// A connection to a Unix socket, or to `HOST:PORT` as the user of a kubeconfig.
async fn connect(address: &str, user: &Path) -> Box<dyn Socket> {
    if address.starts_with('/') {
        return Box::new(UnixStream::connect(address).await.unwrap());
    }
    let tls = ClientTls::load(TlsSettings {
        cert_file: Some(user.with_extension("crt")),
        key_file: Some(user.with_extension("key")),
        insecure_skip_verify: true,
        ..TlsSettings::default()
    });
    Box::new(tls.unwrap().connect("localhost", TcpStream::connect(address).await.unwrap()).await.unwrap())
}

#[test]
fn no_stalled_reader_of_any_port_delays_another_client() {
    own_world(|| {
        let cluster = Cluster::up(&[]);
        let namespace = cluster.namespace();
        let name = &namespace.name;
        let script = "yes $(seq -s, 200) | head -c 8000000 | tee /tmp/index.html; echo; echo done; exec httpd -f -h /tmp";
        let talker = namespace.run(&pod("talker", script));
        namespace.logs_until("talker --tail=1", "done");
        for number in 0..20 {
            let metadata = json!({ "name": format!("c{number}") });
            namespace.create(&json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": { "a": "x".repeat(400_000) } }));
        }
        // Two users of one priority level, which is not exempt.
        let [slow, other] =
            ["slow", "other"].map(|user| cluster.issue(user, &format!("/O=readers/CN={user}")));
        namespace.kubectl("create clusterrolebinding readers --clusterrole=cluster-admin --group=readers");

        let store = cluster.kubeconfig().with_file_name("../store.sock").display().to_string();
        let node = format!("{ADDRESS}:10250");
        let objects = format!("/api/v1/namespaces/{name}");
        let log = format!("/containerLogs/{name}/talker/app");
        let mut calls: Vec<_> = large_store_calls(&format!("/registry/configmaps/{name}"))
            .into_iter()
            .map(|call| (&*store, call))
            .collect();
        let of_api = [
            format!("{objects}/configmaps"),
            format!("{objects}/configmaps?limit=10"),
            format!("{objects}/configmaps/c0"),
            format!("{objects}/configmaps?watch=1"),
            format!("{objects}/pods/talker/log?follow=true"),
            format!("{objects}/pods/talker/proxy/"),
            format!("/api/v1/nodes/{NODE}/proxy{log}"),
            "/openapi/v2".to_owned(),
            "/metrics".to_owned(),
        ];
        calls.extend(of_api.map(|path| ("127.0.0.1:6443", Call::get(&path))));
        let of_node = [&log, &format!("{log}?follow=true"), "/pods", "/stats/summary", "/metrics/cadvisor"];
        calls.extend(of_node.map(|path| (&*node, Call::get(path))));

        // An upgraded connection, whose output fills a pipe.
        let mut exec =
            namespace.command("exec talker -- cat /dev/zero").stdout(Stdio::piped()).spawn().unwrap();
        let _stalled = block_on(async {
            let mut stalled = Vec::new();
            for (address, call) in &calls {
                stalled.push(read_part(connect(address, &slow).await, call, 12, 1).await);
            }
            // Calls take turns, so the sockets fill while another client reads several times as much as one holds, from each port.
            for port in calls.chunk_by(|one, next| one.0 == next.0) {
                let (address, largest) = &port[0];
                read_part(connect(address, &other).await, largest, 4, 32_000_000).await;
            }
            for (address, call) in &calls {
                // More than any refusal has.
                read_part(connect(address, &other).await, call, 1, 1000).await;
            }
            stalled
        });
        assert_eq!(namespace.exec("talker", "hostname -i"), text(&talker["status"]["podIP"]));
        namespace.run(&pod("later", "exec idle"));
        exec.kill().and_then(|()| exec.wait()).unwrap();
    });
}
