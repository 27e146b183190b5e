//! The small routes, the refusals of streams, and the ports.

use serde_json::{Value, json};

use crate::request::Request;
use crate::testkit::{World, read};
use crate::{Server, StartError};

#[tokio::test]
async fn pods_and_settings_are_shown() {
    let world = World::new();
    let get = async |path| serde_json::from_str::<Value>(&world.get(path).await.1).unwrap();
    let (pods, running) = (get("/pods").await, get("/runningpods/").await);
    assert_eq!((&pods["kind"], &pods["items"][0]), (&json!("PodList"), &world.state().pod));
    assert_eq!(
        running["items"][0]["metadata"],
        json!({ "name": "web", "namespace": "default", "uid": "u1" })
    );
    assert_eq!(
        running["items"][0]["spec"]["containers"],
        json!([{ "name": "app", "image": "busybox", "resources": {} }])
    );
    assert_eq!(get("/configz").await, json!({ "kubeletconfig": { "maxPods": 110 } }));
    assert_eq!(world.ask("token-admin", "POST /pods").await.0, 405);
}

#[tokio::test]
async fn the_open_port_serves_health_and_nothing_else() {
    let world = World::new();
    let get = async |path| {
        let request = Request::new(http::Request::get(path).body(()).unwrap().into_parts().0);
        read(world.routes.serve_health(&request)).await
    };
    assert_eq!(get("/healthz").await, (200, "ok".to_owned()));
    assert_eq!(
        get("/healthz?verbose").await.1,
        "[+]ping ok\n[+]log ok\n[+]syncloop ok\nhealthz check passed\n"
    );
    for path in ["/pods", "/configz", "/metrics", "/healthz/other"] {
        assert_eq!(get(path).await.0, 404, "{path}");
    }
    world.state().health = Err("stuck".to_owned());
    let failed = "[+]ping ok\n[+]log ok\n[-]syncloop failed: reason withheld\nhealthz check failed\n";
    assert_eq!(get("/healthz").await, (500, failed.to_owned()));
    assert_eq!(get("/healthz/syncloop").await, (500, "internal server error: stuck\n".to_owned()));
    assert_eq!(get("/healthz?exclude=syncloop").await.0, 200);
}

#[tokio::test]
async fn commands_are_run_or_refused_in_the_kubelets_words() {
    let world = World::new();
    for (line, code, text) in [
        ("POST /run/default/web/app?cmd=echo+a", 200, "echo,a!"),
        ("POST /run/default/web/u1/app?cmd=false", 500, "command 'false' exited with 1: !"),
        ("POST /run/default/web/u2/app?cmd=id", 500, r#"container not found ("app")"#),
        (
            "POST /exec/default/web/app?command=id",
            400,
            "you must specify at least 1 of stdin, stdout, stderr",
        ),
        ("POST /exec/default/other/app?output=1", 404, "pod does not exist"),
        ("POST /exec/default/web/other?output=1", 500, r#"container not found ("other")"#),
        ("POST /exec/default/web/app?output=1", 500, "Upgrade request required\n"),
        ("POST /attach/default/web/other?output=1", 500, "container other not found in pod web_default"),
        ("POST /portForward/default/web/u2", 404, "pod not found"),
    ] {
        assert_eq!(world.ask("token-admin", line).await, (code, text.to_owned()), "{line}");
    }
}

#[tokio::test]
async fn a_port_that_is_taken_is_named_with_its_flag() {
    let world = World::new();
    let (options, ports) = world.server();
    let first = Server::start(options, ports).unwrap();
    let (mut options, ports) = world.server();
    options.healthz_address = Some(([127, 0, 0, 1], first.port()).into());
    let error = Server::start(options, ports).unwrap_err();
    assert!(matches!(error, StartError::Listen { flag: "healthz-port", .. }), "{error}");
}
