//! Table columns of `networking.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::Object;

use super::About::{Field, Words};
use super::cells::*;
use super::selector::selector;
use super::services::balancers;
use super::{AGE, Column, NAME, Now, Printed, Row};

pub(super) const KINDS: &[&Printed] = &[
    &Printed::new(
        (GROUP, "v1", "Ingress"),
        &[
            NAME,
            Column::text(
                "Class",
                Words(
                    "The name of the IngressClass resource that should be used for additional configuration",
                ),
            ),
            Column::text(
                "Hosts",
                Words("Hosts that incoming requests are matched against before the ingress rule"),
            ),
            Column::text(
                "Address",
                Words("Address is a list containing ingress points for the load-balancer"),
            ),
            Column::text("Ports", Words("Ports of TLS configurations that open")),
            AGE,
        ],
        ingress,
    ),
    &Printed::new(
        (GROUP, "v1", "IngressClass"),
        &[
            NAME,
            Column::text("Controller", Words("Controller that is responsible for handling this class")),
            Column::text("Parameters", Words("A reference to a resource with additional parameters")),
            AGE,
        ],
        class,
    ),
    &Printed::new(
        (GROUP, "v1", "NetworkPolicy"),
        &[NAME, Column::text("Pod-Selector", Field("networking.v1.NetworkPolicySpec", "podSelector")), AGE],
        |policy, now| [name(policy), selector(part(policy, "spec.podSelector")), age(policy, now)].into(),
    ),
    &Printed::new(
        (GROUP, "v1", "ServiceCIDR"),
        &[NAME, Column::text("CIDRs", Field("networking.v1.ServiceCIDRSpec", "cidrs")), AGE],
        |range, now| [name(range), said(words(range, "spec.cidrs").join(",")), age(range, now)].into(),
    ),
    &Printed::new(
        (GROUP, "v1", "IPAddress"),
        &[NAME, Column::text("ParentRef", Field("networking.v1.IPAddressSpec", "parentRef"))],
        // The age has no column upstream either.
        |address, now| [name(address), said(parent(address)), age(address, now)].into(),
    ),
];

const GROUP: &str = "networking.k8s.io";

fn ingress(ingress: &Object, now: Now) -> Row {
    [
        name(ingress),
        pointed(ingress, "spec.ingressClassName", NONE),
        said(hosts(ingress)),
        said(balancers(ingress)),
        said(if size(ingress, "spec.tls") > 0 { "80, 443" } else { "80" }),
        age(ingress, now),
    ]
    .into()
}

/// The first hosts. Rules without a host count for those that are left out, if there is one after the third host.
fn hosts(ingress: &Object) -> String {
    const MOST: usize = 3;
    let rules = list(ingress, "spec.rules").len();
    let hosts = || items(ingress, "spec.rules").map(|rule| word(rule, "host")).enumerate();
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
    let parameters = part(class, "spec.parameters").map(|found| {
        let group =
            at(found, "apiGroup").map(|_| format!(".{}", word(found, "apiGroup"))).unwrap_or_default();
        format!("{}{group}/{}", word(found, "kind"), word(found, "name"))
    });
    [
        said(format!("{}{}", word(class, "metadata.name"), if is_default { " (default)" } else { "" })),
        text(class, "spec.controller"),
        said(parameters.as_deref().unwrap_or(NONE)),
        age(class, now),
    ]
    .into()
}

/// The `parentRef`: resource and group, namespace, name.
fn parent(address: &Object) -> String {
    let Some(parent) = part(address, "spec.parentRef") else { return NONE.to_owned() };
    let dotted = |group: &str| if group.is_empty() { String::new() } else { format!(".{group}") };
    let resource = format!("{}{}", word(parent, "resource"), dotted(word(parent, "group"))).to_lowercase();
    match word(parent, "namespace") {
        "" => format!("{resource}/{}", word(parent, "name")),
        namespace => format!("{resource}/{namespace}/{}", word(parent, "name")),
    }
}
