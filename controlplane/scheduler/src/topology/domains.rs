//! Small numbers for the values of node labels, so that counts by domain are vectors.
//!
//! # Invariants
//! - The empty value has the number 0 under every key.
//! - Another value keeps its number while a node has it.

use keelson_client::views::Labels;

use crate::hash::HashMap;

#[derive(Debug, Default)]
pub(crate) struct Domains {
    keys: HashMap<Box<str>, Values>,
    /// By slot, the numbers of a node's labels, in their order.
    numbers: Vec<Box<[u32]>>,
}

/// The values of one key.
#[derive(Debug, Default)]
struct Values {
    /// With their numbers, and how many nodes have them.
    held: HashMap<Box<str>, (u32, usize)>,
    free: Vec<u32>,
    last: u32,
}

impl Domains {
    /// Numbers the labels of a node.
    pub(crate) fn add(&mut self, slot: usize, labels: &Labels) {
        let number = |(key, value): (&str, &str)| {
            if value.is_empty() {
                return 0;
            }
            let Values { held, free, last } = self.keys.entry(key.into()).or_default();
            let (number, nodes) = held.entry(value.into()).or_insert_with(|| {
                let number = free.pop().unwrap_or(*last + 1);
                *last = number.max(*last);
                (number, 0)
            });
            *nodes += 1;
            *number
        };
        let numbers = labels.iter().map(number).collect();
        if self.numbers.len() <= slot {
            self.numbers.resize(slot + 1, Box::default());
        }
        self.numbers[slot] = numbers;
    }

    /// The reverse of [`Self::add`].
    pub(crate) fn remove(&mut self, labels: &Labels) {
        for (key, value) in labels.iter().filter(|(_, value)| !value.is_empty()) {
            let values = self.keys.get_mut(key).expect("the labels of a node are numbered");
            let (number, nodes) = values.held.get_mut(value).expect("the labels of a node are numbered");
            *nodes -= 1;
            if *nodes == 0 {
                values.free.push(*number);
                values.held.remove(value);
            }
            if values.held.is_empty() {
                self.keys.remove(key);
            }
        }
    }

    /// The domain of the node with this slot and these labels; none if it lacks the key.
    pub(crate) fn of(&self, slot: usize, labels: &Labels, key: &str) -> Option<u32> {
        labels.iter().position(|(held, _)| held == key).map(|at| self.numbers[slot][at])
    }
}
