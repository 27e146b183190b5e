//! The configuration controller: watches FlowSchemas and PriorityLevelConfigurations, and sets the `Dangling` condition.
//!
//! # Invariants
//! - Both kinds are applied together.
//! - A failed read leaves the configuration unchanged.
//!
//! Source: k8s.io/apiserver `util/flowcontrol/apf_controller.go`.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{self, Either};
use futures::{StreamExt, pin_mut, stream};
use http::{Request, header};
use keelson_schema::go::quoted;
use keelson_schema::{Object, Value};
use serde_json::json;

use super::FlowControl;
use crate::access::{Identity, MASTERS};
use crate::catalog::Kind;
use crate::server::Server;
use crate::storage_codec;
use crate::store::{Keys, Range, StoreError, StoreEvent};

const GROUP: &str = "flowcontrol.apiserver.k8s.io";
/// The borrowing adjustment period, as upstream's.
const LEND_EVERY: Duration = Duration::from_secs(10);
/// Several objects are often written one after the other.
const DEBOUNCE: Duration = Duration::from_millis(100);
/// Delay after a store error.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Upstream's field manager for the condition.
const MANAGER: &str = "api-priority-and-fairness-config-consumer-v1";

impl FlowControl {
    /// Applies configuration changes until the future is dropped.
    pub(crate) async fn run(&self, server: &Server) {
        loop {
            if let Err(error) = self.run_until_change(server).await {
                tracing::debug!(%error, "cannot watch the flow control configuration; retrying");
                self.ambient.sleep(RETRY_DELAY).await;
            }
        }
    }

    async fn run_until_change(&self, server: &Server) -> Result<(), StoreError> {
        let (levels, revision) = read(server, "PriorityLevelConfiguration").await?;
        let (schemas, _) = read(server, "FlowSchema").await?;
        self.apply_config(&levels, &schemas);
        for schema in &schemas {
            set_dangling_condition(server, schema, &levels).await;
        }
        let watch = |kind| server.store.watch(Keys::Prefix(folder(kind)), revision);
        let (one, other) = (watch("PriorityLevelConfiguration").await?, watch("FlowSchema").await?);
        let changes = stream::select(one.changes, other.changes);
        pin_mut!(changes);
        loop {
            match future::select(changes.next(), self.ambient.sleep(LEND_EVERY)).await {
                Either::Left((Some(event), _)) => {
                    if let StoreEvent::Change(_) = event? {
                        self.ambient.sleep(DEBOUNCE).await;
                        return Ok(());
                    }
                }
                Either::Left((None, _)) => return Err(StoreError::Failed("the watch has ended".to_owned())),
                Either::Right(_) => self.update_borrowing(),
            }
        }
    }
}

fn folder(kind: &str) -> String {
    format!("/registry/{}s/", kind.to_ascii_lowercase())
}

async fn read(server: &Server, kind: &'static str) -> Result<(Vec<Object>, u64), StoreError> {
    let found = server.store.list(Range::of(Keys::Prefix(folder(kind)))).await?;
    let kind = Kind { group: GROUP, version: "v1", kind };
    let open = |kept| storage_codec::decode(server.catalog.schema(), kept, kind).ok();
    Ok((found.found.items.iter().filter_map(open).collect(), found.revision))
}

/// Updates a FlowSchema's `Dangling` condition, unless it is current.
async fn set_dangling_condition(server: &Server, schema: &Object, levels: &[Object]) {
    let text = |object: &Object, path: &[&str]| {
        object.at(path).and_then(Value::as_str).unwrap_or_default().to_owned()
    };
    let (name, level) =
        (text(schema, &["metadata", "name"]), text(schema, &["spec", "priorityLevelConfiguration", "name"]));
    let is_there = levels.iter().any(|held| text(held, &["metadata", "name"]) == level);
    let (status, reason, end) = match is_there {
        true => ("False", "Found", "and it exists"),
        false => ("True", "NotFound", "but there is no such object"),
    };
    let message = format!(
        "This FlowSchema references the PriorityLevelConfiguration object named {} {end}",
        quoted(&level)
    );
    let conditions = schema.at(&["status", "conditions"]);
    let conditions = if let Some(Value::List(conditions)) = conditions { conditions.as_slice() } else { &[] };
    let says = |condition: &Object| {
        let fields = [("type", "Dangling"), ("status", status), ("reason", reason), ("message", &message)];
        fields.iter().all(|(name, text)| condition.str(name) == Some(text))
    };
    if conditions.iter().filter_map(Value::as_object).any(says) {
        return;
    }
    let condition = json!({
        "type": "Dangling", "status": status, "reason": reason, "message": message,
        "lastTransitionTime": server.ambient.now(),
    });
    let body = json!({
        "apiVersion": format!("{GROUP}/v1"), "kind": "FlowSchema", "metadata": {"name": name},
        "status": {"conditions": [condition]},
    });
    let path = format!("/apis/{GROUP}/v1/flowschemas/{name}/status?fieldManager={MANAGER}&force=true");
    let request = Request::patch(path)
        .header(header::CONTENT_TYPE, "application/apply-patch+yaml")
        .extension(Identity::new("system:apiserver", [MASTERS.to_owned()]))
        .body(Bytes::from(body.to_string()));
    let Ok(request) = request else { return };
    let code = server.handle(&request).await.status();
    if !code.is_success() {
        tracing::warn!(flow_schema = name, %code, "failed to set the FlowSchema's Dangling condition");
    }
}
