//! The range that node ports are allocated from.
//!
//! Source: k8s.io/apimachinery `util/net/port_range.go`; the default is that of k8s.io/kubernetes `pkg/kubeapiserver/options`.

use std::fmt;
use std::str::FromStr;

/// An inclusive range of ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortRange {
    pub(super) first: u16,
    pub(super) last: u16,
}

impl PortRange {
    /// Whether a port is in the range.
    pub fn contains(self, port: u16) -> bool {
        (self.first..=self.last).contains(&port)
    }
}

impl Default for PortRange {
    fn default() -> PortRange {
        PortRange { first: 30_000, last: 32_767 }
    }
}

impl fmt::Display for PortRange {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}-{}", self.first, self.last)
    }
}

impl FromStr for PortRange {
    type Err = String;

    /// Parses `30000-32767`, `30000+2767` or one port; empty means the default. The error describes the expected format.
    fn from_str(text: &str) -> Result<PortRange, String> {
        let text = text.trim();
        if text.is_empty() {
            return Ok(PortRange::default());
        }
        let port = |text: &str| text.parse::<u16>().ok().filter(|_| !text.starts_with('+'));
        let ends = match (text.split_once('-'), text.split_once('+')) {
            (None, None) => port(text).map(|only| (only, only)),
            (Some((first, last)), None) => port(first).zip(port(last)),
            (None, Some((first, more))) => {
                port(first).zip(port(more)).and_then(|(first, more)| Some((first, first.checked_add(more)?)))
            }
            (Some(_), Some(_)) => None,
        };
        let range = ends.filter(|(first, last)| first <= last);
        range
            .map(|(first, last)| PortRange { first, last })
            .ok_or_else(|| "a range of ports such as 30000-32767".to_owned())
    }
}
