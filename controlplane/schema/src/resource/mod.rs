//! Amounts of compute resources: quantities, lists of them, and what a pod asks for.
//!
//! Source: k8s.io/apimachinery `api/resource`, k8s.io/component-helpers `resource`.

pub mod pod_resources;
mod quantity;
mod resource_list;

pub use quantity::Quantity;
pub use resource_list::ResourceList;

/// Whether a resource is huge pages of some size.
pub fn is_huge_pages(name: &str) -> bool {
    name.starts_with("hugepages-")
}
