//! Validation of pod and container security contexts, for Linux and Windows.
//!
//! # Invariants
//! - Privileged containers are allowed, unless the rules forbid them.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`validatePodSpecSecurityContext`, `ValidateSecurityContext`).

use std::collections::BTreeSet;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::{Context, PodOptions, each_container};
use crate::names;

const SYSCTL_BYTES_MAX: usize = 253;
const SYSCTL_FORM: &str = r"^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?$";
const PROFILE_BYTES_MAX: usize = 4095;
const CREDENTIALS_KIB_MAX: usize = 64;
const PROFILES: [&str; 3] = ["Localhost", "RuntimeDefault", "Unconfined"];

pub(super) fn of_pod(out: &mut ErrorList, spec: &FieldRef, options: PodOptions) {
    let security = spec.get("securityContext");
    if !security.is_set() {
        return;
    }
    for name in ["fsGroup", "runAsUser", "runAsGroup"] {
        out.id_if_set(&security.get(name));
    }
    security.get("supplementalGroups").items().for_each(|group| out.within(&group, 0, i64::from(i32::MAX)));
    sysctls(out, spec, options);
    out.one_of_if_set(&security.get("fsGroupChangePolicy"), &["Always", "OnRootMismatch"]);
    seccomp(out, &security.get("seccompProfile"));
    windows(out, &security.get("windowsOptions"));
    app_armor(out, &security.get("appArmorProfile"));
    out.one_of_if_set(&security.get("supplementalGroupsPolicy"), &["Merge", "Strict"]);
    out.one_of_if_set(&security.get("seLinuxChangePolicy"), &["MountOption", "Recursive"]);
}

fn is_sysctl(name: &str) -> bool {
    let end = |byte: Option<u8>| byte.is_some_and(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
    let known = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'-' | b'_');
    let part =
        |part: &str| part.bytes().all(known) && end(part.bytes().next()) && end(part.bytes().next_back());
    name.len() <= SYSCTL_BYTES_MAX && name.split(['.', '/']).all(part)
}

fn sysctls(out: &mut ErrorList, spec: &FieldRef, options: PodOptions) {
    let security = spec.get("securityContext");
    let sysctls = security.get("sysctls");
    let mut given = BTreeSet::new();
    for sysctl in sysctls.items() {
        let name = sysctl.get("name");
        if out.require(&name) {
            if !is_sysctl(name.str()) {
                let why =
                    format!("must have at most {SYSCTL_BYTES_MAX} characters and match regex {SYSCTL_FORM}");
                out.invalid(&name, why);
            } else if given.contains(name.str()) {
                out.duplicate(&name, name.str());
            }
        }
        if !options.sysctls {
            host_sysctl(out, spec, &name);
        }
        given.insert(name.str());
    }
}

/// Rejects sysctls of a namespace that the pod shares with the host.
pub(super) fn host_sysctls(out: &mut ErrorList, spec: &FieldRef) {
    let security = spec.get("securityContext");
    security.get("sysctls").items().for_each(|sysctl| host_sysctl(out, spec, &sysctl.get("name")));
}

fn host_sysctl(out: &mut ErrorList, spec: &FieldRef, name: &FieldRef) {
    // A name may be written with slashes, in which case dots stand for themselves.
    let text = name.str();
    let first = text.find(['.', '/']).map(|at| &text[at..=at]);
    let plain = if first == Some("/") {
        text.replace('.', "\0").replace('/', ".").replace('\0', "/")
    } else {
        text.to_owned()
    };
    let message = ["kernel.sem", "kernel.shm", "kernel.msg"].contains(&plain.as_str())
        || ["shmall", "shmmax", "shmmni", "shm_rmid_forced", "msgmax", "msgmnb", "msgmni"]
            .iter()
            .any(|end| plain.strip_prefix("kernel.") == Some(end));
    if spec.get("hostNetwork").flag() && plain.starts_with("net.") {
        out.invalid(name, "may not be specified when 'hostNetwork' is true");
    } else if spec.get("hostIPC").flag() && (message || plain.starts_with("fs.mqueue.")) {
        out.invalid(name, "may not be specified when 'hostIPC' is true");
    }
}

pub(super) fn of_container(out: &mut ErrorList, security: &FieldRef, pod: &Context) {
    if !security.is_set() {
        return;
    }
    if out.forbids_privileged && security.get("privileged").flag() {
        out.forbidden(&security.get("privileged"), "disallowed by cluster policy");
    }
    out.id_if_set(&security.get("runAsUser"));
    out.id_if_set(&security.get("runAsGroup"));
    let mount = security.get("procMount");
    out.one_of_if_set(&mount, &["Default", "Unmasked"]);
    if pod.host_users && mount.str() == "Unmasked" {
        out.invalid(&mount, "`hostUsers` must be false to use `Unmasked`");
    }
    seccomp(out, &security.get("seccompProfile"));
    if security.get("allowPrivilegeEscalation").flag_if_set() == Some(false) {
        let mut reject = |why: &str| {
            let why = format!("cannot set `allowPrivilegeEscalation` to false and {why}");
            out.invalid_as(security, "core.SecurityContext", why);
        };
        if security.get("privileged").flag() {
            reject("`privileged` to true");
        }
        let capabilities = security.get("capabilities");
        let added = capabilities.get("add");
        for _ in added.strings().filter(|name| *name == "CAP_SYS_ADMIN" && !pod.options.cap_sys_admin) {
            reject("`capabilities.Add` CAP_SYS_ADMIN");
        }
    }
    windows(out, &security.get("windowsOptions"));
    app_armor(out, &security.get("appArmorProfile"));
}

fn seccomp(out: &mut ErrorList, profile: &FieldRef) {
    if !profile.is_set() {
        return;
    }
    let (kind, local) = (profile.get("type"), profile.get("localhostProfile"));
    if kind.is_empty() {
        out.required(&kind, "type is required when seccompProfile is set");
    } else {
        out.one_of(&kind, &PROFILES);
    }
    match (kind.str() == "Localhost", local.is_set()) {
        (true, true) => out.local_path(&local),
        (true, false) => out.required(&local, "must be set when seccomp type is Localhost"),
        (false, true) => {
            let at = profile.named("localhostProfile", profile.value);
            out.invalid_as(&at, "core.SeccompProfile", "can only be set when seccomp type is Localhost");
        }
        (false, false) => {}
    }
}

fn app_armor(out: &mut ErrorList, profile: &FieldRef) {
    if !profile.is_set() {
        return;
    }
    let (kind, local) = (profile.get("type"), profile.get("localhostProfile"));
    let missing = "must be set when AppArmor type is Localhost";
    match kind.str() {
        "" => out.required(&kind, "type is required when appArmorProfile is set"),
        "Localhost" => {
            if !local.is_set() {
                out.required(&local, missing);
            } else if local.str().trim() != local.str() {
                out.invalid(&local, "must not be padded with whitespace");
            } else if local.is_empty() {
                out.required(&local, missing);
            }
            if local.len() > PROFILE_BYTES_MAX {
                out.too_long(&local, PROFILE_BYTES_MAX);
            }
        }
        "RuntimeDefault" | "Unconfined" => {
            if local.is_set() {
                out.invalid(&local, "can only be set when AppArmor type is Localhost");
            }
        }
        _ => out.not_supported(&kind, &PROFILES),
    }
}

fn windows(out: &mut ErrorList, options: &FieldRef) {
    let (name, text) = (options.get("gmsaCredentialSpecName"), options.get("gmsaCredentialSpec"));
    if name.is_set() {
        out.format(&name, names::dns_subdomain);
    }
    if text.is_set() && text.is_empty() {
        out.invalid(&text, "gmsaCredentialSpec cannot be an empty string");
    } else if text.len() > CREDENTIALS_KIB_MAX << 10 {
        out.invalid(&text, format!("gmsaCredentialSpec size must be under {CREDENTIALS_KIB_MAX} KiB"));
    }
    let user = options.get("runAsUserName");
    if user.is_set() {
        for why in windows_user(user.str()) {
            out.invalid(&user, format!("runAsUserName{why}"));
        }
    }
}

/// Validates a Windows user name, `DOMAIN\User`.
fn windows_user(name: &str) -> Vec<&'static str> {
    if name.is_empty() {
        return vec![" cannot be an empty string"];
    }
    if name.chars().any(|c| c.is_ascii_control()) {
        return vec![" cannot contain control characters"];
    }
    let parts: Vec<_> = name.split('\\').collect();
    let (domain, user) = match parts[..] {
        [user] => (None, user),
        [domain, user] => (Some(domain), user),
        _ => return vec![" cannot contain more than one backslash"],
    };
    let mut errors = Vec::new();
    let mut check = |wrong: bool, why| {
        if wrong {
            errors.push(why);
        }
    };
    if let Some(domain) = domain {
        let odd = |c: char| r#"\/:*?"<>|"#.contains(c);
        let characters = domain.chars().count();
        let net_bios = (1..=15).contains(&characters) && !domain.contains(odd) && !domain.starts_with('.');
        let label = |label: &str| {
            let known = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
            (1..=63).contains(&label.len())
                && label.bytes().all(known)
                && !label.starts_with('-')
                && !label.ends_with('-')
        };
        check(domain.len() >= 256, "'s Domain length must be under 256 characters");
        let why = "'s Domain doesn't match the NetBios nor the DNS format";
        check(!net_bios && !domain.split('.').all(label), why);
    }
    check(user.is_empty(), "'s User cannot be empty");
    check(user.len() > 104, "'s User length must not be longer than 104 characters");
    let blank = !user.is_empty() && user.chars().all(|c| matches!(c, '.' | ' '));
    check(blank, "'s User cannot contain only periods or spaces");
    let odd = |c: char| r#""/\:;|=,+*?<>@[]"#.contains(c);
    check(user.contains(odd), r#"'s User cannot contain the following characters: "/\:;|=,+*?<>@[]"#);
    errors
}

/// Either all containers are Windows HostProcess containers, or none is.
pub(super) fn host_processes(out: &mut ErrorList, spec: &FieldRef) {
    let security = spec.get("securityContext");
    let options = security.get("windowsOptions");
    let of_pod = options.get("hostProcess").flag_if_set();
    let (mut all, mut found) = (0, 0);
    each_container(spec, |container| {
        let security = container.get("securityContext");
        let options = security.get("windowsOptions");
        let own = options.get("hostProcess");
        all += 1;
        if let (Some(of_pod), Some(own_flag)) = (of_pod, own.flag_if_set())
            && of_pod != own_flag
        {
            let why = format!("pod hostProcess value must be identical if both are specified, was {of_pod}");
            out.invalid_value(&own, own_flag, why);
        }
        found += usize::from(own.flag_if_set().or(of_pod).unwrap_or(false));
    });
    if found == 0 {
        return;
    }
    if found != all {
        let why =
            "If pod contains any hostProcess containers then all containers must be HostProcess containers";
        out.invalid_str(spec, "", why);
    }
    if !spec.get("hostNetwork").flag() {
        let why = "hostNetwork must be true if pod contains any hostProcess containers";
        out.invalid_value(&spec.get("hostNetwork"), false, why);
    }
    if out.forbids_privileged {
        out.forbidden(spec, "hostProcess containers are disallowed by cluster policy");
    }
}
