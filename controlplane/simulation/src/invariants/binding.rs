//! A pod gets one node and keeps it.

use super::Invariant;
use crate::observed::{Change, Object, Observed};

pub(super) struct BoundOnce;

impl Invariant for BoundOnce {
    fn name(&self) -> &'static str {
        "bound once"
    }

    fn check(&mut self, _: &Observed, change: &Change) -> Result<(), String> {
        let (Some(Object::Pod(before)), Some(Object::Pod(after))) = (&change.before, &change.after) else {
            return Ok(());
        };
        match &before.node {
            Some(node) if after.node.as_ref() != Some(node) => {
                Err(format!("{} was on {node} and is on {:?}", after.name, after.node))
            }
            _ => Ok(()),
        }
    }
}
