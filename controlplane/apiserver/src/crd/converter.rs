//! Conversion of custom resources between versions.
//!
//! # Invariants
//! - A webhook gets objects in a batch, and one by one only if the batch failed.
//! - Every call is counted in the metrics.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/conversion/converter.go`.

use std::slice;
use std::sync::Arc;

use keelson_schema::Object;

use super::ServingInfo;
use super::conversion_webhook::Failure;
use super::metrics::{ConversionLabels, CrdMetrics};
use crate::catalog::Kind;
use crate::outgoing::WebhookClient;
use crate::server::Server;
use crate::store::{StoreError, StoredObject, UNREADABLE_MAX, Unreadable};

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct CrdConverter {
    custom: Arc<ServingInfo>,
    caller: WebhookClient,
    metrics: Arc<CrdMetrics>,
}

impl CrdConverter {
    pub(crate) fn new(custom: &Arc<ServingInfo>, server: &Server) -> CrdConverter {
        let numbers = Arc::clone(&server.metrics.crds);
        CrdConverter { custom: Arc::clone(custom), caller: server.webhook_client(), metrics: numbers }
    }

    /// Whether converting an object to a version (`example.com/v1`) takes the webhook.
    pub(crate) fn needs_webhook(&self, object: &Object, api_version: &str) -> bool {
        self.custom.shared.conversion.is_some() && object.api_version() != api_version
    }

    /// Converts objects, which must all be of one version.
    pub(crate) async fn convert(
        &self,
        objects: &[Object],
        api_version: &str,
    ) -> Result<Vec<Object>, (Failure, String)> {
        let shared = &self.custom.shared;
        let Some(conversion) = &shared.conversion else { return Ok(objects.to_vec()) };
        let version = |api_version: &str| api_version.rsplit('/').next().unwrap_or_default().to_owned();
        let (from, to) = (objects.first().map_or("", |first| first.api_version()), version(api_version));
        let begun = self.caller.ambient.uptime();
        let converted = conversion.convert(&self.caller, shared.schema, objects, api_version).await;
        let time = self.caller.ambient.uptime().saturating_sub(begun);
        let crd = format!("{}.{}", shared.names.plural, shared.group);
        let turn = ConversionLabels { definition: &crd, from: &version(from), to: &to };
        self.metrics.observe_conversion(&turn, converted.as_ref().err().map(|(failure, _)| *failure), time);
        converted
    }

    /// Converts stored objects. A failed batch is retried object by object, as upstream always converts, so that only the faulty
    /// objects are reported.
    ///
    /// # Errors
    /// A store error that lists each object that could not be converted.
    pub(super) async fn convert_stored(
        &self,
        stored: &[&StoredObject],
        objects: &[Object],
        version: &'static str,
    ) -> Result<Vec<Object>, StoreError> {
        let api_version = Kind { version, ..self.custom.kind }.api_version();
        let (failure, why) = match self.convert(objects, &api_version).await {
            Ok(converted) => return Ok(converted),
            Err(failed) => failed,
        };
        let error = |stored: &StoredObject, why: &str| Unreadable {
            key: String::from_utf8_lossy(&stored.key).into_owned(),
            revision: stored.revision,
            why: why.to_owned(),
        };
        // An unreachable webhook is not called again for each object.
        if objects.len() == 1 || failure == Failure::Call {
            let errors = stored.iter().take(UNREADABLE_MAX).map(|stored| error(stored, &why));
            return Err(StoreError::Unreadable(errors.collect()));
        }
        let (mut converted, mut errors) = (Vec::with_capacity(objects.len()), Vec::new());
        for (stored, object) in stored.iter().zip(objects) {
            match self.convert(slice::from_ref(object), &api_version).await {
                Ok(one) => converted.extend(one),
                Err((_, why)) => errors.push(error(stored, &why)),
            }
            if errors.len() == UNREADABLE_MAX {
                break;
            }
        }
        if errors.is_empty() { Ok(converted) } else { Err(StoreError::Unreadable(errors)) }
    }
}
