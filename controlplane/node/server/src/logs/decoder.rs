//! Turns the records of a log file into the container's text.
//!
//! # Invariants
//! - The output is the same however the input is cut, and only a record's header is ever buffered.
//! - Text is bytes: only a line feed has a meaning.
//! - A record whose header is damaged is skipped.
//!
//! Source: k8s.io/cri-client `pkg/logs/logs.go`.

use keelson_schema::special::time::{self, Instant, Precision};
use memchr::memchr;

/// The longest header: a time of 35 bytes, the stream, and room for tags.
pub(super) const HEADER_BYTES_MAX: usize = 128;

/// An output stream of a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    /// Standard output, and all output of a terminal.
    Stdout,
    /// Standard error.
    Stderr,
}

/// The part of a log that is wanted, and its form.
#[derive(Clone, Copy, Debug, Default)]
pub struct Selection {
    /// The time of the earliest record, as seconds and nanoseconds since 1970.
    pub since: Option<(i64, u32)>,
    /// The only stream; none for both.
    pub stream: Option<Stream>,
    /// Whether each line begins with its time.
    pub timestamps: bool,
    /// The most bytes of output.
    pub bytes_max: Option<u64>,
}

/// The three fields before a record's text.
pub(super) struct Header<'a> {
    time: Instant,
    time_text: &'a str,
    stream: Stream,
    /// The line goes on in the next record.
    pub(super) is_partial: bool,
}

impl<'a> Header<'a> {
    /// The header at the start of a record, and its length; none if the bytes do not begin with a whole one.
    pub(super) fn parse(record: &'a [u8]) -> Option<(Header<'a>, usize)> {
        let record = &record[..record.len().min(HEADER_BYTES_MAX)];
        let record = &record[..memchr(b'\n', record).unwrap_or(record.len())];
        let mut fields = record.splitn(4, |byte| *byte == b' ');
        let (time_text, stream, tags, text) =
            (fields.next()?, fields.next()?, fields.next()?, fields.next()?);
        let stream = match stream {
            b"stdout" => Stream::Stdout,
            b"stderr" => Stream::Stderr,
            _ => return None,
        };
        let time_text = str::from_utf8(time_text).ok().filter(|text| text.is_ascii())?;
        let time = time::parse(time_text, Precision::Second).ok()?;
        let is_partial = tags == b"P" || tags.starts_with(b"P:");
        Some((Header { time, time_text, stream, is_partial }, record.len() - text.len()))
    }

    /// The time in the record's zone, always with nine digits of a second, and a space.
    fn prefix(&self) -> String {
        let zone_at = self.time_text.rfind(['Z', '+', '-']).unwrap_or(self.time_text.len());
        let (local, zone) = self.time_text.split_at(zone_at);
        let seconds = local.split(['.', ',']).next().unwrap_or(local);
        format!("{seconds}.{:09}{zone} ", self.time.nanos)
    }
}

/// The place of the next byte in its record.
#[derive(Clone, Copy, Debug)]
enum Place {
    Header,
    /// Text that is wanted.
    Text {
        is_partial: bool,
    },
    /// The rest of a record that is damaged or not wanted.
    Skipped,
}

/// The state between two pieces of a log.
#[derive(Debug)]
pub struct Decoder {
    selection: Selection,
    place: Place,
    /// The bytes of an incomplete header.
    header: Vec<u8>,
    is_at_line_start: bool,
    bytes_left: u64,
    /// The beginning of the first record, as long as no record was valid.
    unsupported: Option<Vec<u8>>,
    has_records: bool,
}

impl Decoder {
    /// A decoder at the start of a record.
    pub fn new(selection: Selection) -> Decoder {
        Decoder {
            selection,
            place: Place::Header,
            header: Vec::new(),
            is_at_line_start: true,
            bytes_left: selection.bytes_max.unwrap_or(u64::MAX),
            unsupported: None,
            has_records: false,
        }
    }

    /// Appends the text in the next bytes of the log to `out`.
    pub fn feed(&mut self, mut bytes: &[u8], out: &mut Vec<u8>) {
        while !bytes.is_empty() && !self.is_full() {
            let (piece, rest) = bytes.split_at(memchr(b'\n', bytes).map_or(bytes.len(), |at| at + 1));
            bytes = rest;
            let text = if let Place::Header = self.place { self.read_header(piece, out) } else { piece };
            if let Place::Text { is_partial } = self.place {
                self.write(text.strip_suffix(b"\n").filter(|_| is_partial).unwrap_or(text), out);
            }
            if piece.ends_with(b"\n") {
                self.end_record();
            }
        }
    }

    /// Whether the limit of bytes is reached.
    pub fn is_full(&self) -> bool {
        self.bytes_left == 0
    }

    /// Ends the current record, as the end of a file does.
    pub(super) fn end_record(&mut self) {
        self.header.clear();
        self.place = Place::Header;
    }

    /// The beginning of a log that has records, but none in the format of CRI.
    pub(super) fn unsupported(&self) -> Option<&[u8]> {
        self.unsupported.as_deref().filter(|_| !self.has_records)
    }

    /// Takes the header's bytes from a piece of one record, and returns the others.
    fn read_header<'a>(&mut self, piece: &'a [u8], out: &mut Vec<u8>) -> &'a [u8] {
        let before = self.header.len();
        self.header.extend_from_slice(&piece[..piece.len().min(HEADER_BYTES_MAX - before)]);
        let Some((header, length)) = Header::parse(&self.header) else {
            if piece.ends_with(b"\n") || self.header.len() == HEADER_BYTES_MAX {
                self.unsupported.get_or_insert_with(|| self.header.clone());
                self.place = Place::Skipped;
            }
            return &[];
        };
        let Selection { since, stream, timestamps, .. } = self.selection;
        let is_of_stream = stream.is_none_or(|wanted| wanted == header.stream);
        let is_wanted =
            is_of_stream && since.is_none_or(|since| since <= (header.time.seconds, header.time.nanos));
        let prefix = (is_wanted && timestamps && self.is_at_line_start).then(|| header.prefix());
        let is_partial = header.is_partial;
        if let Some(prefix) = prefix {
            self.write(prefix.as_bytes(), out);
        }
        if is_wanted {
            self.is_at_line_start = !is_partial;
        }
        self.has_records = true;
        self.place = if is_wanted { Place::Text { is_partial } } else { Place::Skipped };
        &piece[length - before..]
    }

    fn write(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        let length = bytes.len().min(usize::try_from(self.bytes_left).unwrap_or(usize::MAX));
        out.extend_from_slice(&bytes[..length]);
        self.bytes_left -= length as u64;
    }
}
