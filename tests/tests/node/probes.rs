//! Probes and lifecycle hooks of real containers.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use serde_json::{Value, json};

use crate::harness::{self, ADDRESS, Namespace, pod, text, until};

const STATUS: &str = "/status/containerStatuses/0";

/// A probe each second, whose timeout a busy machine does not reach.
fn every_second(mut probe: Value) -> Value {
    probe["periodSeconds"] = json!(1);
    probe["timeoutSeconds"] = json!(30);
    probe
}

#[track_caller]
fn await_event(namespace: &Namespace<'_>, part: &str) {
    until(&format!("an event with {part:?}"), || {
        let messages: Vec<_> =
            namespace.events("a").iter().map(|event| text(&event["message"]).to_owned()).collect();
        messages.iter().any(|message| message.contains(part)).then_some(()).ok_or_else(|| messages.join("\n"))
    });
}

#[test]
fn the_three_probes_decide_on_start_readiness_and_restart() {
    let namespace = harness::shared().namespace();
    let mut app = pod("a", "exec idle");
    let container = &mut app["spec"]["containers"][0];
    container["ports"] = json!([{"name": "web", "containerPort": 8080}]);
    container["startupProbe"] = every_second(json!({"tcpSocket": {"port": "web"}, "failureThreshold": 1000}));
    container["readinessProbe"] =
        every_second(json!({"httpGet": {"port": "web", "path": "/ready"}, "failureThreshold": 1}));
    // It would fail at once if the startup probe did not hold it back.
    container["livenessProbe"] =
        every_second(json!({"httpGet": {"port": 8080, "path": "/alive"}, "failureThreshold": 1}));
    namespace.create(&app);
    let becomes =
        |field: &str, value: Value| namespace.becomes("pods/a", &format!("{STATUS}/{field}"), value);

    await_event(&namespace, "Startup probe failed: dial tcp ");
    becomes("started", json!(false));
    namespace.exec("a", "touch /tmp/alive; httpd -p 8080 -h /tmp");
    becomes("started", json!(true));
    await_event(&namespace, "Readiness probe failed: HTTP probe failed with statuscode: 404");
    namespace.exec("a", "touch /tmp/ready");
    becomes("ready", json!(true));
    namespace.exec("a", "rm /tmp/ready");
    assert_eq!(becomes("ready", json!(false))["status"]["containerStatuses"][0]["restartCount"], 0);

    // The container may be killed before the command has reported its end.
    namespace.try_exec("a", "rm /tmp/alive").ok();
    await_event(&namespace, "Container app failed liveness probe, will be restarted");
    becomes("restartCount", json!(1));
    becomes("started", json!(false));
}

#[test]
fn trap_10_commands_that_time_out_do_not_pile_up() {
    let namespace = harness::shared().namespace();
    let mut app = pod("a", "exec idle");
    let command = ["sh", "-c", "echo >>/tmp/runs; exec sleep 1000"];
    app["spec"]["containers"][0]["readinessProbe"] =
        json!({"exec": {"command": command}, "periodSeconds": 1, "timeoutSeconds": 1});
    namespace.create(&app);
    await_event(&namespace, "timed out after 1s");
    namespace.exec_until("a", "[ $(wc -l </tmp/runs) -ge 4 ] && echo often", "often");
    namespace.exec_until("a", "[ $(pidof sleep | wc -w) -le 1 ] && echo few", "few");
}

#[test]
fn trap_11_a_liveness_command_that_times_out_restarts_the_container() {
    let namespace = harness::shared().namespace();
    let mut app = pod("a", "exec idle");
    app["spec"]["containers"][0]["livenessProbe"] = json!({"exec": {"command": ["sleep", "1000"]}, "periodSeconds": 1, "timeoutSeconds": 1, "failureThreshold": 1});
    namespace.create(&app);
    await_event(&namespace, "Liveness probe failed: command timed out: \"sleep 1000\" timed out after 1s");
    namespace.until("pods/a", "a restart", |app| {
        app["status"]["containerStatuses"][0]["restartCount"].as_u64() > Some(0)
    });
}

#[test]
fn a_container_is_ready_after_its_post_start_and_stops_after_its_pre_stop() {
    let namespace = harness::shared().namespace();
    let listener = TcpListener::bind((ADDRESS, 0)).expect("a port");
    listener.set_nonblocking(true).expect("a listener");
    let port = listener.local_addr().expect("an address").port();
    let mut app = pod("a", "exec idle");
    app["spec"]["terminationGracePeriodSeconds"] = json!(600);
    app["spec"]["containers"][0]["lifecycle"] = json!({
        "postStart": {"exec": {"command": ["sh", "-c", "sleep 1; echo hooked >/tmp/mark"]}},
        "preStop": {"httpGet": {"host": ADDRESS, "port": port, "path": "/drain"}},
    });
    namespace.run(&app);
    assert_eq!(namespace.exec("a", "cat /tmp/mark"), "hooked");

    namespace.delete("pods/a");
    let (mut stream, _) =
        until("the hook's request", || listener.accept().map_err(|error| error.to_string()));
    let lines = BufReader::new(&stream).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    assert_eq!(head[0], "GET /drain HTTP/1.1");
    assert_eq!(namespace.exec("a", "echo running"), "running", "no signal comes before the hook's end");
    stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").expect("the answer");
    namespace.gone("pods/a");
}
