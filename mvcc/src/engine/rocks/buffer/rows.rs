//! The changes of one batch, in the order in which they were made.

use crate::engine::Family;

/// A key with its value, or with `None` where the change removes it.
pub(super) type Change<'a> = (&'a [u8], Option<&'a [u8]>);

/// Where the bytes of one change are.
#[derive(Clone, Copy)]
struct Head {
    key_at: u32,
    key_len: u32,
    value_at: u32,
    value_len: u32,
    family: Family,
    is_removal: bool,
}

/// Changes of less than 4 GiB. Keys stand apart from values, so that sorting and searching read few cache lines.
#[derive(Clone, Default)]
pub(crate) struct Rows {
    heads: Vec<Head>,
    keys: Vec<u8>,
    values: Vec<u8>,
}

impl Rows {
    pub(crate) fn push(&mut self, family: Family, key: &[u8], value: Option<&[u8]>) {
        let narrow = |len: usize| u32::try_from(len).expect("larger batches go past the buffer");
        let bytes = value.unwrap_or_default();
        self.heads.push(Head {
            key_at: narrow(self.keys.len()),
            key_len: narrow(key.len()),
            value_at: narrow(self.values.len()),
            value_len: narrow(bytes.len()),
            family,
            is_removal: value.is_none(),
        });
        self.keys.extend_from_slice(key);
        self.values.extend_from_slice(bytes);
    }

    pub(super) fn len(&self) -> usize {
        self.heads.len()
    }

    /// Bytes of keys and values.
    pub(crate) fn data_bytes(&self) -> usize {
        self.keys.len() + self.values.len()
    }

    /// Bytes of a copy in memory.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.data_bytes() + self.heads.len() * size_of::<Head>() + size_of::<Self>()
    }

    pub(super) fn capacity_bytes(&self) -> usize {
        self.keys.capacity() + self.values.capacity() + self.heads.capacity() * size_of::<Head>()
    }

    pub(super) fn clear(&mut self) {
        self.heads.clear();
        self.keys.clear();
        self.values.clear();
    }

    pub(super) fn key(&self, at: u32) -> &[u8] {
        let head = &self.heads[at as usize];
        &self.keys[head.key_at as usize..][..head.key_len as usize]
    }

    pub(super) fn change(&self, at: u32) -> Change<'_> {
        let head = &self.heads[at as usize];
        let value = &self.values[head.value_at as usize..][..head.value_len as usize];
        (self.key(at), (!head.is_removal).then_some(value))
    }

    /// The positions of one family's changes.
    pub(super) fn of(&self, family: Family) -> impl Iterator<Item = u32> {
        (0..).zip(&self.heads).filter(move |(_, head)| head.family == family).map(|(at, _)| at)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Family, Change<'_>)> {
        (0..).zip(&self.heads).map(|(at, head)| (head.family, self.change(at)))
    }
}
