//! Addresses for shims whose socket has lost its name, so that a new containerd finds their containers.
//!
//! The containers of a pod share a shim. To start one, containerd 1.6 and 1.7 give the shim's socket 100 ms to accept. If a busy
//! machine takes longer, they unlink it and start a second shim under that name. Open connections hide this until containerd
//! restarts: then it takes the first shim's containers for ended, or kills them.
//!
//! An unlinked socket still accepts through `/proc/PID/fd` of whoever has its file open.
//!
//! Source: containerd `runtime/v2/runc/manager/manager_linux.go` (`Start`), `runtime/v2/shim.go` (`loadShim`).

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd as _, FromRawFd as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::net::sockopt::socket_acceptconn;

use crate::process::Process;
use crate::{Error, Installation, files};

/// The request of `linux/un.h` that opens the file to which a socket is bound.
const SIOCUNIXFILE: libc::Ioctl = 0x89E0;

/// Makes the address of each running task lead to its shim, for as long as the returned files are open.
pub(super) fn repair_addresses(installation: &Installation) -> Vec<File> {
    let entries = fs::read_dir(installation.tasks_dir()).into_iter().flatten().flatten();
    let bundles: Vec<_> = entries.filter_map(|entry| Some((shim_of(&entry.path())?, entry.path()))).collect();
    let mut sockets = Vec::new();
    for shim in installation.shims() {
        let socket = match socket_file(&shim) {
            Ok(socket) => socket,
            Err(error) => {
                // Linux before 5.6, or a shim that is ending.
                tracing::debug!(pid = %shim.pid, %error, "cannot check the socket of a shim");
                continue;
            }
        };
        for (_, bundle) in bundles.iter().filter(|(pid, _)| *pid == shim.pid.as_raw_pid()) {
            if let Err(error) = point_to(&socket, bundle) {
                tracing::warn!(%error, "cannot repair the address of a shim; its pod will restart");
            }
        }
        sockets.push(socket);
    }
    sockets
}

/// The parent of a task's process, while that runs.
fn shim_of(bundle: &Path) -> Option<i32> {
    let pid: u32 = fs::read_to_string(bundle.join("init.pid")).ok()?.trim().parse().ok()?;
    // The container chooses its name in this file, which need not be UTF-8.
    let status = fs::read(format!("/proc/{pid}/status")).ok()?;
    String::from_utf8_lossy(&status).lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse().ok()
}

/// The file of the socket that a shim has inherited: its first one that listens.
fn socket_file(shim: &Process) -> io::Result<File> {
    let listener = shim.descriptors()?.find(|descriptor| socket_acceptconn(descriptor) == Ok(true));
    let listener = listener.ok_or(io::ErrorKind::NotFound)?;
    // SAFETY: the socket is open, and this request takes no argument.
    match unsafe { libc::ioctl(listener.as_raw_fd(), SIOCUNIXFILE) } {
        -1 => Err(io::Error::last_os_error()),
        // SAFETY: the result is a new descriptor that nothing else owns.
        descriptor => Ok(unsafe { File::from_raw_fd(descriptor) }),
    }
}

fn point_to(socket: &File, bundle: &Path) -> Result<(), Error> {
    let file = bundle.join("address");
    let Ok(address) = fs::read_to_string(&file) else { return Ok(()) };
    let Some(path) = address.strip_prefix("unix://") else { return Ok(()) };
    let identity = |found: io::Result<fs::Metadata>| found.map(|found| (found.dev(), found.ino())).ok();
    if identity(fs::metadata(path)) == identity(socket.metadata()) {
        return Ok(());
    }
    tracing::info!(bundle = %bundle.display(), "the socket of a shim was unlinked; giving containerd another address");
    files::replace(&file, format!("unix:///proc/{}/fd/{}", std::process::id(), socket.as_raw_fd()).as_bytes())
}
