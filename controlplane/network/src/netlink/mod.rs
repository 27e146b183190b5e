//! A blocking netlink socket. The kernel handles a request within the call that sends it, so no call waits for long.
//!
//! Source: Linux `include/uapi/linux/netlink.h`.

pub(crate) mod conntrack;
mod message;
pub(crate) mod route;
pub(crate) mod tunnel;

use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};

pub(crate) use message::{Attributes, Reply, Writer, replies};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::netlink::{self, SocketAddrNetlink};
use rustix::net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};

pub(crate) const ACK: u16 = 0x4;
pub(crate) const REPLACE: u16 = 0x100;
pub(crate) const EXCLUSIVE: u16 = 0x200;
pub(crate) const CREATE: u16 = 0x400;
pub(crate) const APPEND: u16 = 0x800;
pub(crate) const DUMP: u16 = 0x300;
const DUMP_INTERRUPTED: u16 = 0x10;
const ERROR: u16 = 2;
const DONE: u16 = 3;
const NETLINK_CAP_ACK: libc::c_int = 10;

/// The kernel fills at most 32 KiB per datagram.
const DATAGRAM_BYTES_MAX: usize = 32 * 1024;
/// Below the default size of a send buffer.
const SEND_BYTES_DEFAULT: usize = 64 * 1024;
/// A dump begins again when its objects change meanwhile.
const DUMP_ATTEMPTS: usize = 20;

pub(crate) struct Socket {
    fd: OwnedFd,
    port: u32,
}

impl Socket {
    /// An rtnetlink socket in the calling thread's network namespace, subscribed to the multicast `groups`.
    pub(crate) fn route(groups: u32) -> io::Result<Socket> {
        Socket::open(None, groups)
    }

    /// The same for netfilter.
    pub(crate) fn netfilter(groups: u32) -> io::Result<Socket> {
        Socket::open(Some(netlink::NETFILTER), groups)
    }

    fn open(protocol: Option<net::Protocol>, groups: u32) -> io::Result<Socket> {
        let fd = net::socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, protocol)?;
        net::bind(&fd, &SocketAddrNetlink::new(0, groups))?;
        let port = SocketAddrNetlink::try_from(net::getsockname(&fd)?)?.pid();
        let socket = Socket { fd, port };
        // Without it an error repeats its whole request.
        socket.set_option(libc::SOL_NETLINK, NETLINK_CAP_ACK, 1)?;
        Ok(socket)
    }

    /// The number by which notifications name this socket as the cause of a change.
    pub(crate) fn port(&self) -> u32 {
        self.port
    }

    /// Sends messages, and gives the first error that they caused.
    pub(crate) fn execute(&self, request: &Writer) -> io::Result<()> {
        self.query(request, |_| ())
    }

    /// Sends messages, and passes each reply to `on_reply`.
    pub(crate) fn query(&self, request: &Writer, mut on_reply: impl FnMut(&Reply<'_>)) -> io::Result<()> {
        self.send(request)?;
        let mut result = Ok(());
        // Each read of a dump queues its next part, so an empty queue is the end of any exchange.
        let is_complete = self.drain(|reply| match reply.kind {
            ERROR | DONE => {
                let code = reply.payload.first_chunk().map_or(0, |code| i32::from_ne_bytes(*code));
                if code < 0 && result.is_ok() {
                    result = Err(io::Error::from_raw_os_error(-code));
                }
            }
            _ => on_reply(reply),
        })?;
        result.and(if is_complete { Ok(()) } else { Err(Errno::NOBUFS.into()) })
    }

    /// The objects of a dump that `read` accepts.
    pub(crate) fn dump<T>(&self, request: &Writer, read: impl Fn(&[u8]) -> Option<T>) -> io::Result<Vec<T>> {
        for _ in 0..DUMP_ATTEMPTS {
            let (mut objects, mut is_interrupted) = (Vec::new(), false);
            self.query(request, |reply| {
                is_interrupted |= reply.flags & DUMP_INTERRUPTED != 0;
                objects.extend(read(reply.payload));
            })?;
            if !is_interrupted {
                return Ok(objects);
            }
        }
        Err(Errno::AGAIN.into())
    }

    /// Reads all queued messages without blocking; false if the kernel has dropped some.
    pub(crate) fn drain(&self, mut on_reply: impl FnMut(&Reply<'_>)) -> io::Result<bool> {
        let (mut buffer, mut is_complete) = (vec![0; DATAGRAM_BYTES_MAX], true);
        loop {
            match retry_on_intr(|| net::recv(&self.fd, &mut buffer[..], RecvFlags::DONTWAIT)) {
                Ok((length, _)) => replies(&buffer[..length]).for_each(|reply| on_reply(&reply)),
                Err(Errno::AGAIN) => return Ok(is_complete),
                Err(Errno::NOBUFS) => is_complete = false,
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn send(&self, request: &Writer) -> io::Result<()> {
        #[cfg(test)]
        crate::lab::crash_point();
        let bytes = request.bytes();
        // A transaction is one datagram.
        if bytes.len() > SEND_BYTES_DEFAULT {
            let size = libc::c_int::try_from(bytes.len()).map_err(|_| Errno::MSGSIZE)?;
            // The root of a user namespace may not exceed net.core.wmem_max.
            self.set_option(libc::SOL_SOCKET, libc::SO_SNDBUFFORCE, size)
                .or_else(|_| self.set_option(libc::SOL_SOCKET, libc::SO_SNDBUF, size))?;
        }
        retry_on_intr(|| net::send(&self.fd, bytes, SendFlags::empty()))?;
        Ok(())
    }

    fn set_option(&self, level: libc::c_int, name: libc::c_int, value: libc::c_int) -> io::Result<()> {
        let length = size_of_val(&value) as libc::socklen_t;
        // SAFETY: the socket is open, and the kernel reads `length` bytes of `value`, which outlives the call.
        match unsafe { libc::setsockopt(self.as_raw_fd(), level, name, (&raw const value).cast(), length) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

impl AsRawFd for Socket {
    fn as_raw_fd(&self) -> RawFd {
        self.fd.as_raw_fd()
    }
}
