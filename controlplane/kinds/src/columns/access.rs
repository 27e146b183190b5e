//! Table columns of role bindings and of `certificates.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::{Object, Value};

use super::Description::{Field, Literal};
use super::cells::*;
use super::{AGE, Column, KindPrinter, NAME, Now, Row, age as time};

pub(super) const KINDS: &[&KindPrinter] = &[
    &KindPrinter::new(
        ("rbac.authorization.k8s.io", "v1", "RoleBinding"),
        &[
            NAME,
            // The documentation of a version that is gone.
            Column::text(
                "Role",
                Literal(
                    "roleRef can reference a Role in the current namespace or a ClusterRole in the global namespace. \
                     If the RoleRef cannot be resolved, the Authorizer must return an error.",
                ),
            ),
            AGE,
            Column::text("Users", Literal("Users in the roleBinding")).wide(),
            Column::text("Groups", Literal("Groups in the roleBinding")).wide(),
            Column::text("ServiceAccounts", Literal("ServiceAccounts in the roleBinding")).wide(),
        ],
        binding,
    ),
    &KindPrinter::new(
        ("rbac.authorization.k8s.io", "v1", "ClusterRoleBinding"),
        &[
            NAME,
            Column::text(
                "Role",
                Literal(
                    "roleRef can only reference a ClusterRole in the global namespace. If the RoleRef cannot be \
                     resolved, the Authorizer must return an error.",
                ),
            ),
            AGE,
            Column::text("Users", Literal("Users in the clusterRoleBinding")).wide(),
            Column::text("Groups", Literal("Groups in the clusterRoleBinding")).wide(),
            Column::text("ServiceAccounts", Literal("ServiceAccounts in the clusterRoleBinding")).wide(),
        ],
        binding,
    ),
    &KindPrinter::new(
        (GROUP, "v1", "CertificateSigningRequest"),
        &[
            NAME,
            AGE,
            Column::text("SignerName", Literal(SIGNER)),
            Column::text("Requestor", Literal("Base64-encoded PKCS#10 CSR data")),
            Column::text(
                "RequestedDuration",
                Field("certificates.v1.CertificateSigningRequestSpec", "expirationSeconds"),
            ),
            Column::text(
                "Condition",
                Literal("Conditions applied to the request, such as approval or denial."),
            ),
        ],
        signing_request,
    ),
    &KindPrinter::new(
        (GROUP, "v1", "ClusterTrustBundle"),
        &[NAME, Column::text("SignerName", Field("certificates.v1.ClusterTrustBundleSpec", "signerName"))],
        |bundle, _| [name(bundle), text_or(bundle, "spec.signerName", NONE)].into(),
    ),
    &KindPrinter::new(
        (GROUP, "v1", "PodCertificateRequest"),
        &[
            NAME,
            Column::text("PodName", Field(POD_REQUEST, "podName")),
            Column::text("ServiceAccountName", Field(POD_REQUEST, "serviceAccountName")),
            Column::text("NodeName", Field(POD_REQUEST, "nodeName")),
            Column::text("SignerName", Field(POD_REQUEST, "signerName")),
            Column::text("State", Literal("Is the request Pending, Issued, Denied, or Failed?")),
            Column::text("UnverifiedUserAnnotations", Field(POD_REQUEST, "unverifiedUserAnnotations")),
        ],
        pod_request,
    ),
];

const GROUP: &str = "certificates.k8s.io";
const POD_REQUEST: &str = "certificates.v1.PodCertificateRequestSpec";
/// The documentation of a field in a version that is gone. Source: k8s.io/api `certificates/v1beta1`.
const SIGNER: &str = concat!(
    "Requested signer for the request. It is a qualified name in the form: `scope-hostname.io/name`. If ",
    "empty, it will be defaulted:\n",
    " 1. If it's a kubelet client certificate, it is assigned\n",
    "    \"kubernetes.io/kube-apiserver-client-kubelet\".\n",
    " 2. If it's a kubelet serving certificate, it is assigned\n",
    "    \"kubernetes.io/kubelet-serving\".\n",
    " 3. Otherwise, it is assigned \"kubernetes.io/legacy-unknown\".\n",
    "Distribution of trust for signers happens out of band. You can select on this field using ",
    "`spec.signerName`.",
);

fn binding(binding: &Object, now: Now) -> Row {
    let subjects = |kind: &str| {
        let named = |subject| match kind {
            "ServiceAccount" => format!("{}/{}", str_at(subject, "namespace"), str_at(subject, "name")),
            _ => str_at(subject, "name").to_owned(),
        };
        let of_kind = items(binding, "subjects").filter(|subject| str_at(subject, "kind") == kind);
        string_cell(of_kind.map(named).collect::<Vec<_>>().join(", "))
    };
    [
        name(binding),
        string_cell(format!("{}/{}", str_at(binding, "roleRef.kind"), str_at(binding, "roleRef.name"))),
        age(binding, now),
        subjects("User"),
        subjects("Group"),
        subjects("ServiceAccount"),
    ]
    .into()
}

fn signing_request(request: &Object, now: Now) -> Row {
    let has = |kind| condition(request, "status.conditions", kind).is_some();
    let mut status = match (has("Denied"), has("Approved")) {
        (true, _) => "Denied".to_owned(),
        (false, true) => "Approved".to_owned(),
        (false, false) => "Pending".to_owned(),
    };
    if has("Failed") {
        status.push_str(",Failed");
    }
    if matches!(at(request, "status.certificate"), Some(Value::Bytes(bytes)) if !bytes.is_empty()) {
        status.push_str(",Issued");
    }
    let duration = at(request, "spec.expirationSeconds").and_then(Value::as_i64).map(time::seconds);
    [
        name(request),
        age(request, now),
        text_or(request, "spec.signerName", NONE),
        text(request, "spec.username"),
        string_cell(duration.as_deref().unwrap_or(NONE)),
        string_cell(status),
    ]
    .into()
}

fn pod_request(request: &Object, _: Now) -> Row {
    let state = items(request, "status.conditions")
        .map(|condition| str_at(condition, "type"))
        .rfind(|kind| matches!(*kind, "Issued" | "Denied" | "Failed"));
    [
        name(request),
        text(request, "spec.podName"),
        text(request, "spec.serviceAccountName"),
        text(request, "spec.nodeName"),
        text(request, "spec.signerName"),
        string_cell(state.unwrap_or("Pending")),
        labels(object_at(request, "spec.unverifiedUserAnnotations")),
    ]
    .into()
}
