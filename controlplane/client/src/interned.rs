//! Interning: one copy of a value, however many cached objects have it.
//!
//! The namespaces, nodes, label sets, owners and specs of 150,000 pods are those of some thousand templates.
//!
//! # Invariants
//! - An unused value is dropped before its pool doubles.
//! - Nothing relies on pointer identity: interning only saves memory and speeds up comparisons, so any other `Arc` is valid too.

use std::borrow::Borrow;
use std::fmt;
use std::hash::Hash;
use std::marker::PhantomData;
use std::sync::{Arc, LazyLock};

use hashbrown::HashSet;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer, Error, Unexpected, Visitor};

/// Smaller pools are never swept.
const SWEEP_THRESHOLD_MIN: usize = 1024;

/// A type of values that are shared.
pub(crate) trait Interned: Eq + Hash + Send + Sync + 'static {
    fn pool() -> &'static Pool<Self>;
}

/// The values of one type.
pub(crate) struct Pool<T: ?Sized>(Mutex<PoolState<T>>);

struct PoolState<T: ?Sized> {
    values: HashSet<Arc<T>>,
    /// The size at which unused values are swept next.
    swept_at: usize,
}

impl<T: ?Sized> Default for Pool<T> {
    fn default() -> Pool<T> {
        Pool(Mutex::new(PoolState { values: HashSet::new(), swept_at: SWEEP_THRESHOLD_MIN }))
    }
}

/// The one copy of a value.
pub(crate) fn intern<T: Interned + ?Sized>(value: impl Borrow<T> + Into<Arc<T>>) -> Arc<T> {
    let mut held = T::pool().0.lock();
    if let Some(known) = held.values.get::<T>(value.borrow()) {
        return Arc::clone(known);
    }
    if held.values.len() >= held.swept_at {
        held.values.retain(|known| Arc::strong_count(known) > 1);
        held.swept_at = (held.values.len() * 2).max(SWEEP_THRESHOLD_MIN);
    }
    let new: Arc<T> = value.into();
    held.values.insert(Arc::clone(&new));
    new
}

/// Gives types a pool.
macro_rules! interned {
    ($($of:ty),* $(,)?) => {$(
        impl $crate::interned::Interned for $of {
            fn pool() -> &'static $crate::interned::Pool<Self> {
                static POOL: std::sync::LazyLock<$crate::interned::Pool<$of>> =
                    std::sync::LazyLock::new(Default::default);
                &POOL
            }
        }
    )*};
}
pub(crate) use interned;

impl Interned for str {
    fn pool() -> &'static Pool<str> {
        static POOL: LazyLock<Pool<str>> = LazyLock::new(Pool::default);
        &POOL
    }
}

/// A field whose value is shared; null is the default.
pub(crate) fn shared<'de, D, T>(from: D) -> Result<Arc<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Interned + DeserializeOwned + Default,
{
    Option::<T>::deserialize(from).map(|value| intern(value.unwrap_or_default()))
}

/// Decodes an interned string; null is empty.
pub(crate) fn name<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<str>, D::Error> {
    text(from, |text| Some(intern(text)))
}

/// Parses a string without copying it; null is empty.
pub(crate) fn text<'de, D, T>(from: D, read: impl FnOnce(&str) -> Option<T>) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
{
    struct Text<T, F>(F, PhantomData<fn() -> T>);

    impl<T, F: FnOnce(&str) -> Option<T>> Visitor<'_> for Text<T, F> {
        type Value = T;

        fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(out, "a string that parses as {}", std::any::type_name::<T>())
        }

        fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
            (self.0)(text).ok_or_else(|| E::invalid_value(Unexpected::Str(text), &std::any::type_name::<T>()))
        }

        fn visit_unit<E: Error>(self) -> Result<T, E> {
            self.visit_str("")
        }
    }

    from.deserialize_any(Text(read, PhantomData))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_values_are_one_and_those_that_nobody_has_are_forgotten() {
        let one = intern::<str>("kept");
        assert!(Arc::ptr_eq(&one, &intern::<str>("kept")));
        (0..10 * SWEEP_THRESHOLD_MIN).for_each(|number| drop(intern::<str>(number.to_string().as_str())));
        assert!(Arc::ptr_eq(&one, &intern::<str>("kept")));
        assert!(str::pool().0.lock().values.len() < 5 * SWEEP_THRESHOLD_MIN);
    }
}
