//! The list of allocators.
//!
//! Source: upstream has them in the storage of their kinds (`BeginCreate`, `BeginUpdate`, `AfterDelete`).

use super::Allocator;
use crate::addresses::ServiceAllocator;

/// All allocators, in the order in which they run.
pub(super) fn all() -> Vec<Box<dyn Allocator>> {
    vec![Box::new(ServiceAllocator)]
}
