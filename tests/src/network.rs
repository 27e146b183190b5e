//! A network without a way out, for servers whose pods have invented addresses: behind those somebody may be.
//!
//! Root may make a network. For everybody else the test runs once more as the root of a user namespace.
//!
//! # Invariants
//! - What a test starts afterwards, clients and threads included, is in one network with nothing but its loopback device.
//! - Other tests of the same program are in networks of their own.

use std::fs;
use std::io;
use std::net::UdpSocket;
use std::os::fd::AsRawFd;
use std::process::Command;

use crate::cluster::free_port;
use crate::{rerun, skip};

/// Takes the calling thread, which is that of a test, into such a network, unless it is in one. `None` means that the test has nothing
/// left to do: it has run elsewhere, or is skipped.
///
/// # Panics
/// If the test has failed elsewhere.
pub fn isolate() -> Option<()> {
    if !has_way_out() {
        return Some(());
    }
    // What marks ports as taken is seen in one network only. Most programs need no more than are marked here, for all.
    free_port();
    // SAFETY: an integer, no memory; the process keeps its files and its memory, this thread gets another network.
    if unsafe { libc::unshare(libc::CLONE_NEWNET) } == 0 {
        raise_loopback().expect("a loopback device");
        assert!(!has_way_out(), "a new network is empty");
        return Some(());
    }
    let as_root = || {
        let mut unshare = Command::new("unshare");
        unshare.arg("--map-root-user");
        unshare
    };
    // Ubuntu allows a user namespace, but nothing in it.
    match rerun::is_possible(as_root().args(["unshare", "--net"])) {
        true => rerun::through(&mut as_root()),
        false => skip("root or user namespaces"),
    }
    None
}

/// Whether a packet could leave the network of this thread.
fn has_way_out() -> bool {
    let table = |name| fs::read_to_string(format!("/proc/thread-self/net/{name}")).unwrap_or_default();
    // Routes name their device: those of IPv4 first, below a line of titles, those of IPv6 last.
    table("route").lines().skip(1).any(|route| !route.starts_with("lo\t"))
        || table("ipv6_route").lines().any(|route| !route.ends_with(" lo"))
}

fn raise_loopback() -> io::Result<()> {
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    // SAFETY: a C struct of numbers, for which all zeros is a value.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (place, byte) in request.ifr_name.iter_mut().zip(b"lo") {
        *place = *byte as libc::c_char;
    }
    request.ifr_ifru.ifru_flags = libc::IFF_UP as libc::c_short;
    // SAFETY: the socket is open, and the kernel reads the struct that this request takes, which lives until then.
    match unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFFLAGS as _, &raw const request) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::net::{TcpListener, TcpStream};
    use std::thread;

    use super::*;

    #[test]
    #[ignore = "stage unit"]
    fn only_this_machine_is_reached() {
        if isolate().is_none() {
            return;
        }
        // A UDP socket sends nothing when it connects; the address is one for documentation.
        let out = UdpSocket::bind("0.0.0.0:0").unwrap().connect("192.0.2.1:9");
        assert_eq!(out.unwrap_err().kind(), ErrorKind::NetworkUnreachable);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        thread::spawn(move || TcpStream::connect(address).unwrap()).join().unwrap();
        assert_eq!(isolate(), Some(()), "it stays where it is");
        TcpStream::connect(address).unwrap();
    }
}
