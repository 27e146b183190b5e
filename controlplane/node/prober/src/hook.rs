//! The `postStart` and `preStop` hooks.
//!
//! # Invariants
//! - A hook runs once, and without a timeout of its own.
//! - Any HTTP response is a success, whatever its status.
//!
//! Source: kubernetes `pkg/kubelet/lifecycle/handlers.go`.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use keelson_go::quoted;
use serde::Deserialize;
use serde_json::Value;

use crate::http_get::Get;
use crate::spec::{HttpGet, NamedPort};
use crate::transport::NOT_TLS;
use crate::{Hook, Prober};

/// The container of a hook.
#[derive(Clone, Copy, Debug)]
pub struct HookTarget<'a> {
    /// The runtime's ID.
    pub container_id: &'a str,
    /// The name in the pod's spec.
    pub container_name: &'a str,
    /// The pod as `name_namespace(uid)`.
    pub pod: &'a str,
    /// The pod's primary address.
    pub pod_ip: &'a str,
    /// The container's `ports`, or null.
    pub ports: &'a Value,
}

/// A hook that failed. Its texts may hold the command's output, so they do not belong in an event.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct HookError {
    /// The hook, its container and the cause, for the log and for the state `PostStartHookError`.
    pub message: String,
    /// The cause alone.
    pub cause: String,
}

impl Prober {
    /// Runs a hook. A text in the result is the message of a warning event `LifecycleHTTPFallback`.
    ///
    /// # Errors
    /// The command did not exit with 0, or the request got no response.
    /// # Cancel safety
    /// Dropping the future ends the wait; a command runs on until its container stops.
    pub async fn run_hook(&self, hook: &Hook, target: &HookTarget<'_>) -> Result<Option<String>, HookError> {
        let failed = |what: String, cause: String, more: String| HookError {
            message: format!(
                "{what} for Container {} in Pod {} failed - error: {cause}{more}",
                quoted(target.container_name),
                quoted(target.pod)
            ),
            cause,
        };
        if let Some(exec) = &hook.exec {
            let words = exec.command.join(" ");
            let (cause, output) = match self
                .exec
                .exec_sync(target.container_id, &exec.command, Duration::ZERO)
                .await
            {
                Ok(output) if output.exit_code == 0 => return Ok(None),
                Ok(output) => {
                    let stderr = crate::ExecOutput { stdout: Vec::new(), ..output.clone() }.text();
                    (format!("command '{words}' exited with {}: {stderr}", output.exit_code), output.text())
                }
                Err(error) => (error.text(&exec.command, Duration::ZERO), String::new()),
            };
            Err(failed(
                format!("Exec lifecycle hook ([{words}])"),
                cause,
                format!(", message: {}", quoted(&output)),
            ))
        } else if let Some(action) = &hook.http_get {
            let what = format!("HTTP lifecycle hook ({})", action.path);
            request(action, target).await.map_err(|cause| failed(what, cause, String::new()))
        } else if let Some(sleep) = &hook.sleep {
            self.clock.sleep(Duration::from_secs(sleep.seconds)).await;
            Ok(None)
        } else {
            let cause =
                "invalid handler: a hook needs exec, httpGet or sleep; tcpSocket is not supported".to_owned();
            Err(HookError { message: format!("Cannot run handler: {cause}"), cause })
        }
    }
}

/// Old kubelets ignored `scheme`, so manifests ask for HTTPS of servers that have none: those get a second request.
async fn request(action: &HttpGet, target: &HookTarget<'_>) -> Result<Option<String>, String> {
    let ports = Vec::<NamedPort>::deserialize(target.ports).unwrap_or_default();
    let get = Get::new(action, target.pod_ip, &ports, "lifecycle")?;
    let answered = AtomicBool::new(false);
    match get.send(&answered).await {
        Ok(_) => Ok(None),
        Err(cause) if cause.ends_with(NOT_TLS) => {
            let plain = get.in_plain_text();
            plain.send(&answered).await.map_err(|_| cause)?;
            let address = plain.address;
            Ok(Some(format!(
                "request to HTTPS lifecycle hook {address} got HTTP response, retry with HTTP succeeded"
            )))
        }
        Err(cause) => Err(cause),
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use serde_json::json;

    use super::*;
    use crate::ExecOutput;
    use crate::testing::{Rig, Server, closed_port, response};

    async fn run(rig: &Rig, handler: Value, port: u16) -> Result<Option<String>, HookError> {
        let ports = json!([{"name": "web", "containerPort": port}]);
        let target = HookTarget {
            container_id: "id",
            container_name: "c",
            pod: "p_n(u)",
            pod_ip: "127.0.0.1",
            ports: &ports,
        };
        rig.prober.run_hook(&Hook::decode(&handler).unwrap(), &target).await
    }

    #[tokio::test]
    async fn a_failed_command_is_told_with_its_output() {
        let rig =
            Rig::new(Ok(ExecOutput { exit_code: 3, stdout: b"out\n".to_vec(), stderr: b"err".to_vec() }));
        let error = run(&rig, json!({"exec": {"command": ["sh", "x"]}}), 0).await.unwrap_err();
        assert_eq!(
            error.message,
            "Exec lifecycle hook ([sh x]) for Container \"c\" in Pod \"p_n(u)\" failed - error: \
             command 'sh x' exited with 3: err, message: \"out\\nerr\""
        );
        assert_eq!(rig.commands(), ["sh x within 0ns"]);
    }

    #[tokio::test]
    async fn any_response_passes_and_none_fails() {
        let (rig, handler) = (Rig::default(), json!({"httpGet": {"port": "web", "path": "/stop"}}));
        let server = Server::http(|_| response(500, "", "")).await;
        assert_eq!(run(&rig, handler.clone(), server.port).await, Ok(None));
        assert!(server.requests()[0].ends_with("User-Agent: kube-lifecycle/1.37"));
        let (_held, closed) = closed_port();
        let message = run(&rig, handler, closed).await.unwrap_err().message;
        assert!(
            message.starts_with("HTTP lifecycle hook (/stop) for") && message.ends_with("refused"),
            "{message}"
        );
    }

    #[tokio::test]
    async fn https_falls_back_to_http_without_credentials() {
        let server = Server::http(|_| response(200, "", "")).await;
        let headers = json!([{"name": "Authorization", "value": "Bearer t"}]);
        let handler = json!({"httpGet": {"port": "web", "scheme": "HTTPS", "httpHeaders": headers}});
        let event = run(&Rig::default(), handler, server.port).await.unwrap().unwrap();
        assert!(event.ends_with("retry with HTTP succeeded"), "{event}");
        assert!(matches!(&server.requests()[..], [only] if !only.contains("Bearer")));
    }

    #[tokio::test]
    async fn a_sleep_takes_its_seconds() {
        let rig = Rig::default();
        let mut sleep = std::pin::pin!(run(&rig, json!({"sleep": {"seconds": 5}}), 0));
        for seconds in [4, 1] {
            assert_eq!(sleep.as_mut().now_or_never(), None);
            rig.advance(seconds).await;
        }
        assert_eq!(sleep.await, Ok(None));
    }
}
