//! The status strategy of ResourceClaims.
//!
//! Source: k8s.io/kubernetes `pkg/registry/resource/resourceclaim/strategy.go` (`dropDeallocatedStatusDevices`).

use keelson_schema::{Object, Value};

use crate::tree::object_at_mut;

/// Drops the `status.devices` entries of devices that are no longer allocated.
pub(super) fn drop_deallocated_devices(object: &mut Object, old: &Object) {
    let (previous, kept) = (allocated(old), allocated(object));
    let Some(status) = object_at_mut(object, &["status"]) else { return };
    let Some(Value::List(devices)) = status.get_mut("devices") else { return };
    devices.retain(|device| {
        let device = device.as_object().map(device_id);
        !previous.iter().any(|previous| Some(previous) == device.as_ref())
            || kept.iter().any(|kept| Some(kept) == device.as_ref())
    });
    if devices.is_empty() {
        status.remove("devices");
    }
}

/// The identity of a device, or of a share of one.
fn device_id(device: &Object) -> [String; 4] {
    ["driver", "pool", "device", "shareID"].map(|name| device.str(name).unwrap_or_default().to_owned())
}

fn allocated(claim: &Object) -> Vec<[String; 4]> {
    let devices = claim.at(&["status", "allocation", "devices"]).and_then(Value::as_object);
    let results = devices.map(|devices| devices.list("results")).unwrap_or_default();
    results.iter().filter_map(Value::as_object).map(device_id).collect()
}
