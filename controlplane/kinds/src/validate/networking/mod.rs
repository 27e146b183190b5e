//! Validation of `networking.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/apis/networking/validation`, `pkg/registry/networking`.

mod addresses;
mod ingress;
mod ingress_class;
mod network_policy;

use super::rules::Rules;

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "Ingress" => Rules {
            status_warnings: Some(ingress::status_warnings),
            ..Rules::new(ingress::created, ingress::updated)
                .status(ingress::status_updated)
                .warn(ingress::warnings)
        },
        "IngressClass" => Rules::new(ingress_class::created, ingress_class::updated),
        "NetworkPolicy" => Rules::new(network_policy::created, network_policy::updated)
            .warn(|object, _| network_policy::warnings(object)),
        "IPAddress" => Rules::new(addresses::created, addresses::updated),
        "ServiceCIDR" => Rules::new(addresses::range_created, addresses::range_updated),
        _ => Rules::default(),
    }
}
