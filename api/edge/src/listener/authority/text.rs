//! The characters of an authority, and replacements for those that the library rejects.
//!
//! Source: RFC 7541 appendix B.

/// The characters of an authority, one byte of its code at a time.
#[derive(Debug, Default)]
pub(super) struct Text {
    huffman: bool,
    /// Bits of a code that is not complete.
    code: u32,
    bits: u32,
    /// A code longer than any character of an ordinary authority came: the rest is left alone.
    lost: bool,
    /// The first characters, to recognise a scheme.
    head: [u8; SCHEME_BYTES_MAX],
    len: usize,
    /// The position of the host, behind a scheme if there is one.
    host_at: usize,
    /// Between the brackets of an IPv6 address.
    bracketed: bool,
    /// The colon before the port has come; there can be no second.
    has_port: bool,
}

/// Schemes that clients of etcd put before an address.
const SCHEMES: [&[u8]; 4] = [b"http", b"https", b"unix", b"unixs"];
const SCHEME_BYTES_MAX: usize = 5;

/// HPACK's codes of up to eight bits: length, first code, and the characters in the order of their codes.
pub(super) const CODES: [(u32, u32, &[u8]); 4] = [
    (5, 0x00, b"012aceiost"),
    (6, 0x14, b" %-./3456789=A_bdfghlmnpru"),
    (7, 0x5c, b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz"),
    (8, 0xf8, b"&*,;XZ"),
];
const CODE_BITS_MAX: u32 = 8;

impl Text {
    pub(super) fn new(huffman: bool) -> Self {
        Text { huffman, ..Text::default() }
    }

    /// Corrects the byte if a character to be replaced ends in it; returns whether it did.
    pub(super) fn feed(&mut self, byte: &mut u8) -> bool {
        if !self.huffman {
            let replaced = self.replacement(*byte);
            *byte = replaced.unwrap_or(*byte);
            return replaced.is_some();
        }
        let mut touched = false;
        for bit in (0..u8::BITS).rev() {
            if self.lost {
                break;
            }
            self.code = self.code << 1 | u32::from(*byte >> bit & 1);
            self.bits += 1;
            if let Some(character) = decode(self.code, self.bits) {
                (self.code, self.bits) = (0, 0);
                if self.replacement(character).is_some() {
                    *byte |= 1 << bit;
                    touched = true;
                }
            }
            self.lost = self.bits > CODE_BITS_MAX;
        }
        touched
    }

    /// The replacement for the next character. As codes, both pairs differ in their last bit only: 0 becomes 1.
    fn replacement(&mut self, character: u8) -> Option<u8> {
        let at = self.len;
        if at < SCHEME_BYTES_MAX {
            self.head[at] = character;
        }
        self.len += 1;
        match character {
            b'/' => Some(b'3'),
            b':' if at <= SCHEME_BYTES_MAX && SCHEMES.contains(&&self.head[..at]) => {
                self.host_at = at + "://".len();
                Some(b'B')
            }
            b':' if self.bracketed => None,
            b':' => std::mem::replace(&mut self.has_port, true).then_some(b'B'),
            b'[' if at == self.host_at => {
                self.bracketed = true;
                None
            }
            b']' if self.bracketed => {
                self.bracketed = false;
                None
            }
            _ if self.huffman || character.is_ascii_alphanumeric() || b"-._~".contains(&character) => None,
            // The path of a Unix socket, percent-encoded by gRPC's C core and raw from Java. Neither uses Huffman codes for it.
            _ => Some(b'.'),
        }
    }
}

/// The character with this code, if it is complete.
pub(super) fn decode(code: u32, bits: u32) -> Option<u8> {
    let (_, first, characters) = CODES.iter().find(|(length, ..)| *length == bits)?;
    characters.get(usize::try_from(code.checked_sub(*first)?).ok()?).copied()
}
