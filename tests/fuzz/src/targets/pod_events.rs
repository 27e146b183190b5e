//! The lines of a watch of pods, for the decoder that recognises the parts of earlier ones.
//!
//! Holds: a line is declined, or read as the derived decoder reads it, whatever came before. Only a repeated field may be
//! read where the derived decoder refuses it.

use keelson_client::seams::{PodEvents, derived_pod_event};

use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "pod-events",
    rule: "an event is declined or read as by the derived decoder",
    seeds,
    run,
    input_bytes_max: 4096,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

const PENDING: &str = concat!(
    r#"{"type":"ADDED","object":{"kind":"Pod","apiVersion":"v1","metadata":{"name":"web-1","namespace":"n","#,
    r#""uid":"0a1b2c3d-0000-4000-8000-000000000001","resourceVersion":"7","generation":1,"#,
    r#""creationTimestamp":"2026-01-02T03:04:05Z","labels":{"app":"web"},"managedFields":[{"manager":"m"}]},"#,
    r#""spec":{"volumes":[{"name":"kube-api-access-abcde","projected":{}}],"containers":[{"name":"c","#,
    r#""resources":{"requests":{"cpu":"1"}}}],"priority":-7},"status":{"phase":"Pending"}}}"#,
    "\n"
);

fn seeds() -> Vec<Vec<u8>> {
    let bound =
        PENDING.replace("ADDED", "MODIFIED").replace(r#""priority""#, r#""nodeName":"one","priority""#);
    let other = PENDING.replace("web-1", "web-2").replace("abcde", "fghij");
    let running = bound.replace(r#""Pending""#, r#""Running","startTime":"2026-01-02T03:04:06Z""#);
    let seeds = [bound, other, running].map(|line| format!("{PENDING}{line}").into_bytes());
    assert!(PodEvents::default().read(PENDING.as_bytes()).is_some(), "the seeds reach the decoder");
    seeds.into()
}

fn run(bytes: &[u8]) {
    let mut events = PodEvents::default();
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        let Some(event) = events.read(line) else { continue };
        match derived_pod_event(line) {
            Ok(derived) => assert_eq!(Some(event), derived),
            Err(error) => assert!(error.to_string().starts_with("duplicate field"), "{error}"),
        }
    }
}
