//! `/metrics`, with the names, labels and buckets of k8s.io/apiserver `endpoints/metrics/metrics.go`.

use std::sync::Arc;

use crate::edge::loopback::Loopback;
use http::Request;
use keelson_apiserver::edge::Limits;
use keelson_apiserver::store::memory::Memory;

/// The value of a series, whose labels stand in alphabetical order.
fn value(numbers: &str, series: &str) -> Option<f64> {
    numbers.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}

#[tokio::test]
async fn requests_count_in_upstreams_series() {
    let loopback = Loopback::new(Arc::new(Memory::default()), Limits::default()).await;
    let loopback = loopback.with_config_map("a", "b").await;
    let path = "/api/v1/namespaces/n/configmaps";
    for path in ["/a", "/none", "/a?dryRun=All", "", "?watch=true&timeoutSeconds=1"] {
        loopback.get_to_its_end(&format!("/api/v1/namespaces/n/configmaps{path}")).await;
    }
    loopback.get("/api/v1/endpoints").await;
    loopback.get("/api/v1/nothings").await;
    loopback.get("/livez").await;
    let patch = |kind: &str| {
        Request::patch(format!("{path}/a?fieldManager=m")).header("Content-Type", kind).body("{}")
    };
    loopback.ask(patch("application/merge-patch+json").unwrap()).await;
    let (_, numbers) = loopback.get("/metrics").await;
    let of = |family: &str, before: &str, resource: &str, scope: &str, verb: &str| {
        value(
            &numbers,
            &format!(
                "apiserver_{family}{{{before}group=\"\",resource=\"{resource}\",scope=\"{scope}\",subresource=\"\",verb=\"{verb}\",version=\"v1\"}}"
            ),
        )
    };
    let total = |code: u16, dry_run: &str, scope: &str, verb: &str| {
        let before = format!("code=\"{code}\",component=\"apiserver\",dry_run=\"{dry_run}\",");
        of("request_total", &before, "configmaps", scope, verb)
    };
    assert_eq!(total(200, "", "resource", "GET"), Some(1.0), "{numbers}");
    assert_eq!(total(404, "", "resource", "GET"), Some(1.0));
    assert_eq!(total(200, "All", "resource", "GET"), Some(1.0));
    assert_eq!(total(200, "", "namespace", "LIST"), Some(1.0));
    assert_eq!(total(200, "", "namespace", "WATCH"), Some(1.0));
    assert_eq!(total(201, "", "resource", "POST"), Some(1.0));
    assert_eq!(total(200, "", "resource", "PATCH"), Some(1.0));
    let component = "component=\"apiserver\",";
    assert_eq!(of("response_sizes_count", component, "configmaps", "namespace", "LIST"), Some(1.0));
    assert_eq!(of("response_sizes_count", component, "configmaps", "resource", "POST"), None, "reads only");
    assert_eq!(
        of("request_sli_duration_seconds_count", component, "configmaps", "resource", "GET"),
        Some(2.0)
    );
    for (series, expected) in [
        (r#"apiserver_watch_events_total{group="",resource="configmaps",version="v1"}"#, 1.0),
        (r#"apiserver_watch_events_sizes_count{group="",resource="configmaps",version="v1"}"#, 1.0),
        (
            r#"apiserver_requested_deprecated_apis{group="",removed_release="",resource="endpoints",subresource="",version="v1"}"#,
            1.0,
        ),
        (r#"apiserver_resource_objects{group="",resource="configmaps"}"#, 1.0),
        (r#"apiserver_resource_objects{group="apps",resource="deployments"}"#, 0.0),
        (r#"apiserver_storage_objects{resource="deployments.apps"}"#, 0.0),
        (r#"apiserver_current_inflight_requests{request_kind="readOnly"}"#, 1.0),
        (r#"apiserver_current_inflight_requests{request_kind="mutating"}"#, 0.0),
        (
            r#"apiserver_request_total{code="200",component="apiserver",dry_run="",group="",resource="",scope="",subresource="/livez",verb="GET",version=""}"#,
            1.0,
        ),
    ] {
        assert_eq!(value(&numbers, series), Some(expected), "{series}\n{numbers}");
    }
    assert!(!numbers.contains("nothings"), "what is not served makes no series");
    assert!(value(&numbers, "process_resident_memory_bytes").is_some_and(|bytes| bytes > 1e6));
}

#[tokio::test]
async fn buckets_are_upstreams() {
    let loopback = Loopback::new(Arc::new(Memory::default()), Limits::default()).await;
    let loopback = loopback.with_config_map("a", "b").await;
    loopback.get("/api/v1/configmaps").await;
    loopback.get_to_its_end("/api/v1/configmaps?watch=true&timeoutSeconds=1").await;
    let (_, numbers) = loopback.get("/metrics").await;
    let buckets = |family: &str, verb: &str| -> Vec<String> {
        let begin = format!("apiserver_{family}_bucket{{");
        let of = numbers
            .lines()
            .filter(|line| line.starts_with(&begin) && line.contains("configmaps") && line.contains(verb));
        let bucket = |line: &str| line.split("le=\"").nth(1)?.split('"').next().map(str::to_owned);
        of.filter_map(bucket).collect()
    };
    let long = "0.005 0.025 0.05 0.1 0.2 0.4 0.6 0.8 1 1.25 1.5 2 3 4 5 6 8 10 15 20 30 45 60 +Inf";
    assert_eq!(buckets("request_duration_seconds", "\"LIST\"").join(" "), long);
    assert_eq!(buckets("request_sli_duration_seconds", "\"LIST\"").join(" "), long["0.005 0.025 ".len()..]);
    assert_eq!(
        buckets("response_sizes", "\"LIST\"").join(" "),
        "1000 10000 100000 1e+06 1e+07 1e+08 1e+09 +Inf"
    );
    assert_eq!(
        buckets("watch_events_sizes", "").join(" "),
        "1024 2048 4096 8192 16384 32768 65536 131072 +Inf"
    );
}

/// CVE-2020-8552: each new word of a client made a new series.
#[tokio::test]
async fn no_words_of_clients_make_series() {
    let loopback = Loopback::new(Arc::new(Memory::default()), Limits::default()).await;
    let loopback = loopback.with_config_map("a", "b").await;
    let ask = async |at: usize| {
        for (method, path) in [
            ("GET", format!("/api/v1/namespaces/n{at}/configmaps/a{at}?fieldManager=m{at}")),
            ("GET", format!("/api/v1/things{at}")),
            ("GET", format!("/apis/group{at}/v{at}/things{at}")),
            ("GET", format!("/path{at}/{at}")),
            ("GET", format!("/api/v1/namespaces/n/configmaps/a/part{at}")),
            ("GET", format!("/livez/check{at}")),
        ] {
            let request = Request::builder().method(method).uri(path);
            let request =
                request.header("User-Agent", format!("agent{at}/1")).header("Accept", format!("a/b{at}"));
            loopback.ask(request.body("").unwrap()).await;
        }
        let verb = http::Method::from_bytes(format!("VERB{at}").as_bytes()).unwrap();
        let request = Request::builder().method(verb).uri("/api/v1/namespaces");
        loopback.ask(request.body("").unwrap()).await;
        let (_, numbers) = loopback.get("/metrics").await;
        numbers
            .lines()
            .filter(|line| !line.starts_with('#'))
            .map(|line| line.rsplit_once(' ').unwrap().0.to_owned())
            .collect::<Vec<_>>()
    };
    ask(0).await;
    let before = ask(1).await;
    for at in 2..60 {
        ask(at).await;
    }
    let after = ask(60).await;
    let new: Vec<_> = after.iter().filter(|series| !before.contains(series)).collect();
    assert!(new.is_empty(), "{new:#?}");
}
