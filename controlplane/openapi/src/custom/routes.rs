//! The routes of a custom resource.
//!
//! # Invariants
//! - They are those of built-in resources, without protobuf, strategic merge patch and the `/watch/` paths.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/controller/openapi/builder/builder.go` (`generateBuilder`, `buildRoute`).

use crate::custom::PublishedCrd;
use crate::parameters::Parameter;
use crate::publisher::Version;
use crate::routes::{Content, Installer, Route};

const MEDIA_TYPES: &[&str] = &["application/json", "application/yaml"];
const PATCHES: &[&str] =
    &["application/json-patch+json", "application/merge-patch+json", "application/apply-patch+yaml"];

/// All routes of a resource and its subresources.
pub(super) fn of(installer: &Installer, crd: &PublishedCrd) -> Vec<Route> {
    let version = Version { group: crd.group, name: crd.version, resources: crd.resources.clone() };
    let routes = version.resources.iter().flat_map(|resource| installer.routes(&version, resource));
    let mut routes: Vec<Route> = routes.filter(|route| !route.path.contains("/watch/")).collect();
    routes.iter_mut().for_each(|route| adapt(route, installer, crd));
    routes
}

fn adapt(route: &mut Route, installer: &Installer, crd: &PublishedCrd) {
    let Some((action, kind)) = &mut route.action else { return };
    // Always the CRD's kind, even if a subresource has another.
    *kind = [crd.group, crd.version, crd.kind];
    route.consumes = MEDIA_TYPES;
    route.produces = MEDIA_TYPES;
    for parameter in route.parameters.iter_mut().filter(|parameter| parameter.name == "name") {
        *parameter = Parameter::in_path("name", format!("name of the {}", crd.kind));
    }
    let object = crd.resources.first().map(|whole| Content::Type(whole.id));
    let name = |content: &mut Content| {
        if Some(&*content) == object.as_ref() {
            *content = Content::Custom(crd.model(crd.kind));
        }
    };
    route.response.iter_mut().for_each(name);
    route.body.iter_mut().for_each(|(body, _)| name(body));
    let list = &installer.parameters.list;
    match *action {
        "list" => {
            route.description = format!("list objects of kind {}", crd.kind);
            route.response = Some(Content::Custom(crd.model(crd.list_kind)));
        }
        "get" => {
            route.parameters.extend(list.iter().filter(|known| known.name == "resourceVersion").cloned());
        }
        "patch" => {
            route.consumes = PATCHES;
            route.codes = &[200];
        }
        "deletecollection" => {
            route.body = None;
            route.parameters.retain(|known| ["name", "namespace", "pretty"].contains(&known.name));
            route.parameters.extend(list.iter().cloned());
        }
        _ => {}
    }
}
