//! Where cargo keeps the sources of a package.
//!
//! # Invariants
//! - Cargo itself is asked, so that vendored sources and other registries are found as well.
//! - It is asked about two packages alone, because a build fetches no more than it needs, and cargo would want all of the
//!   workspace.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Names the packages; relative to this package.
pub(crate) const MANIFEST: &str = "sources/Cargo.toml";

/// The folders of the packages.
pub(crate) fn of<const N: usize>(names: [&str; N], out: &Path) -> [PathBuf; N] {
    let listed = query_cargo(&out.join("sources"));
    names.map(|name| {
        let folders = listed.split("\"manifest_path\":\"").skip(1).filter_map(|rest| rest.split('"').next());
        let mut folders = folders.filter_map(|manifest| Path::new(manifest).parent());
        // `k8s-pb-0.9.0` in a registry, `k8s-pb` where sources are vendored.
        let is_its = |folder: &&Path| {
            let folder = folder.file_name().and_then(|folder| folder.to_str()).unwrap_or_default();
            folder.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
        };
        folders.find(is_its).unwrap_or_else(|| panic!("cargo knows no sources of {name}")).to_owned()
    })
}

/// The `cargo metadata` of a scratch package that depends on those two alone.
fn query_cargo(folder: &Path) -> String {
    let manifest = std::fs::read_to_string(MANIFEST).expect("read the manifest of the sources");
    let (_, wanted) = manifest.split_once("[build-dependencies]\n").expect("it has build dependencies");
    let wanted = wanted.split("\n[").next().unwrap_or_default();
    let text =
        format!("[package]\nname = \"sources\"\nedition = \"2024\"\n[workspace]\n[dependencies]\n{wanted}\n");
    std::fs::create_dir_all(folder.join("src")).expect("make a folder");
    std::fs::write(folder.join("src/lib.rs"), "").expect("write a source");
    std::fs::write(folder.join("Cargo.toml"), text).expect("write a manifest");
    let lock = folder.join("Cargo.lock");
    // The versions that the build has fetched: those of the lock file, or, with `cargo install`, the newest.
    std::fs::copy("../../Cargo.lock", &lock).expect("copy the lock file");
    let locked = metadata(folder);
    let found = locked
        .or_else(|_| std::fs::remove_file(&lock).map_or_else(|e| Err(e.to_string()), |()| metadata(folder)));
    found.unwrap_or_else(|problem| {
        panic!("the sources of Kubernetes' types are not there; run `cargo fetch`: {problem}")
    })
}

/// Runs `cargo metadata` offline; its error output if it fails.
fn metadata(folder: &Path) -> Result<String, String> {
    let target = std::env::var("HOST").expect("cargo sets it");
    let output = Command::new(std::env::var_os("CARGO").expect("cargo sets it"))
        .args([
            "metadata",
            "--offline",
            "--format-version=1",
            "--filter-platform",
            &target,
            "--manifest-path",
        ])
        .arg(folder.join("Cargo.toml"))
        .output()
        .expect("run cargo");
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    Ok(String::from_utf8(output.stdout).expect("cargo prints JSON"))
}
