//! An object as the API server has it at the start of a sync.
//!
//! # Invariants
//! - A status is written only over the version that it was computed from. A StatefulSet's status decides the revision of new pods,
//!   so a stale one must never replace a newer one.

use keelson_client::views::{NamespacedName, View};
use keelson_client::{ApiError, Client, IgnoreNotFound};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// One version of an object, in both forms.
pub(crate) struct Live<O> {
    pub(crate) view: O,
    pub(crate) whole: Value,
}

impl<O: View + DeserializeOwned> Live<O> {
    /// Reads an object; none if it is gone.
    pub(crate) async fn read(client: &Client, key: &NamespacedName) -> Result<Option<Live<O>>, ApiError> {
        client.find(&O::path(&key.namespace, &key.name)).await?.map(Live::new).transpose()
    }

    /// Decodes the view of an object.
    pub(crate) fn new(whole: Value) -> Result<Live<O>, ApiError> {
        // From bytes, as the caches do: a second decoder would be compiled for each view.
        match serde_json::from_slice(whole.to_string().as_bytes()) {
            Ok(view) => Ok(Live { view, whole }),
            Err(error) => Err(ApiError::new(format!("cannot decode a {}: {error}", O::RESOURCE[3]))),
        }
    }

    /// Its pod template.
    pub(crate) fn template(&self) -> &Value {
        &self.whole["spec"]["template"]
    }

    /// An annotation, also one that views leave out.
    pub(crate) fn annotation(&self, name: &str) -> Option<&str> {
        self.whole["metadata"]["annotations"][name].as_str()
    }

    /// Writes the fields of a status; others, such as conditions, stay.
    ///
    /// # Errors
    /// A conflict if the object has changed since it was read.
    pub(crate) async fn write_status(&self, client: &Client, status: impl Serialize) -> Result<(), ApiError> {
        let mut whole = self.whole.clone();
        for (name, value) in json!(status).as_object().into_iter().flatten() {
            whole["status"][name] = value.clone();
        }
        let metadata = self.view.metadata();
        let path = format!("{}/status", O::path(&metadata.namespace, &metadata.name));
        client.update(&path, &whole).await.ignore_not_found().map(drop)
    }
}
