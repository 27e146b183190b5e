//! Service accounts that restrict which secrets their pods may use.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/serviceaccount` (`limitSecretReferences`).

use keelson_schema::Object;

use super::secrets::{EnvSecretRef, of_container};
use crate::admission::tree::{structs, text};

/// The annotation that restricts pods to the secrets which their account lists.
const IS_LIMITED: &str = "kubernetes.io/enforce-mountable-secrets";

/// Checks a new pod.
///
/// # Errors
/// The first secret that its account does not list.
pub(super) fn check(account: &Object, pod: &Object) -> Result<(), String> {
    if !is_limited(account) {
        return Ok(());
    }
    let name = text(account, &["metadata", "name"]);
    let end = format!("is not allowed because service account {name} does not reference that");
    for volume in structs(pod, &["spec", "volumes"]).filter(|volume| volume.get("secret").is_some()) {
        let secret = text(volume, &["secret", "secretName"]);
        if !lists(account, "secrets", secret) {
            return Err(format!("volume with secret.secretName=\"{secret}\" {end} secret"));
        }
    }
    check_containers(account, pod, "initContainers", "init container")?;
    check_containers(account, pod, "containers", "container")?;
    for (at, secret) in structs(pod, &["spec", "imagePullSecrets"]).enumerate() {
        let secret = text(secret, &["name"]);
        if !lists(account, "imagePullSecrets", secret) {
            return Err(format!("imagePullSecrets[{at}].name=\"{secret}\" {end} imagePullSecret"));
        }
    }
    Ok(())
}

/// Checks a pod's ephemeral containers.
///
/// # Errors
/// As for [`check`].
pub(super) fn check_ephemeral(account: &Object, pod: &Object) -> Result<(), String> {
    if !is_limited(account) {
        return Ok(());
    }
    check_containers(account, pod, "ephemeralContainers", "ephemeral container")
}

fn check_containers(account: &Object, pod: &Object, list: &str, what: &str) -> Result<(), String> {
    for container in structs(pod, &["spec", list]) {
        for EnvSecretRef { variable, secret } in of_container(container) {
            if lists(account, "secrets", secret) {
                continue;
            }
            let place =
                variable.map_or_else(|| "envFrom".to_owned(), |variable| format!("envVar {variable}"));
            let (container, account) = (text(container, &["name"]), text(account, &["metadata", "name"]));
            return Err(format!(
                "{what} {container} with {place} referencing secret.secretName=\"{secret}\" is not allowed because \
                 service account {account} does not reference that secret"
            ));
        }
    }
    Ok(())
}

fn lists(account: &Object, list: &str, secret: &str) -> bool {
    structs(account, &[list]).any(|known| text(known, &["name"]) == secret)
}

/// Parses the annotation like Go's `strconv.ParseBool`.
fn is_limited(account: &Object) -> bool {
    let said = text(account, &["metadata", "annotations", IS_LIMITED]);
    ["1", "t", "T", "true", "TRUE", "True"].contains(&said)
}
