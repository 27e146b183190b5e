//! The limit of open files. A member has one for each connection, and a shell's soft limit is often 1,024.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the soft limit to the hard one, as Go's runtime does for etcd and kube-apiserver.
pub(crate) fn raise_open_files_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        tracing::warn!(%error, remedy = "raise it with ulimit -n", "cannot raise the limit of open files");
    }
}
