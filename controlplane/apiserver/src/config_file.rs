//! Helpers to read configuration files as Go does.

use serde::{Deserialize, Deserializer};

/// Treats a null field as missing.
pub(crate) fn or_default<'de, D, T>(from: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Option::deserialize(from).map(Option::unwrap_or_default)
}
