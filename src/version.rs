//! Which Keelson this is, and which etcd it speaks like.
//!
//! The first line of etcd's form is parsed by test tools and must not change.

use std::sync::OnceLock;

/// The etcd release whose behaviour this store follows.
pub const ETCD_VERSION: &str = "3.7.3";

/// The Kubernetes release whose API is served.
pub const KUBERNETES_VERSION: &str = "1.37.0";

/// The release of Keelson.
pub const KEELSON_VERSION: &str = env!("CARGO_PKG_VERSION");

/// The compiler.
const COMPILER: &str = env!("KEELSON_RUSTC");

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Records the commit, once, where the build was told. It comes from the program and is no constant of this library, which
/// another commit alone would then compile again.
pub fn record_commit(sha: Option<&'static str>) {
    if let Some(sha) = sha.filter(|sha| !sha.is_empty()) {
        // A second call has the same to say: there is one program.
        let _ = COMMIT.set(sha);
    }
}

/// The commit, where the build was told.
pub fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or("not recorded")
}

/// Operating system and processor as Go names them.
pub fn platform() -> String {
    let os = if std::env::consts::OS == "macos" { "darwin" } else { std::env::consts::OS };
    let processor = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    format!("{os}/{processor}")
}

/// What `etcd --version` prints.
pub fn as_etcd() -> String {
    format!(
        "etcd Version: {ETCD_VERSION}\nGit SHA: {}\nGo Version: none (Keelson {KEELSON_VERSION}, {COMPILER})\nGo OS/Arch: {}\n",
        commit(),
        platform()
    )
}

/// What `kube-apiserver --version` prints.
pub fn as_kube_apiserver() -> String {
    format!("Kubernetes v{KUBERNETES_VERSION}+keelson{KEELSON_VERSION}\n")
}

/// What the API server answers at `/version`. Clients compare major and minor with their own; what follows the plus sign
/// is for people, as in other builds of Kubernetes.
pub fn kubernetes_json() -> String {
    let mut numbers = KUBERNETES_VERSION.split('.');
    let (major, minor) = (numbers.next().unwrap_or_default(), numbers.next().unwrap_or_default());
    let before = minor.parse::<u32>().map_or_else(|_| minor.to_owned(), |minor| (minor - 1).to_string());
    let value = serde_json::json!({
        "major": major,
        "minor": minor,
        "emulationMajor": major,
        "emulationMinor": minor,
        "minCompatibilityMajor": major,
        "minCompatibilityMinor": before,
        "gitVersion": format!("v{KUBERNETES_VERSION}+keelson{KEELSON_VERSION}"),
        "gitCommit": commit(),
        "gitTreeState": "clean",
        "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": "none",
        "compiler": COMPILER,
        "platform": platform(),
    });
    format!("{value:#}")
}

/// What `keelson version` prints.
pub fn text() -> String {
    format!(
        "keelson {KEELSON_VERSION}\netcd compatibility: {ETCD_VERSION}\nkubernetes compatibility: {KUBERNETES_VERSION}\ncommit: {}\ncompiler: {COMPILER}\nplatform: {}\n",
        commit(),
        platform()
    )
}

/// What `keelson version -o json` prints.
pub fn json() -> String {
    let value = serde_json::json!({
        "keelson": KEELSON_VERSION,
        "etcd": ETCD_VERSION,
        "kubernetes": KUBERNETES_VERSION,
        "commit": commit(),
        "compiler": COMPILER,
        "platform": platform(),
    });
    format!("{value:#}\n")
}
