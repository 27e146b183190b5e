//! The routes of a custom resource.
//!
//! # Invariants
//! - They are those of built-in resources, without protobuf, strategic merge patch and the `/watch/` paths.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/controller/openapi/builder/builder.go` (`generateBuilder`, `buildRoute`).

use crate::custom::Defined;
use crate::parameters::Parameter;
use crate::publisher::Version;
use crate::routes::{Content, Installer, Route};

const FORMS: &[&str] = &["application/json", "application/yaml"];
const PATCHES: &[&str] =
    &["application/json-patch+json", "application/merge-patch+json", "application/apply-patch+yaml"];

/// All routes of a resource and its subresources.
pub(super) fn of(installer: &Installer, defined: &Defined) -> Vec<Route> {
    let version =
        Version { group: defined.group, name: defined.version, resources: defined.resources.clone() };
    let routes = version.resources.iter().flat_map(|resource| installer.routes(&version, resource));
    let mut routes: Vec<Route> = routes.filter(|route| !route.path.contains("/watch/")).collect();
    routes.iter_mut().for_each(|route| adapt(route, installer, defined));
    routes
}

fn adapt(route: &mut Route, installer: &Installer, defined: &Defined) {
    let Some((action, kind)) = &mut route.action else { return };
    // Always the CRD's kind, even if a subresource has another.
    *kind = [defined.group, defined.version, defined.kind];
    route.consumes = FORMS;
    route.produces = FORMS;
    for parameter in route.parameters.iter_mut().filter(|parameter| parameter.name == "name") {
        *parameter = Parameter::in_path("name", format!("name of the {}", defined.kind));
    }
    let object = defined.resources.first().map(|whole| Content::Type(whole.id));
    let name = |content: &mut Content| {
        if Some(&*content) == object.as_ref() {
            *content = Content::Defined(defined.model(defined.kind));
        }
    };
    route.answer.iter_mut().for_each(name);
    route.body.iter_mut().for_each(|(body, _)| name(body));
    let list = &installer.parameters.list;
    match *action {
        "list" => {
            route.text = format!("list objects of kind {}", defined.kind);
            route.answer = Some(Content::Defined(defined.model(defined.list_kind)));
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
