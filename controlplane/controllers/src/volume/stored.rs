//! An object as the API server has it: whole, to be changed, and as a view, to decide by.
//!
//! # Invariants
//! - A write carries the resource version that was read, so it fails if the decision rested on an older object.

use keelson_client::views::View;
use keelson_client::{ApiError, Client};
use serde::de::DeserializeOwned;
use serde_json::Value;

pub(super) struct Stored<T> {
    /// The whole object, with the changes that are not written yet.
    pub(super) object: Value,
    /// The object as it was last read or written.
    pub(super) view: T,
}

impl<T: View + DeserializeOwned> Stored<T> {
    /// Reads an object; none if it does not exist.
    pub(super) async fn find(client: &Client, namespace: &str, name: &str) -> Result<Option<Self>, ApiError> {
        client.find(&T::path(namespace, name)).await?.map(Stored::new).transpose()
    }

    fn new(object: Value) -> Result<Self, ApiError> {
        let view = T::deserialize(&object)
            .map_err(|error| ApiError::new(format!("cannot decode a {}: {error}", T::RESOURCE[3])))?;
        Ok(Stored { object, view })
    }

    /// Writes the changes of metadata and spec.
    pub(super) async fn update(&mut self, client: &Client) -> Result<(), ApiError> {
        self.write(client, "").await
    }

    /// Writes the changes of the status.
    pub(super) async fn update_status(&mut self, client: &Client) -> Result<(), ApiError> {
        self.write(client, "/status").await
    }

    async fn write(&mut self, client: &Client, subresource: &str) -> Result<(), ApiError> {
        let metadata = self.view.metadata();
        let path = T::path(&metadata.namespace, &metadata.name) + subresource;
        *self = Stored::new(client.update(&path, &self.object).await?)?;
        Ok(())
    }

    /// An annotation that the view keeps.
    pub(super) fn annotation(&self, key: &str) -> Option<&str> {
        self.view.metadata().annotations.get(key)
    }

    /// Sets or removes an annotation.
    pub(super) fn annotate(&mut self, key: &str, value: Option<&str>) {
        let annotations = &mut self.object["metadata"]["annotations"];
        match value {
            Some(value) => annotations[key] = value.into(),
            None => drop(annotations.as_object_mut().map(|annotations| annotations.remove(key))),
        }
    }

    /// Removes a finalizer.
    pub(super) fn remove_finalizer(&mut self, finalizer: &str) {
        if let Some(finalizers) = self.object["metadata"]["finalizers"].as_array_mut() {
            finalizers.retain(|held| held != finalizer);
        }
    }
}
