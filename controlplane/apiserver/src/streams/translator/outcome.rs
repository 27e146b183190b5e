//! The exit status of a remote command.
//!
//! Source: client-go `tools/remotecommand/v4.go`; k8s.io/apiserver `util/proxy/streamtranslator.go` (`codeExitToStatusError`);
//! k8s.io/streaming `pkg/httpstream/spdy/roundtripper.go`.

use bytes::Bytes;
use keelson_schema::go::quoted;
use serde_json::Value;

use super::PROTOCOL;
use crate::StatusError;
use crate::status_error::StatusCause;

/// How a command ended.
pub(super) type Outcome = Result<(), Box<StatusError>>;

/// The message in a kubelet's response that rejects an upgrade.
pub(super) fn reason(body: &Bytes) -> String {
    let status: Option<Value> = serde_json::from_slice(body).ok();
    let told = |name: &str| {
        let told = status.as_ref()?.get(name)?.as_str()?.trim();
        (!told.is_empty()).then(|| told.to_owned())
    };
    let body = String::from_utf8_lossy(body).trim().to_owned();
    let body = || if body.is_empty() { "empty server response".to_owned() } else { body };
    told("message").or_else(|| told("error")).unwrap_or_else(body)
}

/// Converts the kubelet's error stream to the outcome for the client.
pub(super) fn outcome(status: &[u8], version: &str) -> Outcome {
    if status.is_empty() {
        return Ok(());
    }
    let failed = |why: String| Err(Box::new(StatusError::internal(&why)));
    let text = String::from_utf8_lossy(status);
    if !matches!(version, PROTOCOL | "v4.channel.k8s.io") {
        return failed(format!("error executing remote command: {text}"));
    }
    let status: Value = match serde_json::from_slice(status) {
        Ok(status) => status,
        Err(error) => return failed(format!("error stream protocol error: {error} in {}", quoted(&text))),
    };
    match status["status"].as_str() {
        Some("Success") => return Ok(()),
        Some("Failure") => {}
        _ => return failed("error stream protocol error: unknown error".to_owned()),
    }
    if status["reason"] != "NonZeroExitCode" {
        return failed(status["message"].as_str().unwrap_or_default().to_owned());
    }
    let mut causes = status["details"]["causes"].as_array().into_iter().flatten();
    let Some(code) = causes.find(|cause| cause["reason"] == "ExitCode") else {
        return failed("error stream protocol error: no ExitCode cause given".to_owned());
    };
    let code = code["message"].as_str().unwrap_or_default();
    let Ok(code) = code.parse::<u8>() else {
        return failed(format!("error stream protocol error: invalid exit code value {}", quoted(code)));
    };
    let cause = StatusCause { reason: "ExitCode", message: code.to_string(), ..StatusCause::default() };
    let mut ended = StatusError {
        reason: "NonZeroExitCode",
        message: format!(
            "command terminated with non-zero exit code: command terminated with exit code {code}"
        ),
        ..StatusError::default()
    };
    ended.details.get_or_insert_default().causes.push(cause);
    Err(Box::new(ended))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn how_a_command_ended_is_told_in_upstreams_words() {
        let message =
            |status: &str, version| outcome(status.as_bytes(), version).map_err(|error| error.message);
        let v4 = "v4.channel.k8s.io";
        assert_eq!(message(r#"{"status":"Success"}"#, v4), Ok(()));
        assert_eq!(message("", "v2.channel.k8s.io"), Ok(()));
        let ended = r#"{"status":"Failure","reason":"NonZeroExitCode","details":{"causes":[{"reason":"ExitCode","message":"3"}]}}"#;
        let told = "command terminated with non-zero exit code: command terminated with exit code 3";
        assert_eq!(message(ended, v4), Err(told.to_owned()));
        let told = "Internal error occurred: no such thing";
        assert_eq!(message(r#"{"status":"Failure","message":"no such thing"}"#, v4), Err(told.to_owned()));
    }
}
