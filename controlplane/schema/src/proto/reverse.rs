//! A buffer that is filled from its end, so that the length of a message is known when its tag is written.
//!
//! # Invariants
//! - `len` counts what was written.
//! - Nothing already written moves except when the buffer grows.
//!
//! Source: the idea of gogo protobuf's `MarshalToSizedBuffer`.

pub(super) struct ReverseBuffer {
    buffer: Vec<u8>,
    at: usize,
}

impl ReverseBuffer {
    pub(super) fn new() -> ReverseBuffer {
        let room = 1024;
        ReverseBuffer { buffer: vec![0; room], at: room }
    }

    /// How many bytes were written.
    pub(super) fn len(&self) -> usize {
        self.buffer.len() - self.at
    }

    fn reserve(&mut self, room: usize) {
        if room <= self.at {
            return;
        }
        let held = self.len();
        let size = (self.buffer.len() * 2).max(held + room);
        let mut grown = vec![0; size];
        grown[size - held..].copy_from_slice(&self.buffer[self.at..]);
        self.at = size - held;
        self.buffer = grown;
    }

    /// Prepends bytes.
    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.reserve(bytes.len());
        self.at -= bytes.len();
        self.buffer[self.at..self.at + bytes.len()].copy_from_slice(bytes);
    }

    /// Prepends a varint.
    pub(super) fn varint(&mut self, mut value: u64) {
        let mut digits = [0u8; 10];
        let mut length = 0;
        loop {
            digits[length] = (value & 0x7f) as u8;
            value >>= 7;
            length += 1;
            if value == 0 {
                break;
            }
            digits[length - 1] |= 0x80;
        }
        self.bytes(&digits[..length]);
    }

    /// Prepends a tag.
    pub(super) fn tag(&mut self, number: u32, wire: u8) {
        self.varint(u64::from(number) << 3 | u64::from(wire));
    }

    /// Prepends tag and length to the bytes written since `from`.
    pub(super) fn close(&mut self, number: u32, from: usize) {
        self.varint((self.len() - from) as u64);
        self.tag(number, 2);
    }

    /// A field of bytes.
    pub(super) fn field(&mut self, number: u32, bytes: &[u8]) {
        let from = self.len();
        self.bytes(bytes);
        self.close(number, from);
    }

    /// A field that is a varint.
    pub(super) fn number(&mut self, number: u32, value: u64) {
        self.varint(value);
        self.tag(number, 0);
    }

    /// What was written.
    pub(super) fn finish(mut self) -> Vec<u8> {
        self.buffer.drain(..self.at);
        self.buffer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_stand_before_what_was_written() {
        let mut out = ReverseBuffer::new();
        let from = out.len();
        out.number(2, 300);
        out.field(1, &[7; 2000]);
        out.close(3, from);
        let written = out.finish();
        assert_eq!(&written[..3], [0x1a, 0xd6, 0x0f]);
        assert_eq!(&written[3..6], [0x0a, 0xd0, 0x0f]);
        assert_eq!(&written[written.len() - 3..], [0x10, 0xac, 0x02]);
    }
}
