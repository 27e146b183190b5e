//! Escapes that stand for one character.
//!
//! # Invariants
//! - An error quotes the escape up to and including the first character that does not fit.
//!
//! Source: Go, `regexp/syntax/doc.go`, "Escape sequences".

use super::Parser;
use crate::class::CODE_POINT_MAX;
use crate::error::{Code, Error};

impl Parser<'_> {
    /// Reads what follows the backslash at `start`.
    pub(super) fn escape(&mut self, start: usize) -> Result<u32, Error> {
        let point = match self.next().ok_or_else(|| Code::TrailingBackslash.at(""))? {
            'a' => Some(0x07),
            't' => Some(0x09),
            'n' => Some(0x0a),
            'v' => Some(0x0b),
            'f' => Some(0x0c),
            'r' => Some(0x0d),
            'x' if self.eat("{") => self.braced_hexadecimal(),
            'x' => self.hexadecimal_pair(),
            first @ '0'..='7' => self.octal(first),
            other => (other.is_ascii() && !other.is_ascii_alphanumeric()).then_some(other.into()),
        };
        point.ok_or_else(|| Code::InvalidEscape.at(self.since(start)))
    }

    /// Up to three digits. A single one other than 0 would be a backreference.
    fn octal(&mut self, first: char) -> Option<u32> {
        let more = self.rest.bytes().take(2).take_while(|byte| matches!(byte, b'0'..=b'7')).count();
        if more == 0 && first != '0' {
            return None;
        }
        (0..more).try_fold(first.to_digit(8)?, |point, _| Some(point * 8 + self.next()?.to_digit(8)?))
    }

    fn hexadecimal_pair(&mut self) -> Option<u32> {
        let (high, low) = (self.next()?, self.next()?);
        Some(high.to_digit(16)? * 16 + low.to_digit(16)?)
    }

    fn braced_hexadecimal(&mut self) -> Option<u32> {
        let mut point = self.next()?.to_digit(16)?;
        while !self.eat("}") {
            point = point * 16 + self.next()?.to_digit(16)?;
            if point > CODE_POINT_MAX {
                return None;
            }
        }
        Some(point)
    }
}
