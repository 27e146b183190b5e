//! ImageLocality: prefers nodes that have the pod's images, large ones above all.
//!
//! An image that few nodes have counts for less, so that pods do not gather there.

use std::borrow::Cow;
use std::collections::HashMap;

use keelson_client::views::{Node, PodSpec};

use super::SCORE_MAX;
use crate::nodes::Slot;

const MIB: i64 = 1 << 20;
/// Images below this size count for nothing.
const SIZE_MIN: i64 = 23 * MIB;
/// For each container, size beyond this counts for nothing.
const SIZE_MAX: i64 = 1000 * MIB;

#[derive(Debug, Default)]
pub(crate) struct Images {
    by_name: HashMap<Box<str>, Image>,
    /// Grows with every change.
    pub(crate) version: u64,
}

#[derive(Debug)]
struct Image {
    /// In bytes, as the first node reported it.
    size: i64,
    /// Sorted.
    nodes: Vec<Slot>,
}

impl Images {
    /// Adds the images of a node.
    pub(crate) fn add(&mut self, slot: Slot, node: &Node) {
        for image in &node.status.images {
            for name in &image.names {
                let new = || Image { size: image.size_bytes, nodes: Vec::new() };
                let held = self.by_name.entry(name.clone()).or_insert_with(new);
                if let Err(at) = held.nodes.binary_search(&slot) {
                    held.nodes.insert(at, slot);
                }
            }
        }
        self.version += 1;
    }

    /// Removes the images of a node.
    pub(crate) fn remove(&mut self, slot: Slot, node: Option<&Node>) {
        let names = node.into_iter().flat_map(|node| &node.status.images).flat_map(|image| &image.names);
        for name in names {
            let Some(held) = self.by_name.get_mut(name) else { continue };
            if let Ok(at) = held.nodes.binary_search(&slot) {
                held.nodes.remove(at);
            }
            if held.nodes.is_empty() {
                self.by_name.remove(name);
            }
        }
        self.version += 1;
    }

    /// Scores of all nodes that have an image of the pod; all others score 0. `count` is the number of nodes.
    pub(crate) fn scores(&self, spec: &PodSpec, count: usize) -> HashMap<Slot, i64> {
        let containers = spec.init_containers.iter().chain(&spec.containers).map(|one| &*one.image);
        let images: Vec<&str> = containers.chain(spec.image_volumes.iter().map(|image| &**image)).collect();
        let mut sums: HashMap<Slot, i64> = HashMap::new();
        for image in images.iter().filter_map(|name| self.by_name.get(&*with_tag(name))) {
            let size = scaled(image.size, image.nodes.len(), count);
            for slot in &image.nodes {
                let sum = sums.entry(*slot).or_default();
                *sum = sum.wrapping_add(size);
            }
        }
        let size_max = SIZE_MAX * i64::try_from(images.len()).unwrap_or(i64::MAX / SIZE_MAX);
        let score = |sum: i64| SCORE_MAX * (sum.clamp(SIZE_MIN, size_max) - SIZE_MIN) / (size_max - SIZE_MIN);
        sums.into_iter().map(|(slot, sum)| (slot, score(sum))).collect()
    }
}

/// The size of an image, by the share of nodes that have it. The order of operations is upstream's.
fn scaled(size: i64, nodes: usize, all: usize) -> i64 {
    let spread = nodes as f64 / all as f64;
    (size as f64 * spread) as i64
}

/// An image without a tag is the latest one.
fn with_tag(name: &str) -> Cow<'_, str> {
    match name.rfind(':') > name.rfind('/') {
        true => name.into(),
        false => format!("{name}:latest").into(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn tags_are_told_from_ports() {
        let tagged = ["a", "a:1", "registry:80/a", "registry:80/a:1"].map(with_tag);
        assert_eq!(tagged, ["a:latest", "a:1", "registry:80/a:latest", "registry:80/a:1"]);
    }

    #[test]
    fn large_images_that_many_nodes_have_count_most() {
        let node = |images: &[(&str, i64)]| -> Node {
            let images: Vec<_> =
                images.iter().map(|(name, mib)| json!({ "names": [name], "sizeBytes": mib * MIB })).collect();
            serde_json::from_value(json!({ "status": { "images": images } })).expect("a node")
        };
        let spec: PodSpec =
            serde_json::from_value(json!({ "containers": [{ "image": "a" }, { "image": "b:1" }] }))
                .expect("a spec");
        let (one, two) = (node(&[("a:latest", 1000), ("b:1", 40)]), node(&[("a:latest", 1000)]));
        let mut images = Images::default();
        images.add(0, &one);
        images.add(1, &two);
        // (1000 + 40 / 2 - 23) * 100 / (2000 - 23), and the same without the second image.
        assert_eq!(images.scores(&spec, 2), HashMap::from([(0, 50), (1, 49)]));
        images.remove(0, Some(&one));
        images.remove(1, Some(&two));
        assert!(images.scores(&spec, 2).is_empty() && images.by_name.is_empty());
    }
}
