//! Ports for servers under test.
//!
//! A claim is a socket in Linux' abstract namespace: exactly one process can have it, it is shared by those that share the
//! ports, and it goes with the process, however that ends.
//!
//! # Invariants
//! - A port belongs to one process of tests until that ends, so a server that was killed finds its port free again, whatever runs
//!   beside it.
//! - Ports come from below the kernel's ephemeral range, so that no outgoing connection takes one.

use std::io;
use std::net::TcpListener;
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::{Mutex, PoisonError};

/// First port of the first block; Linux gives out ephemeral ports from 32768 on.
const FIRST: u16 = 12_000;
/// Ports in a block, and how many blocks there are.
const LENGTH: u16 = 100;
const BLOCKS: u16 = 200;

/// The last one is in use, the others are used up.
static CLAIMED: Mutex<Vec<Block>> = Mutex::new(Vec::new());

/// A port that nobody listens on, for this process alone.
///
/// # Panics
/// If other processes of tests have claimed all ports.
pub fn free_port() -> u16 {
    let mut claimed = CLAIMED.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        if let Some(port) = claimed.last_mut().and_then(Block::next) {
            return port;
        }
        // A process that has used up everything begins again with what it used first.
        let next = Block::claim().or_else(|| (!claimed.is_empty()).then(|| claimed.remove(0).again()));
        claimed.push(next.expect("fewer processes of tests than blocks of ports"));
    }
}

struct Block {
    number: u16,
    left: Range<u16>,
    /// The claim: held, never spoken on.
    socket: UnixDatagram,
}

impl Block {
    fn new(number: u16, socket: UnixDatagram) -> Self {
        let first = FIRST + number * LENGTH;
        Self { number, left: first..first + LENGTH, socket }
    }

    /// A block that nobody has. The search begins elsewhere in each process: servers that an earlier one has left behind may
    /// still call at its ports.
    fn claim() -> Option<Self> {
        let start = std::process::id() % u32::from(BLOCKS);
        (0..BLOCKS).find_map(|step| {
            let number = (start as u16 + step) % BLOCKS;
            Some(Self::new(number, claim(number).ok()?))
        })
    }

    fn next(&mut self) -> Option<u16> {
        self.left.find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok())
    }

    fn again(self) -> Self {
        Self::new(self.number, self.socket)
    }
}

fn claim(number: u16) -> io::Result<UnixDatagram> {
    let name = SocketAddr::from_abstract_name(format!("keelson-tests-ports-{number}"))?;
    UnixDatagram::bind_addr(&name)
}

#[test]
fn a_port_is_given_once_and_a_block_to_one_claim() {
    let ports: std::collections::BTreeSet<u16> = (0..3 * LENGTH).map(|_| free_port()).collect();
    assert_eq!(ports.len(), usize::from(3 * LENGTH));
    let (one, other) = (Block::claim().expect("a block"), Block::claim().expect("another"));
    assert!(one.left.end <= other.left.start || other.left.end <= one.left.start);
    assert!(claim(one.number).is_err(), "claimed twice");
}
