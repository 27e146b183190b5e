//! `/healthz` and its checks.
//!
//! # Invariants
//! - The reason of a failure is shown only at the check's own path.
//!
//! Source: k8s.io/apiserver `server/healthz`.

use std::fmt::Write;

use crate::node::Node;
use crate::request::Request;
use crate::response::{self, Refusal, Response, TEXT};

/// The kubelet's checks. `log` tests that its log can be flushed; ours has no buffer.
const CHECKS: [&str; 3] = ["ping", "log", "syncloop"];

/// Serves all checks, or the one that `path` names.
pub(crate) fn serve(node: &dyn Node, path: &[&str], request: &Request) -> Result<Response, Refusal> {
    let run = |check: &str| if check == "syncloop" { node.health() } else { Ok(()) };
    match path {
        [] => {}
        [check] if CHECKS.contains(check) => {
            run(check).map_err(|why| Refusal::internal(format!("internal server error: {why}\n")))?;
            return Ok(response::ok(TEXT, "ok"));
        }
        _ => return Err(Refusal::no_route()),
    }
    let (mut report, mut is_healthy) = (String::new(), true);
    for check in CHECKS {
        let (mark, result) = match run(check) {
            _ if request.all("exclude").any(|excluded| excluded == check) => ('+', "excluded: ok"),
            Ok(()) => ('+', "ok"),
            Err(_) => ('-', "failed: reason withheld"),
        };
        is_healthy &= mark == '+';
        writeln!(report, "[{mark}]{check} {result}").expect("a string takes everything");
    }
    match (is_healthy, request.first("verbose")) {
        (false, _) => Err(Refusal::internal(format!("{report}healthz check failed\n"))),
        (true, Some(_)) => Ok(response::ok(TEXT, format!("{report}healthz check passed\n"))),
        (true, None) => Ok(response::ok(TEXT, "ok")),
    }
}
