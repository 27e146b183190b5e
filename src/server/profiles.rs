//! Profiles under `/debug/pprof/`, behind `--enable-pprof`.
//!
//! Samples are taken by SIGPROF, a hundred for each second of CPU time as in Go. The handler walks the stack with the
//! unwinder of the C runtime; a sample whose program counter is inside that runtime is dropped, since it may hold the
//! very locks that the walk needs.
//!
//! # Invariants
//! - Off unless asked for.
//! - One profile at a time.
//! - Whoever reaches the port may ask, as with etcd, so it belongs on closed networks only.
//!
//! Source: Go `net/http/pprof` for paths, parameters and headers. What profiles the Go runtime alone is answered with 501 and
//! what to use instead.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::RawQuery;
use axum::response::Response;
use axum::routing::any;
use http::StatusCode;
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE, HeaderName, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use keelson_api::clock::Clock;
use tokio::sync::Mutex;

use super::profile_proto::encode;

/// Samples for each second of CPU time.
const FREQUENCY: i32 = 100;
/// Length of a profile where none is given, and the longest.
const SECONDS: u64 = 30;
const SECONDS_MAX: u64 = 600;
/// Libraries in which samples are dropped: they may hold locks that the stack walk needs.
const BLOCKLIST: [&str; 4] = ["libc", "libgcc", "pthread", "vdso"];

/// One at a time: there is one signal.
static RUNNING: Mutex<()> = Mutex::const_new(());

/// Profiles of a Go runtime, with what to look at instead.
const ELSEWHERE: [(&str, &str); 6] = [
    ("allocs", "heaptrack, or memory figures in /metrics (process_*)"),
    ("block", "/debug/pprof/profile for CPU time, perf trace -s for time in system calls"),
    ("heap", "heaptrack, or memory figures in /metrics (process_*)"),
    ("mutex", "perf lock, perf trace -s -e futex"),
    ("threadcreate", "/debug/pprof/goroutine?debug=1, which lists the threads"),
    ("trace", "the traces of --enable-distributed-tracing, or perf trace"),
];

/// The paths.
pub(super) fn router(clock: Arc<dyn Clock>) -> Router {
    let mut router = Router::new()
        .route("/debug/pprof", any(|| async { moved() }))
        .route("/debug/pprof/", any(|| async { index() }))
        .route(
            "/debug/pprof/profile",
            any(move |RawQuery(query): RawQuery| async move { profile(query, &*clock).await }),
        )
        .route("/debug/pprof/cmdline", any(|| async { text(StatusCode::OK, cmdline()) }))
        // Addresses are resolved in the profile already; this says that asking is allowed.
        .route("/debug/pprof/symbol", any(|| async { text(StatusCode::OK, "num_symbols: 1\n".to_owned()) }))
        .route("/debug/pprof/goroutine", any(|RawQuery(query): RawQuery| async { threads(query) }))
        .route(
            "/debug/pprof/{unknown}",
            any(|| async { text(StatusCode::NOT_FOUND, "Unknown profile\n".to_owned()) }),
        );
    for (name, instead) in ELSEWHERE {
        let answer = format!("{name}: a profile of the Go runtime, which is not here; use {instead}\n");
        router = router.route(
            &format!("/debug/pprof/{name}"),
            any(move || async move { text(StatusCode::NOT_IMPLEMENTED, answer.clone()) }),
        );
    }
    router
}

fn with(status: StatusCode, headers: &[(HeaderName, &'static str)], body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    for (name, value) in headers {
        response.headers_mut().insert(name.clone(), HeaderValue::from_static(value));
    }
    response
}

fn text(status: StatusCode, body: String) -> Response {
    let headers = [(CONTENT_TYPE, "text/plain; charset=utf-8"), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
    with(status, &headers, body)
}

fn moved() -> Response {
    with(StatusCode::TEMPORARY_REDIRECT, &[(http::header::LOCATION, "/debug/pprof/")], Body::empty())
}

fn index() -> Response {
    let line = |name: &str, what: &str| format!("<li><a href='{name}'>{name}</a>: {what}</li>\n");
    let here = [
        line("profile?seconds=30", "CPU time, for <code>go tool pprof</code>"),
        line("goroutine?debug=1", "the threads by name"),
        line("cmdline", "the command line"),
    ];
    let elsewhere = ELSEWHERE.map(|(name, instead)| line(name, &format!("not here; use {instead}")));
    let page = format!(
        "<html>\n<head><title>/debug/pprof/</title></head>\n<body>\n<p>/debug/pprof/</p>\n<ul>\n{}{}</ul>\n</body>\n</html>\n",
        here.concat(),
        elsewhere.concat()
    );
    let headers = [(CONTENT_TYPE, "text/html; charset=utf-8"), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
    with(StatusCode::OK, &headers, page)
}

fn parameter(query: Option<&str>, name: &str) -> Option<u64> {
    let pairs = query?.split('&').filter_map(|pair| pair.split_once('='));
    pairs.filter(|(found, _)| *found == name).find_map(|(_, value)| value.parse().ok())
}

async fn profile(query: Option<String>, clock: &dyn Clock) -> Response {
    let seconds = parameter(query.as_deref(), "seconds").filter(|seconds| *seconds > 0).unwrap_or(SECONDS);
    let length = Duration::from_secs(seconds.min(SECONDS_MAX));
    let refused = |why: &dyn std::fmt::Display| {
        text(StatusCode::INTERNAL_SERVER_ERROR, format!("Could not enable CPU profiling: {why}\n"))
    };
    let Ok(_running) = RUNNING.try_lock() else { return refused(&"cpu profiling already in use") };
    let sampling = pprof::ProfilerGuardBuilder::default().frequency(FREQUENCY).blocklist(&BLOCKLIST).build();
    let sampling = match sampling {
        Ok(sampling) => sampling,
        Err(error) => return refused(&error),
    };
    clock.sleep(length).await;
    // Names of functions are read from the program, which takes a moment.
    let encoded = tokio::task::spawn_blocking(move || {
        let report = sampling.report().build();
        drop(sampling);
        report.map(|report| encode(&report, length, FREQUENCY))
    });
    match encoded.await {
        Ok(Ok(Ok(bytes))) => {
            let headers = [
                (CONTENT_TYPE, "application/octet-stream"),
                (CONTENT_DISPOSITION, "attachment; filename=\"profile\""),
                (X_CONTENT_TYPE_OPTIONS, "nosniff"),
            ];
            with(StatusCode::OK, &headers, bytes)
        }
        Ok(Ok(Err(error))) => refused(&error),
        Ok(Err(error)) => refused(&error),
        Err(error) => refused(&error),
    }
}

/// The arguments as the process got them, with a zero byte between.
fn cmdline() -> String {
    std::env::args_os().map(|argument| argument.to_string_lossy().into_owned()).collect::<Vec<_>>().join("\0")
}

/// There are no goroutines; with `debug=1` the threads are listed.
fn threads(query: Option<String>) -> Response {
    if parameter(query.as_deref(), "debug").unwrap_or(0) == 0 {
        return text(
            StatusCode::NOT_IMPLEMENTED,
            "there are no goroutines here; ?debug=1 lists the threads\n".to_owned(),
        );
    }
    let tasks = std::fs::read_dir("/proc/self/task").into_iter().flatten().filter_map(Result::ok);
    let mut lines: Vec<String> = tasks
        .map(|task| {
            let name = std::fs::read_to_string(task.path().join("comm")).unwrap_or_default();
            format!("{} {}\n", task.file_name().to_string_lossy(), name.trim())
        })
        .collect();
    lines.sort();
    text(StatusCode::OK, format!("threads: {}\n{}", lines.len(), lines.concat()))
}
