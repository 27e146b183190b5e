//! The `scale` subresource of an autoscaler's target, and the resources of kinds.
//!
//! # Invariants
//! - A target is looked up in the autoscaler's namespace, whatever its scope. The controller may scale everything, and its
//!   user must not reach a cluster-scoped object through it.
//!
//! Source: client-go `scale`, `restmapper`, `util/retry`.

use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::{ApiError, Client, Clock, Resource, Selector, discovery};
use keelson_schema::go::quoted;
use parking_lot::Mutex;
use serde_json::Value;

use super::object::ObjectReference;

/// Discovery is repeated after this time, as upstream's.
const DISCOVERY_PERIOD: Duration = Duration::from_secs(30);
/// Or after this time for an unknown kind, whose CRD may be new.
const DISCOVERY_RETRY: Duration = Duration::from_secs(2);
const UPDATE_ATTEMPTS: u32 = 5;
const UPDATE_RETRY: Duration = Duration::from_millis(10);
/// A URI has less than 64 KiB, and validation does not bound the names in a spec.
const PATH_BYTES_MAX: usize = 60_000;

/// The resources of kinds. It does its own discovery, since a restart of the controller for each new CRD would lose the history.
pub(super) struct Mapper {
    client: Client,
    clock: Arc<dyn Clock>,
    /// The last discovery, and its uptime.
    known: Mutex<Option<(Duration, Vec<Resource>)>>,
}

impl Mapper {
    pub(super) fn new(client: &Client, clock: &Arc<dyn Clock>) -> Mapper {
        Mapper { client: client.clone(), clock: Arc::clone(clock), known: Mutex::default() }
    }

    /// The resource of a kind, in its preferred version.
    pub(super) async fn resource(&self, group: &str, kind: &str) -> Result<Resource, String> {
        let find = |all: &[Resource]| all.iter().find(|one| one.group == group && one.kind == kind).cloned();
        let now = self.clock.uptime();
        let cached = self.known.lock().as_ref().map(|(at, all)| (now.saturating_sub(*at), find(all)));
        let found = match cached {
            Some((age, found @ Some(_))) if age < DISCOVERY_PERIOD => found,
            Some((age, None)) if age < DISCOVERY_RETRY => None,
            _ => {
                let all = discovery::discover(&self.client).await.map_err(|error| error.message)?.resources;
                let found = find(&all);
                *self.known.lock() = Some((now, all));
                found
            }
        };
        found.ok_or_else(|| format!("no matches for kind {} in group {}", quoted(kind), quoted(group)))
    }
}

/// A `Scale` as it was read.
pub(super) struct Scale {
    path: String,
    object: Value,
    /// The selector of the pods; empty if there is none.
    pub(super) selector: Selector,
}

impl Scale {
    pub(super) async fn find(
        client: &Client,
        mapper: &Mapper,
        namespace: &str,
        target: &ObjectReference,
    ) -> Result<Scale, String> {
        let malformed = || format!("unexpected GroupVersion string: {}", target.api_version);
        let resource = mapper.resource(target.group().ok_or_else(malformed)?, &target.kind).await?;
        let root = if resource.group.is_empty() { "/api" } else { "/apis" };
        let root = format!("{root}/{}/namespaces/{namespace}", resource.api_version());
        let path = path(&root, &[&resource.name, &target.name, "scale"], &[])?;
        let about = format!("{} {}", resource.name, target.name);
        let object: Value = client.get(&path).await.map_err(|error| describe(error, &about))?;
        let text = object["status"]["selector"].as_str().unwrap_or_default();
        let selector = Selector::parse(text).map_err(|why| {
            format!(
                "received an object from a /scale endpoint which was not convertible to autoscaling Scale: failed to \
                 parse target selector: couldn't parse the selector string \"{text}\": {why}"
            )
        })?;
        Ok(Scale { path, object, selector })
    }

    /// The desired replicas.
    pub(super) fn replicas(&self) -> i32 {
        count(&self.object["spec"]["replicas"])
    }

    /// The existing replicas.
    pub(super) fn status_replicas(&self) -> i32 {
        count(&self.object["status"]["replicas"])
    }

    /// Sets the desired replicas. A conflict is retried, since the target's controller writes its status at any time.
    pub(super) async fn update(
        mut self,
        client: &Client,
        clock: &dyn Clock,
        replicas: i32,
    ) -> Result<(), ApiError> {
        let mut attempts = 1;
        loop {
            let is_scale =
                self.object.is_object() && (self.object["spec"].is_object() || self.object["spec"].is_null());
            if !is_scale {
                return Err(ApiError::new(format!("the response from {} is not a Scale", self.path)));
            }
            self.object["spec"]["replicas"] = replicas.into();
            match client.update(&self.path, &self.object).await {
                Err(error) if error.is_conflict() && attempts < UPDATE_ATTEMPTS => attempts += 1,
                updated => return updated.map(drop),
            }
            clock.sleep(UPDATE_RETRY).await;
            self.object = client.get(&self.path).await?;
        }
    }
}

fn count(value: &Value) -> i32 {
    value.as_i64().and_then(|count| count.try_into().ok()).unwrap_or(0)
}

/// A path below `root`, with segments and parameters from a spec. Empty parameters are left out.
pub(super) fn path(root: &str, segments: &[&str], parameters: &[(&str, &str)]) -> Result<String, String> {
    let escape = |path: &mut String, text: &str| {
        for byte in text.bytes() {
            if byte.is_ascii_alphanumeric() || b"-._~*".contains(&byte) {
                path.push(byte.into());
            } else {
                write!(path, "%{byte:02X}").expect("writing to a string");
            }
        }
    };
    let mut path = root.to_owned();
    for segment in segments {
        // Servers decode a path before they split it.
        if matches!(*segment, "" | "." | "..") || segment.contains('/') {
            return Err(format!(
                "invalid name {}: may not be empty, '.' or '..', or contain '/'",
                quoted(segment)
            ));
        }
        path.push('/');
        escape(&mut path, segment);
    }
    for (at, (name, value)) in parameters.iter().filter(|(_, value)| !value.is_empty()).enumerate() {
        path.extend([if at == 0 { "?" } else { "&" }, *name, "="]);
        escape(&mut path, value);
    }
    if path.len() > PATH_BYTES_MAX {
        return Err(format!(
            "names and selectors take {} bytes of a URL; at most {PATH_BYTES_MAX} fit",
            path.len()
        ));
    }
    Ok(path)
}

/// The text of a failed GET of `about`. The aggregation layer's errors have no Status, and get client-go's words.
pub(super) fn describe(error: ApiError, about: &str) -> String {
    let message = match error.code {
        _ if !error.reason.is_empty() => return error.message,
        404 => "the server could not find the requested resource",
        503 => "the server is currently unable to handle the request",
        _ => return error.message.trim_end().to_owned(),
    };
    format!("{message} (get {about})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_from_a_spec_stay_in_their_segment() {
        let found = path("/a", &["*", "b c|d?#é"], &[("none", ""), ("one", "x=y&z"), ("two", "k in (v)")]);
        assert_eq!(found.unwrap(), "/a/*/b%20c%7Cd%3F%23%C3%A9?one=x%3Dy%26z&two=k%20in%20%28v%29");
        for name in ["", ".", "..", "../secrets", &"x".repeat(PATH_BYTES_MAX)] {
            assert!(path("/a", &[name], &[]).is_err(), "{name}");
        }
    }
}
