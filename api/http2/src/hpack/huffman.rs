//! HPACK's Huffman code, for reading. It is canonical, so the length of each symbol's code defines it.
//!
//! Source: RFC 7541 section 5.2; the lengths are those of its appendix B.

/// Bits of the code of each byte, and last of the end mark, which no string may contain.
const LENGTHS: [u8; 257] = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28, 28, 28,
    28, 28, 28, 28, 28, 28, 6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5, 6, 6, 6, 6, 6,
    6, 6, 7, 8, 15, 6, 12, 10, 13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 7,
    8, 13, 19, 13, 14, 6, 15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7,
    15, 11, 14, 13, 28, 20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24,
    23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24, 22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23,
    23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23, 26, 26, 20, 19, 22, 23, 22, 25, 26,
    26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27, 20, 24, 20,
    21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27,
    27, 27, 26, 30,
];
const BITS_MIN: usize = 5;
const BITS_MAX: usize = 30;

/// The codes of one length. They are consecutive, and given as the leading bits of 32.
#[derive(Clone, Copy)]
struct Run {
    first: u64,
    end: u64,
    /// The position of its first symbol in [`Table::symbols`].
    position: usize,
}

struct Table {
    runs: [Run; BITS_MAX + 1],
    /// In the order of their codes.
    symbols: [u16; LENGTHS.len()],
}

static TABLE: Table = {
    let mut table =
        Table { runs: [Run { first: 0, end: 0, position: 0 }; BITS_MAX + 1], symbols: [0; LENGTHS.len()] };
    let (mut code, mut position, mut bits) = (0, 0, BITS_MIN);
    while bits <= BITS_MAX {
        table.runs[bits] = Run { first: code, end: code, position };
        let mut symbol = 0;
        while symbol < LENGTHS.len() {
            if LENGTHS[symbol] as usize == bits {
                table.symbols[position] = symbol as u16;
                position += 1;
                code += 1 << (32 - bits);
            }
            symbol += 1;
        }
        table.runs[bits].end = code;
        bits += 1;
    }
    assert!(code == 1 << 32, "every sequence of bits begins with a code");
    table
};

/// The text; `None` if it has the end mark, or padding other than up to seven one bits.
pub(super) fn decode(coded: &[u8]) -> Option<Vec<u8>> {
    let mut text = Vec::with_capacity(coded.len() * 8 / BITS_MIN);
    let mut coded = coded.iter();
    // The unread bits lead, and zeros follow.
    let (mut window, mut unread) = (0_u64, 0);
    loop {
        while unread <= 56
            && let Some(byte) = coded.next()
        {
            window |= u64::from(*byte) << (56 - unread);
            unread += 8;
        }
        let code = window >> 32;
        let bits = (BITS_MIN..=BITS_MAX).find(|bits| code < TABLE.runs[*bits].end)?;
        if bits > unread {
            return (unread < 8 && window.leading_ones() as usize == unread).then_some(text);
        }
        let run = &TABLE.runs[bits];
        let symbol = TABLE.symbols[run.position + ((code - run.first) >> (32 - bits)) as usize];
        text.push(u8::try_from(symbol).ok()?);
        window <<= bits;
        unread -= bits;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_examples_of_the_rfc_are_read_and_wrong_padding_is_not() {
        let host = b"\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
        assert_eq!(decode(host).unwrap(), b"www.example.com");
        assert_eq!(decode(b"\xa8\xeb\x10\x64\x9c\xbf").unwrap(), b"no-cache");
        assert_eq!(decode(b"").unwrap(), b"");
        assert_eq!(decode(b"\xa8\xeb\x10\x64\x9c\xbe"), None, "padding with a zero");
        assert_eq!(decode(b"\xa8\xeb\x10\x64\x9c\xbf\xff"), None, "a whole byte of padding");
        assert_eq!(decode(b"\xff\xff\xff\xff"), None, "the end mark");
    }
}
