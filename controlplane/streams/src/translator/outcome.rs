//! The exit status of a remote command.
//!
//! Source: client-go `tools/remotecommand/v4.go`; k8s.io/apiserver `util/proxy/streamtranslator.go` (`codeExitToStatusError`);
//! k8s.io/streaming `pkg/httpstream/spdy/roundtripper.go`.

use keelson_go::quoted;
use serde_json::Value;

use super::PROTOCOL;

/// The end of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Success,
    /// An exit code other than 0.
    Exited(u8),
    /// The command could not be run, or the stream broke.
    Failed(String),
}

impl Outcome {
    /// Converts the backend's error stream, whose format follows from the protocol `version`.
    pub(super) fn of(status: &[u8], version: &str) -> Outcome {
        if status.is_empty() {
            return Outcome::Success;
        }
        let failed = Outcome::Failed;
        let text = String::from_utf8_lossy(status);
        if !matches!(version, PROTOCOL | "v4.channel.k8s.io") {
            return failed(format!("error executing remote command: {text}"));
        }
        let status: Value = match serde_json::from_slice(status) {
            Ok(status) => status,
            Err(error) => {
                return failed(format!("error stream protocol error: {error} in {}", quoted(&text)));
            }
        };
        match status["status"].as_str() {
            Some("Success") => return Outcome::Success,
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
        let invalid =
            |_| failed(format!("error stream protocol error: invalid exit code value {}", quoted(code)));
        code.parse().map_or_else(invalid, Outcome::Exited)
    }

    /// The Status for the client's error channel, with the fields in Go's order.
    pub(super) fn to_status(&self) -> String {
        let failure = r#"{"metadata":{},"status":"Failure""#;
        match self {
            Outcome::Success => r#"{"metadata":{},"status":"Success"}"#.to_owned(),
            Outcome::Exited(code) => {
                let message = "command terminated with non-zero exit code: command terminated with exit code";
                let details = format!(r#"{{"causes":[{{"reason":"ExitCode","message":"{code}"}}]}}"#);
                format!(
                    r#"{failure},"message":"{message} {code}","reason":"NonZeroExitCode","details":{details}}}"#
                )
            }
            Outcome::Failed(why) => {
                let message = json_string(&format!("Internal error occurred: {why}"));
                let cause =
                    if why.is_empty() { String::new() } else { format!(r#""message":{}"#, json_string(why)) };
                let details = format!(r#"{{"causes":[{{{cause}}}]}}"#);
                format!(
                    r#"{failure},"message":{message},"reason":"InternalError","details":{details},"code":500}}"#
                )
            }
        }
    }
}

/// A JSON string as Go writes it, with the characters of HTML escaped.
fn json_string(text: &str) -> String {
    let escape = |text: String, mark: char| text.replace(mark, &format!("\\u{:04x}", u32::from(mark)));
    ['<', '>', '&', '\u{2028}', '\u{2029}'].into_iter().fold(Value::from(text).to_string(), escape)
}

/// The message in a backend's response that rejects an upgrade.
pub(super) fn reason(body: &[u8]) -> String {
    let status: Option<Value> = serde_json::from_slice(body).ok();
    let told = |name: &str| {
        let told = status.as_ref()?.get(name)?.as_str()?.trim();
        (!told.is_empty()).then(|| told.to_owned())
    };
    let body = String::from_utf8_lossy(body).trim().to_owned();
    let body = || if body.is_empty() { "empty server response".to_owned() } else { body };
    told("message").or_else(|| told("error")).unwrap_or_else(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn how_a_command_ended_is_told_in_upstreams_words() {
        let message = |status: &str, version| {
            let status = Outcome::of(status.as_bytes(), version).to_status();
            let status: Value = serde_json::from_str(&status).unwrap();
            if status["status"] == "Success" {
                Ok(())
            } else {
                Err(status["message"].as_str().unwrap().to_owned())
            }
        };
        let v4 = "v4.channel.k8s.io";
        assert_eq!(message(r#"{"status":"Success"}"#, v4), Ok(()));
        assert_eq!(message("", "v2.channel.k8s.io"), Ok(()));
        let ended = r#"{"status":"Failure","reason":"NonZeroExitCode","details":{"causes":[{"reason":"ExitCode","message":"3"}]}}"#;
        let told = "command terminated with non-zero exit code: command terminated with exit code 3";
        assert_eq!(message(ended, v4), Err(told.to_owned()));
        let told = "Internal error occurred: no such <thing>";
        assert_eq!(message(r#"{"status":"Failure","message":"no such <thing>"}"#, v4), Err(told.to_owned()));
    }
}
