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

use super::Custom;
use super::convert::Failure;
use super::numbers::{Numbers, Turn};
use crate::catalog::Kind;
use crate::outgoing::Caller;
use crate::server::Server;
use crate::store::{Kept, StoreError, UNREADABLE_MAX, Unreadable};

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Turner {
    custom: Arc<Custom>,
    caller: Caller,
    numbers: Arc<Numbers>,
}

impl Turner {
    pub(crate) fn new(custom: &Arc<Custom>, server: &Server) -> Turner {
        let numbers = Arc::clone(&server.metrics.definitions);
        Turner { custom: Arc::clone(custom), caller: server.caller(), numbers }
    }

    /// Whether converting an object to a version (`example.com/v1`) takes the webhook.
    pub(crate) fn must_ask(&self, object: &Object, api_version: &str) -> bool {
        self.custom.shared.conversion.is_some() && object.api_version() != api_version
    }

    /// Converts objects, which must all be of one version.
    pub(crate) async fn turn(
        &self,
        objects: &[Object],
        api_version: &str,
    ) -> Result<Vec<Object>, (Failure, String)> {
        let shared = &self.custom.shared;
        let Some(conversion) = &shared.conversion else { return Ok(objects.to_vec()) };
        let version = |api_version: &str| api_version.rsplit('/').next().unwrap_or_default().to_owned();
        let (from, to) = (objects.first().map_or("", |first| first.api_version()), version(api_version));
        let begun = self.caller.ambient.uptime();
        let turned = conversion.convert(&self.caller, shared.schema, objects, api_version).await;
        let time = self.caller.ambient.uptime().saturating_sub(begun);
        let definition = format!("{}.{}", shared.names.plural, shared.group);
        let turn = Turn { definition: &definition, from: &version(from), to: &to };
        self.numbers.converted(&turn, turned.as_ref().err().map(|(failure, _)| *failure), time);
        turned
    }

    /// Converts stored objects. A failed batch is retried object by object, as upstream always converts, so that only the faulty
    /// objects are reported.
    ///
    /// # Errors
    /// A store error that lists each object that could not be converted.
    pub(super) async fn turn_kept(
        &self,
        kept: &[&Kept],
        objects: &[Object],
        version: &'static str,
    ) -> Result<Vec<Object>, StoreError> {
        let api_version = Kind { version, ..self.custom.kind }.api_version();
        let (failure, why) = match self.turn(objects, &api_version).await {
            Ok(turned) => return Ok(turned),
            Err(failed) => failed,
        };
        let fault = |kept: &Kept, why: &str| Unreadable {
            key: String::from_utf8_lossy(&kept.key).into_owned(),
            revision: kept.revision,
            why: why.to_owned(),
        };
        // An unreachable webhook is not called again for each object.
        if objects.len() == 1 || failure == Failure::Call {
            let faults = kept.iter().take(UNREADABLE_MAX).map(|kept| fault(kept, &why));
            return Err(StoreError::Unreadable(faults.collect()));
        }
        let (mut turned, mut faults) = (Vec::with_capacity(objects.len()), Vec::new());
        for (kept, object) in kept.iter().zip(objects) {
            match self.turn(slice::from_ref(object), &api_version).await {
                Ok(one) => turned.extend(one),
                Err((_, why)) => faults.push(fault(kept, &why)),
            }
            if faults.len() == UNREADABLE_MAX {
                break;
            }
        }
        if faults.is_empty() { Ok(turned) } else { Err(StoreError::Unreadable(faults)) }
    }
}
