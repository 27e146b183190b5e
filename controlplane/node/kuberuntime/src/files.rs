//! The files of containers on the node: logs and their links, `/etc/hosts`, termination logs. All functions block.
//!
//! # Invariants
//! - Modes do not depend on the umask.
//! - A path that the runtime names is removed only if it is below the agent's own directories.

use std::collections::HashSet;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};

use keelson_cri::{labels, v1};
use keelson_node_server::logs;
use keelson_podconfig::{ResolvConf, UPSTREAM_RESOLV_CONF};

use crate::status::text;

/// The longest termination message of a file.
const MESSAGE_BYTES_MAX: u64 = 4096;
/// The most lines and bytes of a log that stand in for a termination message.
const LOG_TAIL_MAX: (u64, usize) = (80, 2048);
/// The longest file name of ext4.
const NAME_BYTES_MAX: usize = 255;

/// Runs file work outside the threads of async tasks.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

/// Adds the path to an error.
pub(crate) fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// The value, or none if the file is missing.
pub(crate) fn existing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

pub(crate) fn create_directory(path: &Path, mode: u32) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    fs::DirBuilder::new().recursive(true).mode(mode).create(path).map_err(at(path))?;
    fs::set_permissions(path, Permissions::from_mode(mode)).map_err(at(path))
}

/// The node's resolver settings. A pod cannot reach a server on the node's loopback, so systemd-resolved's upstream file stands in.
pub(crate) fn resolv_conf(path: &Path) -> io::Result<ResolvConf> {
    let read = |path: &Path| {
        let bytes = fs::read(path).map_err(at(path))?;
        ResolvConf::parse(&bytes).map_err(|error| at(path)(io::Error::other(error.to_string())))
    };
    let own = read(path)?;
    Ok(if own.only_loopback() { read(UPSTREAM_RESOLV_CONF.as_ref()).unwrap_or(own) } else { own })
}

pub(crate) fn node_hosts() -> io::Result<Vec<u8>> {
    let path = Path::new("/etc/hosts");
    Ok(existing(fs::read(path).map_err(at(path)))?.unwrap_or_default())
}

/// Writes a pod's hosts file in place, since running containers have it mounted; and only if it differs, since they may be reading.
pub(crate) fn write_hosts(path: &Path, content: &[u8]) -> io::Result<()> {
    if fs::metadata(path).is_ok_and(|file| file.len() == content.len() as u64) && fs::read(path)? == content {
        return Ok(());
    }
    write(path, content, 0o644)
}

pub(crate) fn create_termination_log(path: &Path) -> io::Result<()> {
    write(path, b"", 0o666)
}

fn write(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    path.parent().map_or(Ok(()), |parent| create_directory(parent, 0o750))?;
    fs::write(path, content).map_err(at(path))?;
    fs::set_permissions(path, Permissions::from_mode(mode)).map_err(at(path))
}

/// The host path of a container's termination log.
pub(crate) fn termination_log(status: &v1::ContainerStatus) -> Option<PathBuf> {
    let inside = text(&status.annotations, labels::TERMINATION_MESSAGE_PATH).trim_start_matches('/');
    // The last, since the agent's own mount follows those of volumes.
    let mount = status.mounts.iter().rfind(|mount| mount.container_path.trim_start_matches('/') == inside);
    mount.filter(|_| !inside.is_empty()).map(|mount| PathBuf::from(&mount.host_path))
}

/// The end of the termination log; if that is empty, the end of `log`.
pub(crate) fn termination_message(path: Option<&Path>, log: Option<&str>) -> String {
    let read = |path: &Path| {
        let mut file = File::open(path)?;
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(MESSAGE_BYTES_MAX)))?;
        let mut content = Vec::new();
        file.take(MESSAGE_BYTES_MAX).read_to_end(&mut content).map(|_| content)
    };
    let content = match path.map(|path| (path, existing(read(path)))) {
        Some((path, Err(error))) => {
            return format!("Error on reading termination log {}: {error}", path.display());
        }
        Some((_, Ok(Some(content)))) => content,
        _ => Vec::new(),
    };
    let content = match log.filter(|_| content.is_empty()) {
        Some(log) => match existing(logs::tail(log.as_ref(), LOG_TAIL_MAX.0, LOG_TAIL_MAX.1)) {
            Ok(tail) => tail.unwrap_or_default(),
            Err(error) => return format!("Error on reading termination message from logs: {error}"),
        },
        None => content,
    };
    String::from_utf8_lossy(&content).into_owned()
}

/// One more than the highest `N.log` in the log directory of a container; 0 if there is none.
pub(crate) fn next_restart_count(directory: &Path) -> u32 {
    let count = |entry: io::Result<fs::DirEntry>| {
        let name = entry.ok()?.file_name().into_string().ok()?;
        name.split_once(".log")?.0.parse::<u32>().ok()?.checked_add(1)
    };
    fs::read_dir(directory).into_iter().flatten().filter_map(count).max().unwrap_or(0)
}

/// The link to a container's log: `<pod>_<namespace>_<container>-<ID>.log`.
pub(crate) fn log_link(directory: &Path, status: &v1::ContainerStatus) -> PathBuf {
    let [pod, namespace, container] = [labels::POD_NAME, labels::POD_NAMESPACE, labels::CONTAINER_NAME]
        .map(|key| text(&status.labels, key));
    let name = format!("{pod}_{namespace}_{container}-{}", status.id).replace('/', "_");
    directory.join(format!("{}.log", &name[..name.floor_char_boundary(NAME_BYTES_MAX - ".log".len())]))
}

pub(crate) fn link_log(log: &Path, link: &Path) -> io::Result<()> {
    if !log.exists() || link.is_symlink() {
        return Ok(());
    }
    link.parent().map_or(Ok(()), |parent| create_directory(parent, 0o755))?;
    std::os::unix::fs::symlink(log, link).map_err(at(link))
}

/// Removes the log, its link and the termination log of a container.
pub(crate) fn remove_container_files(
    status: &v1::ContainerStatus,
    link: &Path,
    root_dir: &Path,
    pod_logs_dir: &Path,
) -> io::Result<()> {
    let is_below = |path: &Path, directory: &Path| {
        path.starts_with(directory) && path.components().all(|part| part != Component::ParentDir)
    };
    let log = Path::new(&status.log_path);
    // A container that never started has no log, and a later run may have its path.
    if status.state() != v1::ContainerState::ContainerCreated && is_below(log, pod_logs_dir) {
        logs::remove(log).map_err(at(log))?;
    }
    let own = root_dir.join("pods").join(text(&status.labels, labels::POD_UID)).join("containers");
    let termination_log = termination_log(status).filter(|path| is_below(path, &own));
    for path in termination_log.as_deref().into_iter().chain([link]) {
        existing(fs::remove_file(path).map_err(at(path)))?;
    }
    Ok(())
}

/// The directories `<namespace>_<pod>_<UID>`, each with its UID.
pub(crate) fn pod_log_directories(pod_logs_dir: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let mut all = Vec::new();
    for entry in existing(fs::read_dir(pod_logs_dir).map_err(at(pod_logs_dir)))?.into_iter().flatten() {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if let [_, _, uid] = name.split('_').collect::<Vec<_>>()[..]
            && entry.file_type().is_ok_and(|kind| kind.is_dir())
        {
            all.push((uid.to_owned(), entry.path()));
        }
    }
    Ok(all)
}

pub(crate) fn remove_pod_logs(pod_logs_dir: &Path, uid: &str) -> io::Result<()> {
    let all = pod_log_directories(pod_logs_dir)?;
    all.iter().filter(|(owner, _)| owner == uid).try_for_each(|(_, path)| keelson_volumes::remove_all(path))
}

/// Removes links whose log is gone, but not those of the containers `ids`: a log is missing for a moment while it is rotated.
pub(crate) fn remove_dead_links(directory: &Path, ids: &HashSet<String>) -> io::Result<()> {
    for entry in existing(fs::read_dir(directory).map_err(at(directory)))?.into_iter().flatten() {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".log"));
        let is_unknown = name.and_then(|name| name.rsplit_once('-')).is_some_and(|(_, id)| !ids.contains(id));
        if is_unknown && path.is_symlink() && path.try_exists().is_ok_and(|exists| !exists) {
            existing(fs::remove_file(&path).map_err(at(&path)))?;
        }
    }
    Ok(())
}
