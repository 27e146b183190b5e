//! A DNS server for tests: SRV records of a few names on a port of this machine.
//!
//! Its socket and thread end when it is dropped.
//!
//! # Invariants
//! - A name it does not know does not exist.
//!
//! Source: RFC 1035 section 4, RFC 2782.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// A name and one server of it: target and port.
pub type Srv = (String, &'static str, u16);

/// A running server.
pub struct Dns {
    address: SocketAddr,
    ended: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Dns {
    /// Starts it.
    ///
    /// # Errors
    /// If the system refuses a socket.
    pub fn start(records: Vec<Srv>) -> io::Result<Self> {
        let socket = UdpSocket::bind("127.0.0.1:0")?;
        socket.set_read_timeout(Some(Duration::from_millis(50)))?;
        let address = socket.local_addr()?;
        let ended = Arc::new(AtomicBool::new(false));
        let seen = ended.clone();
        let thread = std::thread::spawn(move || {
            let mut buffer = [0; 1500];
            while !seen.load(Ordering::Relaxed) {
                let Ok((length, from)) = socket.recv_from(&mut buffer) else { continue };
                if let Some(answer) = answer(&buffer[..length], &records) {
                    // Who does not wait for the answer any more asks again.
                    let _ = socket.send_to(&answer, from);
                }
            }
        });
        Ok(Self { address, ended, thread: Some(thread) })
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Dns {
    fn drop(&mut self) {
        self.ended.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

const SRV: u16 = 33;

fn answer(question: &[u8], records: &[Srv]) -> Option<Vec<u8>> {
    let (name, end) = name_at(question, 12)?;
    let kind = u16::from_be_bytes(question.get(end..end + 2)?.try_into().ok()?);
    let of_name: Vec<&Srv> = records.iter().filter(|(of, ..)| of.eq_ignore_ascii_case(&name)).collect();
    let found: &[&Srv] = if kind == SRV { &of_name } else { &[] };
    // An answer, with authority and recursion; "no such name" where nothing has it.
    let code: u16 = if of_name.is_empty() { 0x8583 } else { 0x8580 };
    let mut message = question[..2].to_vec();
    for number in [code, 1, found.len() as u16, 0, 0] {
        message.extend(number.to_be_bytes());
    }
    message.extend(&question[12..end + 4]);
    for (_, target, port) in found {
        let target = encoded(target);
        // The name of the question, kind, class, 60 seconds to live.
        message.extend([0xc0, 12, 0, SRV as u8, 0, 1, 0, 0, 0, 60]);
        message.extend((6 + target.len() as u16).to_be_bytes());
        for number in [0, 0, *port] {
            message.extend(number.to_be_bytes());
        }
        message.extend(target);
    }
    Some(message)
}

fn name_at(message: &[u8], mut at: usize) -> Option<(String, usize)> {
    let mut labels = Vec::new();
    loop {
        let length = usize::from(*message.get(at)?);
        at += 1;
        if length == 0 {
            return Some((labels.join("."), at));
        }
        labels.push(String::from_utf8_lossy(message.get(at..at + length)?).into_owned());
        at += length;
    }
}

fn encoded(name: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for label in name.split('.') {
        bytes.push(label.len() as u8);
        bytes.extend(label.as_bytes());
    }
    bytes.push(0);
    bytes
}
