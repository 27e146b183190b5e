//! The programs containerd, its shim, ctr and runc: found on the machine, or unpacked from Debian's or Ubuntu's packages.
//!
//! # Invariants
//! - Nothing is installed: apt works with package lists and a cache of its own, and no script of a package runs.
//! - containerd, its shim and ctr come from one folder, so that their versions match.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde::{Deserialize, Serialize};

use crate::error::last_lines;
use crate::{Error, files};

/// The programs of the package containerd; the last to be unpacked is the first to be looked for.
const OF_CONTAINERD: [&str; 3] = ["containerd-shim-runc-v2", "ctr", "containerd"];
/// Root's usual folders, which sudo or a service manager may have left out.
const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The oldest containerd that serves CRI v1.
const VERSION_MIN: (u32, u32) = (1, 6);
/// The hooks of an update would write to the system, and apt's own user cannot enter the root directory.
const APT_SETTINGS: &str = "#clear APT::Update::Pre-Invoke;\n#clear APT::Update::Post-Invoke;\n\
                            #clear APT::Update::Post-Invoke-Success;\nAPT::Sandbox::User \"root\";\n";
const INSTALL: &str = "install containerd 1.6 or later and runc with this system's package manager, or give \
                       --containerd-bin-dir (to keelson up: --agent-arg=--containerd-bin-dir=FOLDER)";

/// The programs of one containerd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Programs {
    /// The folder of containerd, its shim and ctr.
    pub(crate) folder: PathBuf,
    pub(crate) runc: PathBuf,
    /// The output of `containerd --version`.
    pub(crate) version: String,
}

impl Programs {
    /// Takes the programs of the `given` folder; without one, those unpacked in `own`, else those on `PATH`, else it unpacks them.
    pub(crate) fn find(given: Option<&Path>, own: &Path) -> Result<Programs, Error> {
        if let Some(folder) = given {
            return Programs::of(folder, folder).map_err(|problem| {
                Error::new(
                    format!("--containerd-bin-dir: {problem}"),
                    "give a folder with containerd 1.6 or later, containerd-shim-runc-v2, ctr and runc",
                )
            });
        }
        if let Ok(unpacked) = Programs::of(own, own) {
            return Ok(unpacked);
        }
        let installed = on_path("containerd").zip(on_path("runc"));
        match installed.map(|(containerd, runc)| Programs::of(&containerd, &runc)) {
            Some(Ok(installed)) => return Ok(installed),
            Some(Err(problem)) => tracing::warn!(problem, "not using the machine's containerd"),
            None => {}
        }
        unpack(own)?;
        Programs::of(own, own).map_err(|problem| Error::new(problem, INSTALL))
    }

    fn of(folder: &Path, runc_folder: &Path) -> Result<Programs, String> {
        let runc = runc_folder.join("runc");
        let mut all = OF_CONTAINERD.iter().rev().map(|name| folder.join(name)).chain([runc.clone()]);
        if let Some(missing) = all.find(|program| !program.is_file()) {
            return Err(format!("{} does not exist", missing.display()));
        }
        output(Command::new(&runc).arg("--version"))?;
        let version = output(Command::new(folder.join("containerd")).arg("--version"))?;
        match release(&version) {
            Some(release) if release >= VERSION_MIN => {
                Ok(Programs { folder: folder.to_owned(), runc, version })
            }
            _ => Err(format!("containerd in {} is not 1.6 or later: {version}", folder.display())),
        }
    }

    /// containerd's major and minor version.
    pub(crate) fn release(&self) -> (u32, u32) {
        release(&self.version).unwrap_or(VERSION_MIN)
    }

    /// containerd's `PATH`, in which it looks for the shim.
    pub(crate) fn search_path(&self) -> OsString {
        let mut path = self.folder.clone().into_os_string();
        path.push(format!(":{SYSTEM_PATH}"));
        path
    }
}

/// The major and minor version in the output of `containerd --version`.
fn release(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split_whitespace().nth(2)?.trim_start_matches('v').split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

/// The first folder of `PATH` that has a program.
fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_else(|| SYSTEM_PATH.into());
    std::env::split_paths(&path).find(|folder| folder.is_absolute() && folder.join(name).is_file())
}

/// Runs a program to its end; its output, or a message with the end of its errors.
fn output(command: &mut Command) -> Result<String, String> {
    let name = Path::new(command.get_program()).display().to_string();
    let ran = command.stdin(Stdio::null()).output().map_err(|error| format!("cannot run {name}: {error}"))?;
    if !ran.status.success() {
        return Err(format!("{name} failed ({}): {}", ran.status, last_lines(&ran.stderr)));
    }
    Ok(String::from_utf8_lossy(&ran.stdout).trim().to_owned())
}

/// Downloads the packages and moves their programs into `own`. runc's one library, libseccomp, is there: apt needs it too.
fn unpack(own: &Path) -> Result<(), Error> {
    if on_path("apt-get").is_none() || on_path("dpkg-deb").is_none() {
        return Err(Error::new(
            "containerd and runc are not on PATH, and only on Debian and Ubuntu can they be downloaded",
            INSTALL,
        ));
    }
    // A warning, because `keelson up` shows nothing below that level and this takes some seconds.
    tracing::warn!(folder = %own.display(), "downloading containerd and runc with apt; nothing is installed");
    let work = own.join("download");
    files::remove(&work)?;
    for folder in ["lists/partial", "cache/archives/partial", "packages", "tree"] {
        files::create_folder(&work.join(folder))?;
    }
    let unpacked = download(&work).and_then(|()| extract(&work, own));
    files::remove(&work)?;
    unpacked.map_err(|problem| {
        Error::new(
            format!("cannot download containerd and runc: {problem}"),
            format!("check the network and apt's sources; or {INSTALL}"),
        )
    })
}

fn download(work: &Path) -> Result<(), String> {
    let settings = work.join("apt.conf");
    fs::write(&settings, APT_SETTINGS).map_err(|error| format!("{}: {error}", settings.display()))?;
    let apt = |has_own_lists: bool, arguments: &[&str]| {
        let mut command = Command::new("apt-get");
        command.args(["-q", "-c"]).arg(&settings).arg("-o");
        command.arg(format!("Dir::Cache={}", work.join("cache").display()));
        if has_own_lists {
            command.arg("-o").arg(format!("Dir::State::Lists={}", work.join("lists").display()));
        }
        output(command.args(arguments).current_dir(work.join("packages"))).map(drop)
    };
    let packages = ["download", "containerd", "runc"];
    // The machine's package lists may be missing, or name versions that the mirror no longer has.
    apt(false, &packages).or_else(|_| {
        // One broken source need not matter; but if the packages are missing, it is the likely cause.
        let updated = apt(true, &["-o", "APT::Update::Error-Mode=any", "update"]);
        apt(true, &packages).map_err(|error| updated.err().unwrap_or(error))
    })
}

fn extract(work: &Path, own: &Path) -> Result<(), String> {
    let tree = work.join("tree");
    for package in fs::read_dir(work.join("packages")).map_err(|error| error.to_string())?.flatten() {
        output(Command::new("dpkg-deb").arg("--extract").arg(package.path()).arg(&tree))?;
    }
    for name in ["runc"].into_iter().chain(OF_CONTAINERD) {
        let places = ["usr/sbin", "usr/bin"].map(|folder| tree.join(folder).join(name));
        let is_program = |place: &&PathBuf| fs::symlink_metadata(place).is_ok_and(|found| found.is_file());
        let place = places.iter().find(is_program).ok_or_else(|| format!("the packages have no {name}"))?;
        let moved = fs::File::open(place).and_then(|file| file.sync_all());
        moved.and_then(|()| fs::rename(place, own.join(name))).map_err(|error| format!("{name}: {error}"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_of_distributions_and_of_upstream_are_read() {
        for (text, expected) in [
            ("containerd github.com/containerd/containerd 1.6.20~ds1 1.6.20~ds1-1+deb12u3", Some((1, 6))),
            ("containerd containerd.io 1.7.27 05044ec0a9a75232cad458027ca83437aae3f4da", Some((1, 7))),
            ("containerd github.com/containerd/containerd/v2 v2.4.3 ", Some((2, 4))),
            ("containerd", None),
        ] {
            assert_eq!(release(text), expected, "{text}");
        }
    }

    #[test]
    fn a_given_folder_without_the_programs_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let error = Programs::find(Some(folder.path()), folder.path()).unwrap_err().to_string();
        assert!(error.starts_with("--containerd-bin-dir: ") && error.ends_with("/containerd does not exist"));
    }
}
