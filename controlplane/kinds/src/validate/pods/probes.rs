//! Validation of probes and lifecycle hooks.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`validateProbe`, `validateHandler`, `validateLifecycle`).

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::Context;
use crate::names;

/// Signals a container of Linux can be stopped with, real-time ones aside.
const SIGNALS: [&str; 34] = [
    "SIGABRT",
    "SIGALRM",
    "SIGBUS",
    "SIGCHLD",
    "SIGCLD",
    "SIGCONT",
    "SIGFPE",
    "SIGHUP",
    "SIGILL",
    "SIGINT",
    "SIGIO",
    "SIGIOT",
    "SIGKILL",
    "SIGPIPE",
    "SIGPOLL",
    "SIGPROF",
    "SIGPWR",
    "SIGQUIT",
    "SIGSEGV",
    "SIGSTKFLT",
    "SIGSTOP",
    "SIGSYS",
    "SIGTERM",
    "SIGTRAP",
    "SIGTSTP",
    "SIGTTIN",
    "SIGTTOU",
    "SIGURG",
    "SIGUSR1",
    "SIGUSR2",
    "SIGVTALRM",
    "SIGWINCH",
    "SIGXCPU",
    "SIGXFSZ",
];

pub(super) fn all(out: &mut ErrorList, container: &FieldRef, pod: &Context) {
    let lifecycle = container.get("lifecycle");
    for name in ["postStart", "preStop"] {
        if lifecycle.get(name).is_set() {
            handler(out, &lifecycle.get(name), pod.grace);
        }
    }
    if lifecycle.get("stopSignal").is_set() {
        signal(out, &lifecycle.get("stopSignal"), pod.os);
    }
    for name in ["livenessProbe", "readinessProbe", "startupProbe"] {
        let probe = container.get(name);
        if !probe.is_set() {
            continue;
        }
        common(out, &probe, pod.grace);
        let (successes, grace) = (probe.get("successThreshold"), probe.get("terminationGracePeriodSeconds"));
        if name != "readinessProbe" {
            if successes.number() != 1 {
                out.invalid_value(&successes, successes.number(), "must be 1");
            }
        } else if grace.is_set() {
            out.invalid_value(&grace, grace.number(), "must not be set for readinessProbes");
        }
    }
}

fn common(out: &mut ErrorList, probe: &FieldRef, grace: Option<i64>) {
    handler(out, probe, grace);
    for name in
        ["initialDelaySeconds", "timeoutSeconds", "periodSeconds", "successThreshold", "failureThreshold"]
    {
        out.not_negative(&probe.get(name));
    }
    let own = probe.get("terminationGracePeriodSeconds");
    if own.is_set() && own.number() <= 0 {
        out.invalid_value(&own, own.number(), "must be greater than 0");
    }
}

/// A handler has exactly one action.
fn handler(out: &mut ErrorList, handler: &FieldRef, grace: Option<i64>) {
    let kinds = ["exec", "httpGet", "tcpSocket", "grpc", "sleep"];
    let mut given = kinds.iter().map(|name| handler.get(name)).filter(FieldRef::is_set);
    let Some(first) = kinds.into_iter().find(|name| handler.get(name).is_set()) else {
        return out.required(handler, "must specify a handler type");
    };
    let action = handler.get(first);
    match first {
        "exec" => {
            out.require(&action.get("command"));
        }
        "httpGet" => http(out, &action),
        "tcpSocket" => out.port_or_name(&action.get("port")),
        "grpc" => {
            out.port(&action.get("port"));
            out.one_of_if_set(&action.get("mode"), &["Plaintext", "TLS"]);
        }
        _ => {
            let seconds = action.get("seconds").number();
            if let Some(grace) = grace.filter(|grace| !(0..=*grace).contains(&seconds)) {
                let why = "must be non-negative and less than terminationGracePeriodSeconds";
                out.invalid_value(&action, seconds, format!("{why} ({grace})"));
            }
        }
    }
    given.next();
    given.for_each(|other| out.forbidden(&other, "may not specify more than 1 handler type"));
}

fn http(out: &mut ErrorList, action: &FieldRef) {
    out.require(&action.get("path"));
    out.port_or_name(&action.get("port"));
    let (scheme, protocol, host) = (action.get("scheme"), action.get("protocol"), action.get("host"));
    out.one_of(&scheme, &["HTTP", "HTTPS"]);
    for header in action.get("httpHeaders").items() {
        out.format_of(&action.get("httpHeaders"), header.get("name").str(), names::http_header_name);
    }
    match protocol.str() {
        "HTTP2" if scheme.str() != "HTTP" => out.invalid(&protocol, "is only supported with HTTP (H2C)"),
        "HTTP2" if !host.is_empty() => out.invalid(&host, "must be empty when `protocol` is \"HTTP2\""),
        _ => out.one_of_if_set(&protocol, &["HTTP1", "HTTP2"]),
    }
}

fn signal(out: &mut ErrorList, signal: &FieldRef, os: Option<&str>) {
    match os {
        None => out.forbidden(signal, "may not be set for containers with empty `spec.os.name`"),
        Some("windows") => out.one_of(signal, &["SIGKILL", "SIGTERM"]),
        Some("linux") => {
            let later = (1..=15).map(|number| format!("SIGRTMIN+{number}"));
            let sooner = (1..=14).map(|number| format!("SIGRTMAX-{number}"));
            let ends = ["SIGRTMIN", "SIGRTMAX"].map(str::to_owned);
            let known = SIGNALS.map(str::to_owned).into_iter().chain(later).chain(sooner).chain(ends);
            let mut known: Vec<_> = known.collect();
            known.sort_unstable();
            let known: Vec<_> = known.iter().map(String::as_str).collect();
            out.one_of(signal, &known);
        }
        Some(_) => {}
    }
}
