//! A network without a way out, for servers whose pods have invented addresses: behind those somebody may be.
//!
//! Root may make a network. For everybody else the test runs once more as the root of a user namespace.
//!
//! # Invariants
//! - What a test starts afterwards, clients and threads included, is in one network with nothing but its loopback device.
//! - Other tests of the same program are in networks of their own.

use std::fs;
use std::net::UdpSocket;
use std::os::fd::AsRawFd;
use std::process::{Command, Stdio};
use std::{io, thread};

use crate::cluster::free_port;
use crate::environment::switch;

/// Takes the calling thread, which is that of a test, into such a network, unless it is in one. `None` means that the test has nothing
/// left to do: it has run elsewhere, or is skipped with the reason printed.
///
/// # Panics
/// If the test has failed elsewhere, or there can be no such network and peers are required.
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
    let error = io::Error::last_os_error();
    // SAFETY: reads a number of this process.
    let is_root = unsafe { libc::geteuid() } == 0;
    if is_root || !run_as_root(&["true"]) {
        let message = format!("no network without a way out can be made here ({error}): run this as root");
        assert!(!switch("KEELSON_REQUIRE_PEERS"), "{message}");
        println!("SKIPPED: {message}");
        return None;
    }
    let program = std::env::current_exe().expect("this program");
    let thread = thread::current();
    // The harness names the threads of tests after them.
    let test = thread.name().filter(|name| *name != "main").expect("the thread of a test");
    assert!(
        run_as_root(&[&program.to_string_lossy(), "--exact", test, "--include-ignored", "--nocapture"]),
        "failed, see above"
    );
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

/// Whether a command ends well as the root of a user namespace.
fn run_as_root(command: &[&str]) -> bool {
    let mut unshare = Command::new("unshare");
    unshare.arg("--map-root-user").args(command).stdin(Stdio::null());
    unshare.status().is_ok_and(|status| status.success())
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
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
