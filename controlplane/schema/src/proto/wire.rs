//! The wire form of protobuf: tags, varints and lengths, with the error texts of the generated Go code.
//!
//! # Invariants
//! - Never reads past its slice.
//!
//! Source: k8s.io/api, generated.pb.go, `Unmarshal` and `skipGenerated`.

/// A protobuf decoding error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProtoError {
    /// The data ends inside a field.
    #[error("unexpected EOF")]
    UnexpectedEof,
    /// A varint of more than ten bytes.
    #[error("proto: integer overflow")]
    Overflow,
    /// A length that is negative as Go reads it.
    #[error("proto: negative length found during unmarshaling")]
    NegativeLength,
    /// A group ends that did not begin.
    #[error("proto: unexpected end of group")]
    EndOfGroup,
    /// A wire type that does not exist.
    #[error("proto: illegal wireType {0}")]
    IllegalWireType(u8),
    /// A field number that is not positive.
    #[error("proto: {message}: illegal tag {number} (wire type {wire})")]
    IllegalTag {
        /// The Go name of the message.
        message: &'static str,
        /// The number.
        number: i32,
        /// The whole tag, which Go prints here.
        wire: u64,
    },
    /// The end of a group where a field should begin.
    #[error("proto: {0}: wiretype end group for non-group")]
    EndGroup(&'static str),
    /// A field with the wrong wire type.
    #[error("proto: wrong wireType = {wire} for field {field}")]
    WrongWireType {
        /// The wire type.
        wire: u8,
        /// The Go name of the field.
        field: String,
    },
    /// A value whose text cannot be read.
    #[error("{0}")]
    Value(String),
    /// More nesting than a tree may have.
    #[error("proto: exceeded max depth")]
    TooDeep,
    /// No data at all.
    #[error("empty data")]
    Empty,
    /// No envelope.
    #[error("provided data does not appear to be a protobuf message, expected prefix [107 56 115 0]")]
    NoPrefix,
    /// Nothing after the prefix.
    #[error("empty body")]
    EmptyBody,
}

/// A field's number and wire type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tag {
    pub(crate) number: u32,
    pub(crate) wire: u8,
}

/// A position in a message.
#[derive(Clone)]
pub(crate) struct WireReader<'a> {
    pub(crate) data: &'a [u8],
    pub(crate) at: usize,
}

impl<'a> WireReader<'a> {
    pub(crate) fn new(data: &'a [u8]) -> WireReader<'a> {
        WireReader { data, at: 0 }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.at >= self.data.len()
    }

    #[inline]
    pub(crate) fn varint(&mut self) -> Result<u64, ProtoError> {
        if let Some(&byte) = self.data.get(self.at)
            && byte < 0x80
        {
            self.at += 1;
            return Ok(u64::from(byte));
        }
        self.long_varint()
    }

    fn long_varint(&mut self) -> Result<u64, ProtoError> {
        let mut value = 0u64;
        let mut shift = 0;
        loop {
            if shift >= 64 {
                return Err(ProtoError::Overflow);
            }
            let &byte = self.data.get(self.at).ok_or(ProtoError::UnexpectedEof)?;
            self.at += 1;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
            shift += 7;
        }
    }

    /// The next tag of the message that Go calls `message`.
    #[inline]
    pub(crate) fn tag(&mut self, message: &'static str) -> Result<Tag, ProtoError> {
        let word = self.varint()?;
        let (number, wire) = ((word >> 3) as i32, (word & 7) as u8);
        if wire == 4 {
            return Err(ProtoError::EndGroup(message));
        }
        if number <= 0 {
            return Err(ProtoError::IllegalTag { message, number, wire: word });
        }
        Ok(Tag { number: number as u32, wire })
    }

    /// A length-delimited value.
    #[inline]
    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], ProtoError> {
        let (from, to) = self.range()?;
        Ok(&self.data[from..to])
    }

    /// The byte range of a length-delimited value.
    #[inline]
    pub(crate) fn range(&mut self) -> Result<(usize, usize), ProtoError> {
        let length = self.varint()?;
        if (length as i64) < 0 {
            return Err(ProtoError::NegativeLength);
        }
        let end = (self.at as u64).checked_add(length).filter(|&end| end <= self.data.len() as u64);
        let Some(end) = end else {
            let negative = (self.at as i64).checked_add(length as i64).is_none();
            return Err(if negative { ProtoError::NegativeLength } else { ProtoError::UnexpectedEof });
        };
        let from = std::mem::replace(&mut self.at, end as usize);
        Ok((from, self.at))
    }

    pub(crate) fn fixed64(&mut self) -> Result<u64, ProtoError> {
        let bytes = self.data.get(self.at..self.at + 8).ok_or(ProtoError::UnexpectedEof)?;
        self.at += 8;
        Ok(bytes.iter().rev().fold(0, |sum, &byte| sum << 8 | u64::from(byte)))
    }

    /// Skips a field's value.
    #[inline]
    pub(crate) fn skip(&mut self, wire: u8) -> Result<(), ProtoError> {
        match wire {
            0 => self.varint().map(|_| ()),
            2 => self.range().map(|_| ()),
            _ => self.skip_other(wire),
        }
    }

    fn skip_other(&mut self, wire: u8) -> Result<(), ProtoError> {
        let mut depth = 0u32;
        let mut wire = wire;
        loop {
            match wire {
                0 => {
                    self.varint()?;
                }
                1 => self.at += 8,
                2 => {
                    let length = self.varint()?;
                    if (length as i64) < 0 {
                        return Err(ProtoError::NegativeLength);
                    }
                    self.at = self.at.saturating_add(length as usize);
                }
                3 => depth += 1,
                4 => depth = depth.checked_sub(1).ok_or(ProtoError::EndOfGroup)?,
                5 => self.at += 4,
                other => return Err(ProtoError::IllegalWireType(other)),
            }
            if self.at > i64::MAX as usize {
                return Err(ProtoError::NegativeLength);
            }
            if self.at > self.data.len() {
                return Err(ProtoError::UnexpectedEof);
            }
            if depth == 0 {
                return Ok(());
            }
            wire = (self.varint()? & 7) as u8;
        }
    }
}
