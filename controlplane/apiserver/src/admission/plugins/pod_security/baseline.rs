//! The checks of the `baseline` Pod Security Standard, which keep a pod from reaching its node.
//!
//! Source: k8s.io/pod-security-admission `policy/check_*.go`.

use std::collections::BTreeSet;

use keelson_schema::go::quoted as as_go;
use keelson_schema::{Object, Value};

use super::checks::Violation;
use super::subject::{Subject, containers, plural, quoted, setters, sorted};
use crate::admission::tree::{entries, is_true, list, structs, text};

/// The default capabilities of a container.
const CAPABILITIES: [&str; 13] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];
/// Safe (namespaced) sysctls, with the minor version that first allowed each.
const SYSCTLS: [(u32, &str); 14] = [
    (0, "kernel.shm_rmid_forced"),
    (0, "net.ipv4.ip_local_port_range"),
    (0, "net.ipv4.tcp_syncookies"),
    (0, "net.ipv4.ping_group_range"),
    (0, "net.ipv4.ip_unprivileged_port_start"),
    (27, "net.ipv4.ip_local_reserved_ports"),
    (29, "net.ipv4.tcp_keepalive_time"),
    (29, "net.ipv4.tcp_fin_timeout"),
    (29, "net.ipv4.tcp_keepalive_intvl"),
    (29, "net.ipv4.tcp_keepalive_probes"),
    (32, "net.ipv4.tcp_rmem"),
    (32, "net.ipv4.tcp_wmem"),
    (37, "net.ipv4.tcp_slow_start_after_idle"),
    (37, "net.ipv4.tcp_notsent_lowat"),
];
const SE_LINUX_TYPES: [&str; 5] =
    ["", "container_t", "container_init_t", "container_kvm_t", "container_engine_t"];
const APP_ARMOR: &str = "container.apparmor.security.beta.kubernetes.io/";
const SECCOMP_OF_POD: &str = "seccomp.security.alpha.kubernetes.io/pod";
const SECCOMP_OF_CONTAINER: &str = "container.seccomp.security.alpha.kubernetes.io/";

pub(super) fn app_armor(pod: &Subject<'_>) -> Option<Violation> {
    let bad = |profile: Option<&Value>| {
        let kind = profile?.as_object()?.str("type").unwrap_or_default();
        (!matches!(kind, "RuntimeDefault" | "Localhost")).then(|| kind.to_owned())
    };
    let of_container = |container: &Object| bad(container.at(&["securityContext", "appArmorProfile"]));
    let of_pod = bad(pod.at(&["securityContext", "appArmorProfile"]));
    let names = pod.named(|container| of_container(container).is_some());
    let kinds = of_pod.clone().into_iter().chain(pod.containers().filter_map(of_container));
    let mut values: Vec<String> = kinds.collect::<BTreeSet<_>>().into_iter().collect();
    let is_allowed =
        |value: &str| value.is_empty() || value == "runtime/default" || value.starts_with("localhost/");
    let annotations = entries(pod.whole, &["metadata", "annotations"]);
    let bad = annotations.filter(|(key, value)| key.starts_with(APP_ARMOR) && !is_allowed(value));
    let bad: Vec<String> = bad.map(|(key, value)| format!("{key}={}", as_go(value))).collect();
    let mut who: Vec<String> = setters(of_pod.is_some(), &names).into_iter().collect();
    if !bad.is_empty() {
        who.push(plural(bad.len(), "annotation", "annotations").to_owned());
        values.extend(bad);
    }
    (!who.is_empty()).then(|| Violation {
        reason: plural(values.len(), "forbidden AppArmor profile", "forbidden AppArmor profiles"),
        detail: format!("{} must not set AppArmor profile type to {}", who.join(" and "), quoted(&values)),
    })
}

pub(super) fn capabilities(pod: &Subject<'_>) -> Option<Violation> {
    let added = |container| {
        let added = list(container, &["securityContext", "capabilities", "add"]).iter();
        added.filter_map(Value::as_str).filter(|name| !CAPABILITIES.contains(name))
    };
    let names = pod.named(|container| added(container).next().is_some());
    (!names.is_empty()).then(|| Violation {
        reason: "non-default capabilities",
        detail: format!(
            "{} must not include {} in securityContext.capabilities.add",
            containers(&names),
            quoted(&sorted(pod.containers().flat_map(added)))
        ),
    })
}

pub(super) fn host_namespaces(pod: &Subject<'_>) -> Option<Violation> {
    let shared = ["hostNetwork", "hostPID", "hostIPC"].into_iter().filter(|field| pod.is_true(&[field]));
    let shared: Vec<String> = shared.map(|field| format!("{field}=true")).collect();
    (!shared.is_empty()).then(|| Violation { reason: "host namespaces", detail: shared.join(", ") })
}

pub(super) fn host_paths(pod: &Subject<'_>) -> Option<Violation> {
    let volumes = structs(pod.whole, &["spec", "volumes"]).filter(|volume| volume.get("hostPath").is_some());
    let names: Vec<&str> = volumes.map(|volume| text(volume, &["name"])).collect();
    (!names.is_empty()).then(|| Violation {
        reason: "hostPath volumes",
        detail: format!("{} {}", plural(names.len(), "volume", "volumes"), quoted(&names)),
    })
}

pub(super) fn host_ports(pod: &Subject<'_>) -> Option<Violation> {
    let ports = |container| {
        let ports = structs(container, &["ports"]).filter_map(|port| port.get("hostPort")?.as_i64());
        ports.filter(|port| *port != 0).map(|port| port.to_string())
    };
    let names = pod.named(|container| ports(container).next().is_some());
    // Sorted as strings.
    let all: Vec<String> = pod.containers().flat_map(ports).collect::<BTreeSet<_>>().into_iter().collect();
    (!names.is_empty()).then(|| Violation {
        reason: "hostPort",
        detail: format!(
            "{} {} {} {}",
            containers(&names),
            plural(names.len(), "uses", "use"),
            plural(all.len(), "hostPort", "hostPorts"),
            all.join(", ")
        ),
    })
}

pub(super) fn probe_hosts(pod: &Subject<'_>) -> Option<Violation> {
    const HANDLERS: [&[&str]; 5] = [
        &["livenessProbe"],
        &["readinessProbe"],
        &["startupProbe"],
        &["lifecycle", "postStart"],
        &["lifecycle", "preStop"],
    ];
    let hosts = |container: &'_ Object| -> Vec<String> {
        let handlers = HANDLERS.iter().filter_map(|path| container.at(path)?.as_object());
        let of =
            |handler: &Object| ["httpGet", "tcpSocket"].map(|kind| text(handler, &[kind, "host"]).to_owned());
        handlers.flat_map(of).filter(|host| !host.is_empty()).collect()
    };
    let names = sorted(pod.named(|container| !hosts(container).is_empty()).into_iter());
    let all: Vec<String> = pod.containers().flat_map(hosts).collect::<BTreeSet<_>>().into_iter().collect();
    (!names.is_empty()).then(|| Violation {
        reason: "probe or lifecycle host",
        detail: format!(
            "{} {} {} {}",
            containers(&names),
            plural(names.len(), "uses", "use"),
            plural(all.len(), "probe or lifecycle host", "probe or lifecycle hosts"),
            quoted(&all)
        ),
    })
}

pub(super) fn privileged(pod: &Subject<'_>) -> Option<Violation> {
    let names = pod.named(|container| is_true(container, &["securityContext", "privileged"]));
    (!names.is_empty()).then(|| Violation {
        reason: "privileged",
        detail: format!("{} must not set securityContext.privileged=true", containers(&names)),
    })
}

pub(super) fn proc_mount(pod: &Subject<'_>) -> Option<Violation> {
    let mount = |container| {
        let mount = container_text(container, &["securityContext", "procMount"]);
        mount.filter(|mount| *mount != "Default")
    };
    let names = pod.named(|container| mount(container).is_some());
    (!names.is_empty()).then(|| Violation {
        reason: "procMount",
        detail: format!(
            "{} must not set securityContext.procMount to {}",
            containers(&names),
            quoted(&sorted(pod.containers().filter_map(mount)))
        ),
    })
}

pub(super) fn proc_mount_of_own_users(pod: &Subject<'_>) -> Option<Violation> {
    if pod.has_user_namespace() { None } else { proc_mount(pod) }
}

fn container_text<'a>(container: &'a Object, path: &[&str]) -> Option<&'a str> {
    container.at(path).and_then(Value::as_str)
}

pub(super) fn se_linux(pod: &Subject<'_>) -> Option<Violation> {
    se_linux_of(pod, &SE_LINUX_TYPES[..4])
}

pub(super) fn se_linux_with_engines(pod: &Subject<'_>) -> Option<Violation> {
    se_linux_of(pod, &SE_LINUX_TYPES)
}

fn se_linux_of(pod: &Subject<'_>, types: &[&str]) -> Option<Violation> {
    let path = ["securityContext", "seLinuxOptions"];
    let of_pod = pod.at(&path).and_then(Value::as_object);
    let of_container = |container: &'_ Object| container.at(&path).and_then(Value::as_object).cloned();
    let is_bad = |options: &Object| {
        let sets = |field| !text(options, &[field]).is_empty();
        !types.contains(&text(options, &["type"])) || sets("user") || sets("role")
    };
    let names = pod.named(|container| of_container(container).is_some_and(|options| is_bad(&options)));
    let who = setters(of_pod.is_some_and(is_bad), &names)?;
    let all: Vec<Object> =
        of_pod.cloned().into_iter().chain(pod.containers().filter_map(of_container)).collect();
    let bad = sorted(all.iter().map(|options| text(options, &["type"])).filter(|kind| !types.contains(kind)));
    let mut what = Vec::new();
    if !bad.is_empty() {
        what.push(format!("{} {}", plural(bad.len(), "type", "types"), quoted(&bad)));
    }
    for field in ["user", "role"] {
        if all.iter().any(|options| !text(options, &[field]).is_empty()) {
            what.push(format!("{field} may not be set"));
        }
    }
    let detail = format!("{who} set forbidden securityContext.seLinuxOptions: {}", what.join("; "));
    Some(Violation { reason: "seLinuxOptions", detail })
}

/// The seccomp check for versions before the `seccompProfile` field.
pub(super) fn seccomp_annotations(pod: &Subject<'_>) -> Option<Violation> {
    let of_containers =
        pod.containers().map(|container| format!("{SECCOMP_OF_CONTAINER}{}", text(container, &["name"])));
    let bad = of_containers.chain([SECCOMP_OF_POD.to_owned()]).filter_map(|key| {
        let value = pod.annotation(&key)?;
        let is_allowed =
            matches!(value, "runtime/default" | "docker/default") || value.starts_with("localhost/");
        (!is_allowed).then(|| format!("{key}={}", as_go(value)))
    });
    let bad: BTreeSet<String> = bad.collect();
    (!bad.is_empty()).then(|| Violation {
        reason: "seccompProfile",
        detail: format!(
            "forbidden {} {}",
            plural(bad.len(), "annotation", "annotations"),
            Vec::from_iter(bad).join(", ")
        ),
    })
}

pub(super) fn seccomp(pod: &Subject<'_>) -> Option<Violation> {
    let path = ["securityContext", "seccompProfile"];
    let bad = |profile: Option<&Value>| {
        let kind = text(profile?.as_object()?, &["type"]).to_owned();
        (!matches!(kind.as_str(), "Localhost" | "RuntimeDefault")).then_some(kind)
    };
    let of_pod = bad(pod.at(&path));
    let names = pod.named(|container| bad(container.at(&path)).is_some());
    let who = setters(of_pod.is_some(), &names)?;
    let of_containers = pod.containers().filter_map(|container| bad(container.at(&path)));
    let kinds: BTreeSet<String> = of_pod.into_iter().chain(of_containers).collect();
    let kinds = quoted(&Vec::from_iter(kinds));
    let detail = format!("{who} must not set securityContext.seccompProfile.type to {kinds}");
    Some(Violation { reason: "seccompProfile", detail })
}

/// The sysctl check as of version 1.`MINOR`.
pub(super) fn sysctls<const MINOR: u32>(pod: &Subject<'_>) -> Option<Violation> {
    let is_known = |name: &str| SYSCTLS.iter().any(|(since, known)| *since <= MINOR && *known == name);
    let all = structs(pod.whole, &["spec", "securityContext", "sysctls"]).map(|one| text(one, &["name"]));
    let bad: Vec<&str> = all.filter(|name| !is_known(name)).collect();
    (!bad.is_empty()).then(|| Violation { reason: "forbidden sysctls", detail: bad.join(", ") })
}

pub(super) fn host_processes(pod: &Subject<'_>) -> Option<Violation> {
    let path = ["securityContext", "windowsOptions", "hostProcess"];
    let who = setters(pod.is_true(&path), &pod.named(|container| is_true(container, &path)))?;
    let detail = format!("{who} must not set securityContext.windowsOptions.hostProcess=true");
    Some(Violation { reason: "hostProcess", detail })
}
