//! Encoding and decoding of netlink messages and their attributes.
//!
//! # Invariants
//! - Decoding accepts any bytes: it ends at the first length that does not fit.
//!
//! Source: Linux `include/uapi/linux/netlink.h`.

const HEADER_BYTES: usize = 16;
const REQUEST: u16 = 0x1;
const NESTED: u16 = 0x8000;
const KIND_MASK: u16 = 0x3fff;

/// A sequence of messages, or of attributes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Writer(Vec<u8>);

impl Writer {
    /// One request: the protocol's fixed `header`, then attributes.
    pub(crate) fn request(kind: u16, flags: u16, header: &[u8], fill: impl FnOnce(&mut Writer)) -> Writer {
        let mut writer = Writer::default();
        writer.message(kind, flags, header, fill);
        writer
    }

    /// Appends a request.
    pub(crate) fn message(&mut self, kind: u16, flags: u16, header: &[u8], fill: impl FnOnce(&mut Writer)) {
        let start = self.0.len();
        self.raw(&[0; 4]);
        self.0.extend([kind, flags | REQUEST].map(u16::to_ne_bytes).as_flattened());
        fill(self.raw(&[0; 8]).raw(header));
        let length = u32::try_from(self.0.len() - start).expect("attributes have 16-bit lengths");
        self.0[start..start + 4].copy_from_slice(&length.to_ne_bytes());
    }

    /// Appends bytes and their padding.
    pub(crate) fn raw(&mut self, bytes: &[u8]) -> &mut Writer {
        self.0.extend_from_slice(bytes);
        self.0.resize(self.0.len().next_multiple_of(4), 0);
        self
    }

    pub(crate) fn put(&mut self, kind: u16, value: &[u8]) -> &mut Writer {
        let length = u16::try_from(4 + value.len()).expect("values are short");
        self.raw([length, kind].map(u16::to_ne_bytes).as_flattened()).raw(value)
    }

    pub(crate) fn text(&mut self, kind: u16, value: &str) -> &mut Writer {
        self.put(kind, &[value.as_bytes(), &[0]].concat())
    }

    /// A number in the machine's byte order, as rtnetlink has them.
    pub(crate) fn native(&mut self, kind: u16, value: u32) -> &mut Writer {
        self.put(kind, &value.to_ne_bytes())
    }

    /// A big-endian number, as netfilter has them.
    pub(crate) fn big(&mut self, kind: u16, value: u32) -> &mut Writer {
        self.put(kind, &value.to_be_bytes())
    }

    /// An attribute of attributes, which must stay below 64 KiB.
    pub(crate) fn nest(&mut self, kind: u16, fill: impl FnOnce(&mut Writer) -> &mut Writer) -> &mut Writer {
        let start = self.0.len();
        fill(self.put(kind | NESTED, &[]));
        let length = u16::try_from(self.0.len() - start).expect("long lists are split");
        self.0[start..start + 2].copy_from_slice(&length.to_ne_bytes());
        self
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }
}

/// A message from the kernel.
pub(crate) struct Reply<'a> {
    pub(crate) kind: u16,
    pub(crate) flags: u16,
    /// The socket whose request caused it.
    pub(crate) port: u32,
    pub(crate) payload: &'a [u8],
}

/// The messages of a datagram.
pub(crate) fn replies(mut bytes: &[u8]) -> impl Iterator<Item = Reply<'_>> {
    std::iter::from_fn(move || {
        let header: &[u8; HEADER_BYTES] = bytes.first_chunk()?;
        let word =
            |at: usize| u32::from_ne_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
        let half = |at: usize| u16::from_ne_bytes([header[at], header[at + 1]]);
        let length = word(0) as usize;
        let payload = bytes.get(HEADER_BYTES..length)?;
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some(Reply { kind: half(4), flags: half(6), port: word(12), payload })
    })
}

/// Encoded attributes.
#[derive(Clone, Copy)]
pub(crate) struct Attributes<'a>(pub(crate) &'a [u8]);

impl<'a> Attributes<'a> {
    /// The attributes behind a fixed header.
    pub(crate) fn after(header_bytes: usize, payload: &'a [u8]) -> Attributes<'a> {
        Attributes(payload.get(header_bytes..).unwrap_or_default())
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = (u16, &'a [u8])> {
        let mut bytes = self.0;
        std::iter::from_fn(move || {
            let [a, b, c, d] = *bytes.first_chunk()?;
            let length = usize::from(u16::from_ne_bytes([a, b]));
            let value = bytes.get(4..length)?;
            bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
            Some((u16::from_ne_bytes([c, d]) & KIND_MASK, value))
        })
    }

    pub(crate) fn get(self, kind: u16) -> Option<&'a [u8]> {
        self.iter().find(|(found, _)| *found == kind).map(|(_, value)| value)
    }

    pub(crate) fn nested(self, kind: u16) -> Option<Attributes<'a>> {
        self.get(kind).map(Attributes)
    }

    pub(crate) fn text(self, kind: u16) -> Option<&'a str> {
        str::from_utf8(self.get(kind)?.split(|byte| *byte == 0).next()?).ok()
    }

    pub(crate) fn native(self, kind: u16) -> Option<u32> {
        Some(u32::from_ne_bytes(*self.get(kind)?.first_chunk()?))
    }

    pub(crate) fn big(self, kind: u16) -> Option<u32> {
        Some(u32::from_be_bytes(*self.get(kind)?.first_chunk()?))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_bytes_are_decoded_to_an_end(
            bytes in prop::collection::vec(prop_oneof![3 => Just(0), 2 => 0..40_u8, 1 => any::<u8>()], 0..200),
        ) {
            prop_assert!(replies(&bytes).count() <= bytes.len() / HEADER_BYTES);
            prop_assert!(Attributes(&bytes).iter().count() <= bytes.len() / 4);
        }

        #[test]
        fn written_attributes_are_read_back(
            values in prop::collection::vec((0..KIND_MASK, prop::collection::vec(any::<u8>(), 0..9)), 0..9),
        ) {
            let request = Writer::request(7, 0, &[0; 4], |message| {
                message.nest(3, |list| values.iter().fold(list, |list, (kind, value)| list.put(*kind, value)));
            });
            let reply = replies(request.bytes()).next().unwrap();
            let list = Attributes::after(4, reply.payload).nested(3).unwrap();
            prop_assert_eq!(list.iter().map(|(kind, value)| (kind, value.to_vec())).collect::<Vec<_>>(), values);
        }
    }
}
