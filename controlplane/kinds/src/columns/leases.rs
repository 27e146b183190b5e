//! Table columns of `coordination.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use super::Description::{Field, Literal};
use super::cells::*;
use super::{AGE, Column, KindPrinter, NAME};

pub(super) const KINDS: &[&KindPrinter] = &[
    &KindPrinter::new(
        ("coordination.k8s.io", "v1", "Lease"),
        &[NAME, Column::text("Holder", Field("coordination.v1.LeaseSpec", "holderIdentity")), AGE],
        |lease, now| [name(lease), text(lease, "spec.holderIdentity"), age(lease, now)].into(),
    ),
    &KindPrinter::new(
        ("coordination.k8s.io", "v1beta1", "LeaseCandidate"),
        &[
            NAME,
            Column::text("LeaseName", Field("coordination.v1alpha2.LeaseCandidateSpec", "leaseName")),
            // Upstream's lookup of these two descriptions finds nothing.
            Column::text("BinaryVersion", Literal("")),
            Column::text("EmulationVersion", Literal("")),
            AGE,
        ],
        |candidate, now| {
            [
                name(candidate),
                text(candidate, "spec.leaseName"),
                text(candidate, "spec.binaryVersion"),
                text(candidate, "spec.emulationVersion"),
                age(candidate, now),
            ]
            .into()
        },
    ),
];
