//! The files that Secrets, ConfigMaps and the downward API give to a volume.
//!
//! Source: k8s.io/kubernetes `pkg/volume/{secret,configmap,downwardapi,projected}`.

use std::collections::HashMap;

use serde_json::Value;

use crate::atomic_writer::{File, Payload, payload_path};
use crate::manifest::{Keys, Manifest, Projection};
use crate::objects::{Kind, Object};

/// The texts of a pod's downward API items, by the item's JSON.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Downward(HashMap<String, Result<String, String>>);

impl Downward {
    pub(crate) fn of(pod: &Manifest, text_of: &dyn Fn(&Value) -> Result<String, String>) -> Downward {
        let items = pod.projections().flat_map(|projection| match projection {
            Projection::Downward(items) => &items[..],
            _ => &[],
        });
        Downward(items.map(|item| (item.to_string(), text_of(item))).collect())
    }

    pub(crate) fn project(
        &self,
        items: &[Value],
        default_mode: u32,
        payload: &mut Payload,
    ) -> Result<(), String> {
        for item in items {
            let text = self.0.get(&item.to_string()).cloned().unwrap_or(Ok(String::new()))?;
            let mode =
                item["mode"].as_u64().and_then(|mode| u32::try_from(mode).ok()).unwrap_or(default_mode);
            let path = payload_path(item["path"].as_str().unwrap_or_default())?;
            payload.insert(path, File { data: text.into_bytes(), mode, owner: None });
        }
        Ok(())
    }
}

/// Adds the keys of an object, which is `None` if it does not exist.
pub(crate) fn project_keys(
    kind: Kind,
    keys: &Keys,
    object: Option<&Object>,
    default_mode: u32,
    payload: &mut Payload,
) -> Result<(), String> {
    let (noun, no_key) = match kind {
        Kind::Secret => ("secret", "references non-existent secret key"),
        Kind::ConfigMap => ("configmap", "configmap references non-existent config key"),
    };
    let Some(object) = object else {
        return if keys.optional { Ok(()) } else { Err(format!("{noun} {:?} not found", keys.name)) };
    };
    let file = |data: &[u8], mode| File { data: data.to_vec(), mode, owner: None };
    if keys.items.is_empty() {
        for (key, data) in object.data.iter().chain(&object.binary_data) {
            payload.insert(payload_path(key)?, file(data, default_mode));
        }
    }
    for item in &keys.items {
        match object.data.get(&item.key).or_else(|| object.binary_data.get(&item.key)) {
            Some(data) => {
                drop(payload.insert(payload_path(&item.path)?, file(data, item.mode.unwrap_or(default_mode))))
            }
            None if keys.optional => {}
            None => return Err(format!("{no_key}: {}", item.key)),
        }
    }
    Ok(())
}
