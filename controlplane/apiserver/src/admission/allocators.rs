//! The allocators there are.
//!
//! Owns their list.
//!
//! Source: upstream has them in the storage of their kinds (`BeginCreate`, `BeginUpdate`, `AfterDelete`).

use super::Allocator;
use crate::addresses::Addresses;

/// In the order in which they are asked.
pub(super) fn all() -> Vec<Box<dyn Allocator>> {
    vec![Box::new(Addresses)]
}
