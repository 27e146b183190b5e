//! Entry points for fuzzing the code that inspects a connection's first bytes.

use super::authority::Repair;
use super::sniff;

pub use super::sniff::PREFACE;

/// A verdict about a beginning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verdict(sniff::Verdict);

impl Verdict {
    /// More bytes are needed.
    pub fn is_open(&self) -> bool {
        self.0 == sniff::Verdict::More
    }

    /// The connection is told that this port does not speak so.
    pub fn is_refusal(&self) -> bool {
        use sniff::Verdict::{Http1OnTls, Http2OnTls, TlsOnPlain, Unknown};
        matches!(self.0, Http1OnTls | Http2OnTls | TlsOnPlain | Unknown)
    }
}

/// See [`sniff::classify`].
pub fn classify(bytes: &[u8], plain: bool, tls: bool) -> Verdict {
    Verdict(sniff::classify(bytes, plain, tls))
}

/// See [`super::authority`].
pub struct Repaired(Repair);

impl Default for Repaired {
    fn default() -> Self {
        Repaired(Repair::new())
    }
}

impl Repaired {
    /// Looks at the next bytes.
    pub fn received(&mut self, bytes: &mut [u8]) {
        self.0.received(bytes);
    }

    /// Nothing is left to do.
    pub fn is_settled(&self) -> bool {
        self.0.is_settled()
    }
}
