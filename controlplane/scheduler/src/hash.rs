//! The standard maps with the hasher of the informers' caches, which takes a fraction of the time of SipHash.

use hashbrown::DefaultHashBuilder;

pub(crate) type HashMap<K, V> = std::collections::HashMap<K, V, DefaultHashBuilder>;
pub(crate) type HashSet<T> = std::collections::HashSet<T, DefaultHashBuilder>;
