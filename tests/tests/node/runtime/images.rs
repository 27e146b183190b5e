//! Pull policies and credentials against the registry of the tests.

use serde_json::{Value, json};

use super::APP;
use crate::harness::{self, Image, Namespace, pod, registry, text};

/// Creates a pod that ends at once.
fn create(space: &Namespace, name: &str, image: &str, policy: &str, secrets: &[&str]) {
    let mut pod = pod(name, "true");
    pod["spec"]["restartPolicy"] = "Never".into();
    pod["spec"]["imagePullSecrets"] = secrets.iter().map(|name| json!({"name": name})).collect();
    pod["spec"]["containers"][0]["image"] = image.into();
    pod["spec"]["containers"][0]["imagePullPolicy"] = policy.into();
    space.create(&pod);
}

#[track_caller]
fn succeeds(space: &Namespace, name: &str) -> Value {
    space.becomes(&format!("pods/{name}"), "/status/phase", "Succeeded")
}

/// The message of a container that waits for a reason.
#[track_caller]
fn waits(space: &Namespace, name: &str, reason: &str) -> String {
    let pod = space.becomes(&format!("pods/{name}"), &format!("{APP}/state/waiting/reason"), reason);
    text(&pod["status"]["containerStatuses"][0]["state"]["waiting"]["message"]).to_owned()
}

#[test]
fn the_policy_decides_whether_the_registry_is_asked() {
    let space = harness::shared().namespace();
    let name = "registry.test/policies:1";
    let version = |content: &[u8]| registry::push(name, &Image::busybox().file("/policies", 0o644, content));
    let image_id = |pod: Value| text(&pod["status"]["containerStatuses"][0]["imageID"]).to_owned();
    let first = version(b"1");
    create(&space, "never", name, "Never", &[]);
    create(&space, "invalid", "registry.test/UPPER:1", "IfNotPresent", &[]);
    let message = waits(&space, "never", "ErrImageNeverPull");
    assert_eq!(message, format!("Container image {name:?} is not present with pull policy of Never"));
    assert!(waits(&space, "invalid", "InvalidImageName").starts_with("Failed to apply default image tag"));
    assert_eq!(registry::requests("policies"), [""; 0]);

    create(&space, "absent", name, "IfNotPresent", &[]);
    assert!(image_id(succeeds(&space, "absent")).ends_with(&first));
    assert!(space.event("absent", "Pulled").starts_with("Successfully pulled image"));
    let (second, asked) = (version(b"2"), registry::requests("policies").len());
    create(&space, "present", name, "IfNotPresent", &[]);
    assert!(image_id(succeeds(&space, "present")).ends_with(&first));
    assert_eq!(registry::requests("policies").len(), asked);
    create(&space, "always", name, "Always", &[]);
    assert!(image_id(succeeds(&space, "always")).ends_with(&second));
}

#[test]
fn a_private_image_needs_its_credentials_also_once_it_is_present() {
    let space = harness::shared().namespace();
    let name = "private.test/credentials:1";
    registry::push(name, &Image::busybox().file("/credentials", 0o644, b"private"));
    for (secret, password) in [("wrong", "guess"), ("right", registry::PASSWORD)] {
        let login = format!("--docker-username={} --docker-password={password}", registry::USER);
        space
            .kubectl(&format!("create secret docker-registry {secret} --docker-server=private.test {login}"));
    }
    create(&space, "owner", name, "IfNotPresent", &["wrong", "right"]);
    succeeds(&space, "owner");

    let asked = registry::requests("credentials").len();
    create(&space, "friend", name, "IfNotPresent", &["right"]);
    succeeds(&space, "friend");
    assert_eq!(registry::requests("credentials").len(), asked);

    create(&space, "stranger", name, "IfNotPresent", &["wrong", "absent"]);
    create(&space, "sneak", name, "Never", &[]);
    assert!(
        waits(&space, "stranger", "ImagePullBackOff")
            .starts_with(&format!("Back-off pulling image {name:?}"))
    );
    assert!(space.event("stranger", "FailedToRetrieveImagePullSecret").contains("(absent)"));
    waits(&space, "sneak", "ErrImageNeverPull");
}
