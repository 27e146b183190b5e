//! Text files as editors and PowerShell save them: UTF-8, or UTF-16 after a byte order mark.

use std::io;
use std::path::Path;

/// The text of a file's bytes, without its byte order mark; none in any other encoding.
pub fn decode(bytes: &[u8]) -> Option<String> {
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, []) = rest.as_chunks() else { return None };
        String::from_utf16(&pairs.iter().copied().map(unit).collect::<Vec<_>>()).ok()
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8(rest.to_vec()).ok(),
    }
}

/// The text of a file.
///
/// # Errors
/// It cannot be read, or has another encoding.
pub fn read(path: &Path) -> io::Result<String> {
    decode(&std::fs::read(path)?)
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "it is neither UTF-8 nor UTF-16"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_names_the_encoding_and_is_no_text() {
        for bytes in [&b"ok"[..], b"\xef\xbb\xbfok", b"\xff\xfeo\0k\0", b"\xfe\xff\0o\0k"] {
            assert_eq!(decode(bytes).as_deref(), Some("ok"), "{bytes:?}");
        }
        assert_eq!([decode(b"\xff\xfeo"), decode(b"\xe9")], [None, None]);
    }
}
