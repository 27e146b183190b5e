//! Takes an input apart: small numbers first, so that every byte means something.
//!
//! # Invariants
//! - Total.
//! - Where bytes are missing, there are zeros.

/// A cursor over the input.
pub struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    /// From the first byte on.
    pub fn new(bytes: &'a [u8]) -> Self {
        Input(bytes)
    }

    /// Nothing is left.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The next byte.
    pub fn byte(&mut self) -> u8 {
        let Some((first, rest)) = self.0.split_first() else { return 0 };
        self.0 = rest;
        *first
    }

    /// A number from two bytes.
    pub fn number(&mut self) -> usize {
        usize::from(self.byte()) << 8 | usize::from(self.byte())
    }

    /// A number that is often at an edge: of a byte as it is, or of eight.
    pub fn long(&mut self) -> u64 {
        match self.byte() {
            0xff => u64::MAX,
            0xfe => u64::MAX - 1,
            0xfd => i64::MAX as u64,
            0xfc => i64::MIN as u64,
            0xfb => {
                let mut bytes = [0; 8];
                bytes.iter_mut().for_each(|byte| *byte = self.byte());
                u64::from_le_bytes(bytes)
            }
            small => u64::from(small),
        }
    }

    /// A number below `bound`, which is not zero.
    pub fn below(&mut self, bound: usize) -> usize {
        if bound <= 256 { usize::from(self.byte()) % bound } else { self.number() % bound }
    }

    /// One of these.
    pub fn pick<'c, T>(&mut self, choices: &'c [T]) -> &'c T {
        &choices[self.below(choices.len())]
    }

    /// Yes or no.
    pub fn flag(&mut self) -> bool {
        self.byte() & 1 == 1
    }

    /// Up to `max` bytes, their count first.
    pub fn bytes(&mut self, max: usize) -> &'a [u8] {
        let count = self.below(max + 1).min(self.0.len());
        let (front, rest) = self.0.split_at(count);
        self.0 = rest;
        front
    }

    /// Everything that is left.
    pub fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }
}

/// Changes `bytes` as the input says: a few places, a piece from elsewhere, a stretch of zeros, or the end cut off.
/// Gives whether anything is different.
pub fn patch(bytes: &mut Vec<u8>, input: &mut Input<'_>) -> bool {
    let before = bytes.clone();
    for _ in 0..=input.below(4) {
        if bytes.is_empty() {
            break;
        }
        let at = input.number() % bytes.len();
        match input.below(8) {
            0 => bytes[at] ^= 1 << input.below(8),
            1 => bytes[at] = input.byte(),
            2 => {
                let number = input.long().to_le_bytes();
                let count = number.len().min(bytes.len() - at);
                bytes[at..at + count].copy_from_slice(&number[..count]);
            }
            3 => bytes.truncate(at),
            4 => {
                let end = (at + input.number() % 600).min(bytes.len());
                bytes[at..end].fill(0);
            }
            5 => {
                let from = input.number() % bytes.len();
                let count = (input.number() % 600).min(bytes.len() - at.max(from));
                bytes.copy_within(from..from + count, at);
            }
            6 => {
                let piece = input.bytes(64);
                bytes.splice(at..at, piece.iter().copied());
            }
            _ => {
                let piece = input.bytes(64);
                let count = piece.len().min(bytes.len() - at);
                bytes[at..at + count].copy_from_slice(&piece[..count]);
            }
        }
    }
    *bytes != before
}

/// Bytes without a pattern, for targets whose inputs have none of their own.
pub fn noise(seed: u64, count: usize) -> Vec<u8> {
    let mut state = seed;
    (0..count)
        .map(|_| {
            state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            (mixed >> 56) as u8
        })
        .collect()
}

/// Some lengths of them.
pub fn noises() -> Vec<Vec<u8>> {
    (0..12).map(|number| noise(number, 16 << (number % 6))).collect()
}
