//! Notifications of foreign changes to nftables, to addresses and routes, and to the folder of CNI configurations.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::dataplane::Depth;
use crate::error::{Context, Error};
use crate::netlink::Socket;
use crate::netlink::route;
use crate::nftables::{CHANGE_GROUP, changed_table};
use crate::options::{Options, Switch};
use crate::{files, proxy};

pub(crate) struct Monitor {
    rules: AsyncFd<Socket>,
    addresses: AsyncFd<Socket>,
    folder: Option<AsyncFd<OwnedFd>>,
    /// The netlink ports of our own changes to nftables and to routes.
    own_ports: [u32; 2],
}

impl Monitor {
    pub(crate) fn open(options: &Options, own_ports: [u32; 2]) -> Result<Monitor, Error> {
        let mut folder = None;
        if options.pod_network != Switch::Off {
            let path = &options.paths.cni_conf_dir;
            files::create_dir(path)?;
            // Without an inotify instance, of which a user has few, the periodic sync notices a change.
            folder = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok().and_then(|fd| {
                inotify::add_watch(&fd, path, WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MOVE)
                    .ok()?;
                register(fd).ok()
            });
        }
        Ok(Monitor {
            rules: Socket::netfilter(CHANGE_GROUP).and_then(register).context("watch nftables")?,
            addresses: Socket::route(route::CHANGE_GROUPS).and_then(register).context("watch addresses")?,
            folder,
            own_ports,
        })
    }

    /// Waits for a change, and gives the depth of the sync that it needs. Cancel safe.
    pub(crate) async fn changed(&self) -> Depth {
        loop {
            let folder = async {
                match &self.folder {
                    Some(folder) => folder.readable().await,
                    None => std::future::pending().await,
                }
            };
            let result = tokio::select! {
                ready = self.rules.readable() => ready.map(|mut ready| ready.clear_ready()),
                ready = self.addresses.readable() => ready.map(|mut ready| ready.clear_ready()),
                ready = folder => ready.map(|mut ready| ready.clear_ready()),
            };
            if result.is_err() {
                // The runtime is shutting down.
                return std::future::pending().await;
            }
            if let Some(depth) = self.take() {
                return depth;
            }
        }
    }

    /// Reads all queued notifications.
    pub(crate) fn take(&self) -> Option<Depth> {
        let mut depth = None;
        let is_complete = self.rules.get_ref().drain(|notification| {
            if let Some(table) =
                changed_table(notification).filter(|_| notification.port != self.own_ports[0])
            {
                depth =
                    depth.max(Some(if table == proxy::TABLE { Depth::Everything } else { Depth::Machine }));
            }
        });
        if !is_complete.unwrap_or(false) {
            depth = Some(Depth::Everything);
        }
        let mut has_changed = false;
        let is_complete = self
            .addresses
            .get_ref()
            .drain(|notification| has_changed |= route::concerns_us(notification, self.own_ports[1]));
        has_changed |= !is_complete.unwrap_or(false);
        while self.folder.as_ref().is_some_and(|folder| rustix::io::read(folder, &mut [0; 4096]).is_ok()) {
            has_changed = true;
        }
        depth.max(has_changed.then_some(Depth::Machine))
    }
}

/// Takes a [`Socket`] or an [`OwnedFd`].
fn register<T: AsRawFd>(owner: T) -> io::Result<AsyncFd<T>> {
    // SAFETY: both types own one descriptor, always give that one, and close it only when they are dropped.
    Ok(unsafe { AsyncFd::register_with_interest(owner, Interest::READABLE) }?)
}
