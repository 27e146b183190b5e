//! Keys in order, close together.
//!
//! # Invariants
//! - Keys strictly ascend.
//! - What all have in common at their beginning is written once. A key of the control plane has 50 bytes, of which its neighbours
//!   share 30.

#[derive(Clone, Debug, Default)]
pub(super) struct Keys {
    shared: Vec<u8>,
    /// What follows, one after the other.
    rest: Vec<u8>,
    /// Where each ends in `rest`.
    ends: Vec<u32>,
}

impl Keys {
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    /// The place of a key, or where it would be.
    pub(super) fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let Some(rest) = key.strip_prefix(&self.shared[..]) else {
            return Err(if key < &self.shared[..] { 0 } else { self.len() });
        };
        let (mut from, mut to) = (0, self.len());
        while from < to {
            let middle = usize::midpoint(from, to);
            match self.rest_of(middle).cmp(rest) {
                std::cmp::Ordering::Equal => return Ok(middle),
                std::cmp::Ordering::Less => from = middle + 1,
                std::cmp::Ordering::Greater => to = middle,
            }
        }
        Err(from)
    }

    pub(super) fn get(&self, at: usize) -> Vec<u8> {
        [&self.shared[..], self.rest_of(at)].concat()
    }

    pub(super) fn insert(&mut self, at: usize, key: &[u8]) {
        if self.ends.is_empty() {
            self.shared = key.to_vec();
        }
        let common = self.shared.iter().zip(key).take_while(|(one, other)| one == other).count();
        if common < self.shared.len() {
            self.share_less(common);
        }
        let (from, added) = (self.start_of(at), &key[common..]);
        self.rest.reserve_exact(added.len());
        self.rest.splice(from..from, added.iter().copied());
        self.ends.reserve_exact(1);
        self.ends.insert(at, from as u32);
        self.ends[at..].iter_mut().for_each(|end| *end += added.len() as u32);
    }

    pub(super) fn remove(&mut self, at: usize) {
        let (from, to) = (self.start_of(at), self.ends[at] as usize);
        self.rest.drain(from..to);
        self.ends.remove(at);
        self.ends[at..].iter_mut().for_each(|end| *end -= (to - from) as u32);
    }

    /// Takes the keys from a place on.
    pub(super) fn split_off(&mut self, at: usize) -> Keys {
        let mut right = Keys::default();
        (at..self.len()).for_each(|from| right.insert(from - at, &self.get(from)));
        self.rest.truncate(self.start_of(at));
        self.ends.truncate(at);
        right
    }

    #[cfg(test)]
    pub(super) fn heap_bytes(&self) -> usize {
        self.shared.capacity() + self.rest.capacity() + self.ends.capacity() * 4
    }

    fn share_less(&mut self, common: usize) {
        let tail = self.shared.split_off(common);
        let rests: Vec<Vec<u8>> = (0..self.len()).map(|at| [&tail[..], self.rest_of(at)].concat()).collect();
        self.rest = rests.concat();
        for (end, before) in self.ends.iter_mut().zip(1..) {
            *end += (tail.len() * before) as u32;
        }
    }

    fn start_of(&self, at: usize) -> usize {
        at.checked_sub(1).map_or(0, |before| self.ends[before] as usize)
    }

    fn rest_of(&self, at: usize) -> &[u8] {
        &self.rest[self.start_of(at)..self.ends[at] as usize]
    }
}
