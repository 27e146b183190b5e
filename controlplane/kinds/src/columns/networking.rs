//! Table columns of `networking.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::Object;

use super::Description::{Field, Literal};
use super::cells::*;
use super::selector::selector;
use super::services::balancers;
use super::{AGE, Column, KindPrinter, NAME, Now, Row};

pub(super) const KINDS: &[&KindPrinter] = &[
    &KindPrinter::new(
        (GROUP, "v1", "Ingress"),
        &[
            NAME,
            Column::text(
                "Class",
                Literal(
                    "The name of the IngressClass resource that should be used for additional configuration",
                ),
            ),
            Column::text(
                "Hosts",
                Literal("Hosts that incoming requests are matched against before the ingress rule"),
            ),
            Column::text(
                "Address",
                Literal("Address is a list containing ingress points for the load-balancer"),
            ),
            Column::text("Ports", Literal("Ports of TLS configurations that open")),
            AGE,
        ],
        ingress,
    ),
    &KindPrinter::new(
        (GROUP, "v1", "IngressClass"),
        &[
            NAME,
            Column::text("Controller", Literal("Controller that is responsible for handling this class")),
            Column::text("Parameters", Literal("A reference to a resource with additional parameters")),
            AGE,
        ],
        class,
    ),
    &KindPrinter::new(
        (GROUP, "v1", "NetworkPolicy"),
        &[NAME, Column::text("Pod-Selector", Field("networking.v1.NetworkPolicySpec", "podSelector")), AGE],
        |policy, now| {
            [name(policy), selector(object_at(policy, "spec.podSelector")), age(policy, now)].into()
        },
    ),
    &KindPrinter::new(
        (GROUP, "v1", "ServiceCIDR"),
        &[NAME, Column::text("CIDRs", Field("networking.v1.ServiceCIDRSpec", "cidrs")), AGE],
        |range, now| {
            [name(range), string_cell(strings_at(range, "spec.cidrs").join(",")), age(range, now)].into()
        },
    ),
    &KindPrinter::new(
        (GROUP, "v1", "IPAddress"),
        &[NAME, Column::text("ParentRef", Field("networking.v1.IPAddressSpec", "parentRef"))],
        // The age has no column upstream either.
        |address, now| [name(address), string_cell(parent(address)), age(address, now)].into(),
    ),
];

const GROUP: &str = "networking.k8s.io";

fn ingress(ingress: &Object, now: Now) -> Row {
    [
        name(ingress),
        optional_or(ingress, "spec.ingressClassName", NONE),
        string_cell(hosts(ingress)),
        string_cell(balancers(ingress)),
        string_cell(if size(ingress, "spec.tls") > 0 { "80, 443" } else { "80" }),
        age(ingress, now),
    ]
    .into()
}

/// The first hosts. Rules without a host count for those that are left out, if there is one after the third host.
fn hosts(ingress: &Object) -> String {
    const MOST: usize = 3;
    let rules = list(ingress, "spec.rules").len();
    let hosts = || items(ingress, "spec.rules").map(|rule| str_at(rule, "host")).enumerate();
    let named: Vec<_> = hosts().filter(|(_, host)| !host.is_empty()).take(MOST).collect();
    let shown: Vec<_> = named.iter().map(|(_, host)| *host).collect();
    match named.as_slice() {
        [] => "*".to_owned(),
        [_, _, (third, _)] if third + 1 < rules => {
            format!("{} + {} more...", shown.join(","), rules - MOST)
        }
        _ => shown.join(","),
    }
}

fn class(class: &Object, now: Now) -> Row {
    let is_default =
        entry(class, "metadata.annotations", "ingressclass.kubernetes.io/is-default-class") == Some("true");
    let parameters = object_at(class, "spec.parameters").map(|found| {
        let group =
            at(found, "apiGroup").map(|_| format!(".{}", str_at(found, "apiGroup"))).unwrap_or_default();
        format!("{}{group}/{}", str_at(found, "kind"), str_at(found, "name"))
    });
    [
        string_cell(format!(
            "{}{}",
            str_at(class, "metadata.name"),
            if is_default { " (default)" } else { "" }
        )),
        text(class, "spec.controller"),
        string_cell(parameters.as_deref().unwrap_or(NONE)),
        age(class, now),
    ]
    .into()
}

/// The `parentRef`: resource and group, namespace, name.
fn parent(address: &Object) -> String {
    let Some(parent) = object_at(address, "spec.parentRef") else { return NONE.to_owned() };
    let dotted = |group: &str| if group.is_empty() { String::new() } else { format!(".{group}") };
    let resource =
        format!("{}{}", str_at(parent, "resource"), dotted(str_at(parent, "group"))).to_lowercase();
    match str_at(parent, "namespace") {
        "" => format!("{resource}/{}", str_at(parent, "name")),
        namespace => format!("{resource}/{namespace}/{}", str_at(parent, "name")),
    }
}
