//! A string that is cheap to share: a slice of a buffer that others may hold too.
//!
//! # Invariants
//! - The bytes are UTF-8.
//!
//! Cost: a short slice keeps its whole buffer alive, so a tree that outlives its request needs [`Text::detached`].

use std::fmt;
use std::ops::Deref;

use bytes::Bytes;

/// A shared, immutable string.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Text(Bytes);

impl Text {
    /// A static string; does not allocate.
    pub const fn fixed(text: &'static str) -> Text {
        Text(Bytes::from_static(text.as_bytes()))
    }

    /// Converts bytes, replacing each invalid one with U+FFFD as Go does.
    pub fn lossy(bytes: Bytes) -> Text {
        if std::str::from_utf8(&bytes).is_ok() { Text(bytes) } else { Text::from(replaced(&bytes)) }
    }

    /// The string.
    pub fn as_str(&self) -> &str {
        // SAFETY: every constructor takes a `str`, or checks the bytes with `from_utf8` first, and the bytes of a
        // `Bytes` never change.
        unsafe { std::str::from_utf8_unchecked(&self.0) }
    }

    /// The same text in a buffer of its own.
    pub fn detached(&self) -> Text {
        Text(Bytes::copy_from_slice(&self.0))
    }
}

/// Go's reading of bytes as runes: every byte that belongs to no rune becomes U+FFFD.
pub(crate) fn replaced(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len() + 8);
    for chunk in bytes.utf8_chunks() {
        out.push_str(chunk.valid());
        for _ in chunk.invalid() {
            out.push('\u{fffd}');
        }
    }
    out
}

impl Deref for Text {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl AsRef<str> for Text {
    fn as_ref(&self) -> &str {
        self.as_str()
    }
}

impl From<String> for Text {
    fn from(text: String) -> Text {
        Text(Bytes::from(text.into_bytes()))
    }
}

impl From<&str> for Text {
    fn from(text: &str) -> Text {
        Text(Bytes::copy_from_slice(text.as_bytes()))
    }
}

impl PartialEq<str> for Text {
    fn eq(&self, other: &str) -> bool {
        self.as_str() == other
    }
}

impl PartialEq<&str> for Text {
    fn eq(&self, other: &&str) -> bool {
        self.as_str() == *other
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), out)
    }
}

impl fmt::Display for Text {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.as_str())
    }
}
