//! The table of paths and methods.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/server/server.go`.

use std::sync::Arc;

use http::{HeaderValue, Method, StatusCode, header};
use serde_json::json;

use crate::access::Access;
use crate::pods::Target;
use crate::request::Request;
use crate::response::{self, Refusal, Response};
use crate::server::{Options, Ports};
use crate::stats::Stats;
use crate::{dial, health, logs, pods, streams};

/// A handler, with the arguments that the path gives it.
enum Route<'a> {
    Health(&'a [&'a str]),
    Pods,
    RunningPods,
    Configz,
    ContainerLogs(Target<'a>),
    Exec(Target<'a>),
    Attach(Target<'a>),
    Run(Target<'a>),
    PortForward(Target<'a>),
    Dial { address: &'a str, port: &'a str },
    Summary,
    Metrics,
    ResourceMetrics,
    CadvisorMetrics,
}

impl<'a> Route<'a> {
    fn of(path: &'a [&'a str]) -> Option<Route<'a>> {
        Some(match path {
            ["healthz", check @ ..] => Route::Health(check),
            ["pods"] => Route::Pods,
            ["runningpods"] => Route::RunningPods,
            ["configz"] => Route::Configz,
            ["containerLogs", rest @ ..] if rest.len() == 3 => Route::ContainerLogs(Target::container(rest)?),
            ["exec", rest @ ..] => Route::Exec(Target::container(rest)?),
            ["attach", rest @ ..] => Route::Attach(Target::container(rest)?),
            ["run", rest @ ..] => Route::Run(Target::container(rest)?),
            ["portForward", rest @ ..] => Route::PortForward(Target::pod(rest)?),
            ["dial", address, port] => Route::Dial { address, port },
            ["stats", "summary"] => Route::Summary,
            ["metrics"] => Route::Metrics,
            ["metrics", "resource"] => Route::ResourceMetrics,
            ["metrics", "cadvisor"] => Route::CadvisorMetrics,
            _ => return None,
        })
    }

    /// The value of the header `Allow`.
    fn methods(&self) -> &'static str {
        match self {
            Route::Run(_) | Route::Dial { .. } => "POST",
            Route::Exec(_) | Route::Attach(_) | Route::PortForward(_) | Route::Summary => "GET, POST",
            Route::Health(_) => "GET, HEAD",
            _ => "GET",
        }
    }
}

/// The state behind both ports.
pub(crate) struct Routes {
    options: Arc<Options>,
    ports: Ports,
    access: Arc<Access>,
    stats: Stats,
}

impl Routes {
    pub(crate) fn new(options: Options, ports: Ports) -> Routes {
        let options = Arc::new(options);
        let access = Access::new(options.node_name.clone(), ports.client.clone(), Arc::clone(&ports.clock));
        Routes { stats: Stats::new(Arc::clone(&options)), options, ports, access: Arc::new(access) }
    }

    /// Answers a request to the HTTPS port.
    pub(crate) async fn serve(&self, request: Request) -> Response {
        if let Some(address) = self.access.api_server_address(&request) {
            self.ports.node.api_server_is_at(address);
        }
        if let Err(refusal) = self.access.check(&request).await {
            return refusal.into_response();
        }
        let path = request.path();
        let Some(route) = Route::of(&path) else { return Refusal::no_route().into_response() };
        let methods = route.methods();
        if !methods.split(", ").any(|method| request.parts.method == *method) {
            let why = "Method Not Allowed".to_owned();
            let mut response = Refusal(StatusCode::METHOD_NOT_ALLOWED, why).into_response();
            response.headers_mut().insert(header::ALLOW, HeaderValue::from_static(methods));
            return response;
        }
        self.handle(route, &request).await.unwrap_or_else(Refusal::into_response)
    }

    /// Answers a request to the port without access control.
    pub(crate) fn serve_health(&self, request: &Request) -> Response {
        let response = match (request.path().as_slice(), &request.parts.method) {
            (["healthz", check @ ..], &(Method::GET | Method::HEAD)) => {
                health::serve(&*self.ports.node, check, request)
            }
            _ => Err(Refusal::no_route()),
        };
        response.unwrap_or_else(Refusal::into_response)
    }

    async fn handle(&self, route: Route<'_>, request: &Request) -> Result<Response, Refusal> {
        let ports = &self.ports;
        match route {
            Route::Health(check) => health::serve(&*ports.node, check, request),
            Route::Pods => Ok(pods::bound(ports).await),
            Route::RunningPods => pods::running(ports).await,
            Route::Configz => Ok(response::json(&json!({ "kubeletconfig": self.options.configuration }))),
            Route::ContainerLogs(target) => {
                logs::route::serve(ports, &self.options.pod_logs_dir, target, request).await
            }
            Route::Exec(target) => streams::exec(ports, target, request).await,
            Route::Attach(target) => streams::attach(ports, target, request).await,
            Route::Run(target) => streams::run(ports, target, request).await,
            Route::PortForward(target) => streams::port_forward(ports, target, request).await,
            Route::Dial { address, port } => dial::serve(ports, address, port, request).await,
            Route::Summary => self.stats.summary(ports, request).await,
            Route::Metrics => Ok(self.stats.kubelet_metrics(ports).await),
            Route::ResourceMetrics => Ok(self.stats.resource_metrics(ports).await),
            Route::CadvisorMetrics => self.stats.cadvisor_metrics(ports).await,
        }
    }
}

#[cfg(test)]
#[path = "routes_test.rs"]
mod tests;
