//! `/containerLogs`: the options, the choice of the container's instance, and the kubelet's errors.
//!
//! # Invariants
//! - As with the kubelet, a log that the status names and the node no longer has is a response 200 whose text says so.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/server/server.go` (`getContainerLogs`), `pkg/kubelet/kubelet_pods.go`
//! (`validateContainerLogStatus`), `pkg/apis/core/v1/validation` (`ValidatePodLogOptions`).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use http::StatusCode;
use keelson_client::Timestamp;
use keelson_cri::v1;
use keelson_go::quoted;
use keelson_schema::special::time::{self, Precision};
use serde_json::Value;

use super::decoder::{Selection, Stream};
use super::follower::{self, Follower};
use super::reader::Reader;
use crate::blocking;
use crate::pods::{self, Target, text};
use crate::request::Request;
use crate::response::{self, Refusal, Response, TEXT};
use crate::server::Ports;

const STATUS_LISTS: [&str; 3] = ["containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses"];

/// `PodLogOptions`.
struct LogOptions {
    follow: bool,
    previous: bool,
    tail_lines: Option<u64>,
    selection: Selection,
}

impl LogOptions {
    fn parse(request: &Request, now: Timestamp) -> Result<LogOptions, Refusal> {
        let malformed = || Refusal::bad_request(r#"{"message": "Unable to decode query."}"#);
        let invalid =
            || Refusal(StatusCode::UNPROCESSABLE_ENTITY, r#"{"message": "Invalid request."}"#.to_owned());
        let flag = |name| {
            request.first(name).is_some_and(|value| value != "0" && !value.eq_ignore_ascii_case("false"))
        };
        let number = |text: Option<&str>, least: u64| {
            let Some(text) = text else { return Ok(None) };
            let number: i64 = text.parse().map_err(|_| malformed())?;
            u64::try_from(number).ok().filter(|number| *number >= least).map(Some).ok_or_else(invalid)
        };
        let tail_lines = match request.first("tail") {
            Some("all") => None,
            Some("") | None => number(request.first("tailLines"), 0)?,
            older => number(older, 0)?,
        };
        let since_time = request.first("sinceTime").filter(|text| !text.is_empty());
        let since_time = since_time
            .map(|text| time::parse(text, Precision::Second))
            .transpose()
            .map_err(|_| malformed())?;
        let since = match (since_time, number(request.first("sinceSeconds"), 1)?) {
            (Some(_), Some(_)) => return Err(invalid()),
            (Some(time), None) => Some((time.seconds, time.nanos)),
            (None, seconds) => seconds.map(|seconds| {
                let nanos = now.since(Timestamp::from_seconds(now.seconds())).subsec_nanos();
                (now.seconds().saturating_sub_unsigned(seconds), nanos)
            }),
        };
        let stream = match (request.first("stream"), tail_lines) {
            (None | Some("All"), _) => None,
            (Some("Stdout"), None) => Some(Stream::Stdout),
            (Some("Stderr"), None) => Some(Stream::Stderr),
            _ => return Err(invalid()),
        };
        let bytes_max = number(request.first("limitBytes"), 1)?;
        let selection = Selection { since, stream, timestamps: flag("timestamps"), bytes_max };
        Ok(LogOptions { follow: flag("follow"), previous: flag("previous"), tail_lines, selection })
    }
}

pub(crate) async fn serve(
    ports: &Ports,
    pod_logs_dir: &Path,
    target: Target<'_>,
    request: &Request,
) -> Result<Response, Refusal> {
    let options = LogOptions::parse(request, ports.clock.now())?;
    let (pod_name, name) = (quoted(target.pod), quoted(target.container));
    let pod = ports.node.pod(target.namespace, target.pod).await;
    let pod = pod.ok_or_else(|| Refusal::not_found(format!("pod {pod_name} does not exist")))?;
    if pods::container_spec(&pod, target.container).is_none() {
        return Err(Refusal::not_found(format!("container {name} not found in pod {pod_name}")));
    }
    let id = instance(&pod, target, options.previous).map_err(Refusal::bad_request)?;
    let container_id = id.split_once("://").map_or(id, |(_, id)| id).to_owned();
    let found =
        ports.runtime.container_status(v1::ContainerStatusRequest { container_id, verbose: false }).await;
    let Some(status) = found.ok().and_then(|found| found.status) else {
        return Ok(response::ok(TEXT, format!("unable to retrieve container logs for {id}")));
    };
    let log = log_path(pod_logs_dir, &pod, target, &status);
    // The watch begins before the first read, so that no change falls between them.
    let follower =
        options.follow.then(|| Follower::new(ports.runtime.clone(), Arc::clone(&ports.clock), &log, &status));
    let path = log.clone();
    match blocking(move || Reader::open(&path, options.selection, options.tail_lines, options.follow)).await {
        Ok(reader) => Ok(response::streamed(follower::text(reader, follower))),
        Err(error) => Ok(response::ok(
            TEXT,
            format!("failed to open log file {}: {error}", quoted(&log.to_string_lossy())),
        )),
    }
}

/// The path that the runtime reports, or else the one that it was given.
fn log_path(pod_logs_dir: &Path, pod: &Value, target: Target<'_>, status: &v1::ContainerStatus) -> PathBuf {
    if Path::new(&status.log_path).is_absolute() {
        return status.log_path.clone().into();
    }
    let (uid, attempt) =
        (text(&pod["metadata"]["uid"]), status.metadata.as_ref().map_or(0, |metadata| metadata.attempt));
    pod_logs_dir.join(format!("{}_{}_{uid}/{}/{attempt}.log", target.namespace, target.pod, target.container))
}

/// The ID of the instance whose log is meant.
fn instance<'a>(pod: &'a Value, target: Target<'_>, previous: bool) -> Result<&'a str, String> {
    let subject = format!("container {} in pod {}", quoted(target.container), quoted(target.pod));
    let status = pods::named(&pod["status"], &STATUS_LISTS, target.container);
    let status = status.ok_or_else(|| format!("{subject} is not available"))?;
    let id = |of: &'a Value| of["containerID"].as_str().filter(|id| !id.is_empty());
    let (state, last) = (&status["state"], &status["lastState"]["terminated"]);
    if previous {
        return id(last).ok_or_else(|| format!("previous terminated {subject} not found"));
    }
    if state["running"].is_object() {
        return Ok(text(&status["containerID"]));
    }
    if state["terminated"].is_object() || last.is_object() {
        return id(&state["terminated"]).or(id(last)).ok_or_else(|| format!("{subject} is terminated"));
    }
    Err(match text(&state["waiting"]["reason"]) {
        _ if !state["waiting"].is_object() => format!("{subject} is waiting to start - no logs yet"),
        "ErrImagePull" => format!("{subject} is waiting to start: image can't be pulled"),
        "ImagePullBackOff" => format!("{subject} is waiting to start: trying and failing to pull image"),
        reason => format!("{subject} is waiting to start: {reason}"),
    })
}
