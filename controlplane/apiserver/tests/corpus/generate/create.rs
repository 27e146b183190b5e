//! Dry-run creates: every field of a kind, present and absent, valid and invalid.
//!
//! # Invariants
//! - What the real server accepts stays in the object, so that fields deep inside others are reached.
//! - Where there are more fields than requests, the seed chooses.

use keelson_schema::codec::Format;
use serde_json::Value;

use super::fields::{Place, changed, places, plausible, wrong};
use super::{Request, Scene};
use crate::corpus::exchange::Part;

/// Fields that are added to an object, and changes for the worse, per base.
const ADDED_MAX: usize = 90;
const WRONG_MAX: usize = 230;
/// An object grows no further than this; what it has by then reaches deep enough.
const BYTES_MAX: usize = 6000;

/// Tries an object in all forms, then with more fields, then with each field spoiled.
pub(super) fn each_field(scene: &mut Scene<'_>, object: &Value) {
    let path = format!("{}?dryRun=All", scene.subject.collection);
    let first = scene.one(Part::Create, "as it is", Request::post(&path, object));
    // Everything else is made of it.
    assert!(first.status == 201, "{}: the base is refused, {}: {}", scene.of, first.status, first.body);
    for format in [Format::Yaml, Format::Protobuf] {
        let encoded = scene.encoded(format, object);
        let request = Request { method: "POST".to_owned(), path: path.clone(), ..encoded };
        scene.one(Part::Create, &format!("as {}", format.media_type()), request);
    }
    let grown = grow(scene, &path, object);
    let usual = (WRONG_MAX as f64 * scene.thoroughness) as usize;
    for (what, body) in spoiled(scene, &grown).into_iter().take(usual) {
        let path = match scene.random.below(6) {
            0 => format!("{path}&fieldValidation=Strict"),
            1 => format!("{path}&fieldValidation=Ignore"),
            _ => path.clone(),
        };
        scene.one(Part::Create, &what, Request::post(&path, &body));
    }
}

/// Puts plausible values where nothing is, as long as the server takes them.
fn grow(scene: &mut Scene<'_>, path: &str, object: &Value) -> Value {
    let mut grown = object.clone();
    let mut left = (ADDED_MAX as f64 * scene.thoroughness) as usize;
    for _ in 0..3 {
        let mut missing = places(scene.schema, scene.subject.id, &grown);
        missing.retain(|place| !place.present && !place.pointer.starts_with("/status/"));
        scene.random.shuffle(&mut missing);
        thin_out(&mut missing);
        for place in missing {
            if left == 0 || grown.to_string().len() > BYTES_MAX {
                return grown;
            }
            left -= 1;
            let value = plausible(scene.schema, &mut scene.random, &place);
            let tried = changed(&grown, &place, Some(value));
            let what = format!("with {}", place.path());
            let answer = scene.one(Part::Create, &what, Request::post(path, &tried));
            // What is only warned of would warn in every request after it; and metadata have a meaning of their own.
            let stays = !answer.headers.contains_key("warning") && !place.pointer.starts_with("/metadata/");
            if answer.status == 201 && stays {
                grown = tried;
            }
        }
    }
    grown
}

/// Fields that every kind has, and those of pods in templates, are asked for in many kinds: a few in each will do.
fn thin_out(places: &mut Vec<Place>) {
    let (mut common, mut inner) = (6, 24);
    places.retain(|place| {
        let left = if place.pointer.starts_with("/metadata/") {
            &mut common
        } else if place.pointer.contains("/template/") {
            &mut inner
        } else {
            return true;
        };
        *left -= i32::from(*left > 0);
        *left > 0
    });
}

/// Every field in every bad way, in an order of chance.
fn spoiled(scene: &mut Scene<'_>, object: &Value) -> Vec<(String, Value)> {
    let mut all = places(scene.schema, scene.subject.id, object);
    all.retain(|place| place.present);
    scene.random.shuffle(&mut all);
    thin_out(&mut all);
    let mut found = Vec::new();
    for place in &all {
        for (how, value) in wrong(scene.schema, place, object.pointer(&place.pointer)) {
            found.push((format!("{} {how}", place.path()), changed(object, place, value)));
        }
    }
    scene.random.shuffle(&mut found);
    found
}
