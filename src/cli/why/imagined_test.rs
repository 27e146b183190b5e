//! The forms of a file of `--if`, and its errors.

use super::*;

fn imagined(text: &[u8]) -> Result<Imagined, String> {
    let mut imagined = Imagined::default();
    imagined.add("f", text).map(|()| imagined).map_err(|error| error.to_string())
}

/// A bound pod, with `matchLabelKeys` merged as the server does.
fn live() -> Value {
    let merged = json!({ "key": "rev", "operator": "In", "values": ["1"] });
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": { "name": "p", "namespace": "n", "uid": "u", "labels": { "rev": "1" } },
        "spec": {
            "nodeName": "a", "nodeSelector": { "disk": "ssd" }, "fieldOfTheFuture": 1,
            "containers": [{ "name": "c", "image": "i", "resources": { "requests": { "cpu": "2" }, "limits": { "cpu": "2" } } }],
            "topologySpreadConstraints": [{
                "maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule",
                "matchLabelKeys": ["rev"], "labelSelector": { "matchExpressions": [merged] },
            }],
        },
        "status": { "phase": "Running" },
    })
}

fn changed(text: &str, live: Option<&Value>) -> Result<Value, String> {
    let changed = imagined(text.as_bytes())?.changed_pod(live, "n", "p");
    changed.map(|pod| pod.expect("a pod")).map_err(|error| error.to_string())
}

#[test]
fn documents_come_in_every_spelling() {
    let yaml = "\u{feff}---\r\n# none\r\n---\r\nkind: Node\r\n...\r\n--- {kind: Node}\r\n\u{feff}---\r\nspec: {}\r\n";
    let json = "\u{feff}{\"kind\": \"NodeList\", \"items\": [{}, {}]}\r\n{\"spec\": {}}";
    let utf16: Vec<u8> = yaml.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for text in [yaml.as_bytes(), json.as_bytes(), &utf16] {
        let found = imagined(text).unwrap();
        assert_eq!((found.nodes.len(), found.pods.len()), (2, 1));
    }
}

#[test]
fn a_fault_is_named_with_its_place() {
    let cases: [(&[u8], &str); 8] = [
        (b"spec: {overhead: {cpu: lots}}", "f: spec.overhead.cpu: \"lots\" is not a quantity"),
        (b"# nothing\n", "f has no object"),
        (b"\xff\x00", "f is not a text"),
        (b"[1]", "f: it is not a mapping"),
        (b"spec: 3", "must be mappings"),
        (b"kind: Node\n---\nkind: Service", "f, object 2: the kind \"Service\" cannot be imagined"),
        (b"kind: Node\n---\nspec: {}\nspec: {}", "line 4"),
        (b"kind: Node\n---\n\na: b: c", "line 4"),
    ];
    for (text, expected) in cases {
        let error = imagined(text).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_patch_merges_by_container_and_follows_changed_labels() {
    let patch = "metadata: {labels: {rev: '2'}}\nspec: {nodeSelector: null}\n---\n\
                 spec: {containers: [{name: c, resources: {requests: {cpu: 0.5}}}]}";
    let pod = changed(patch, Some(&live())).unwrap();
    let spec = &pod["spec"];
    assert_eq!(
        spec["containers"][0]["resources"],
        json!({ "requests": { "cpu": "500m" }, "limits": { "cpu": "2" } })
    );
    assert!(spec["nodeSelector"].is_null() && spec["nodeName"].is_null());
    let selector = &spec["topologySpreadConstraints"][0]["labelSelector"]["matchExpressions"];
    assert_eq!(*selector, json!([{ "key": "rev", "operator": "In", "values": ["2"] }]));
}

#[test]
fn a_whole_pod_replaces_the_spec_and_gets_the_defaults() {
    let whole = "kind: Pod\nspec: {containers: [{name: d, image: i, resources: {limits: {cpu: 3}}}]}";
    for (live, uid) in [(Some(&live()), "u"), (None, "new")] {
        let pod = changed(whole, live).unwrap();
        assert_eq!(pod["spec"]["containers"][0]["resources"]["requests"]["cpu"], "3");
        assert_eq!(
            (&pod["spec"]["schedulerName"], &pod["metadata"]["uid"]),
            (&json!("default-scheduler"), &json!(uid))
        );
        assert!(pod["spec"]["nodeSelector"].is_null());
    }
}

#[test]
fn a_pod_that_the_server_would_refuse_is_refused() {
    for (patch, expected) in [
        ("spec: {toleration: [{key: a}]}", "unknown field \"spec.toleration\""),
        (
            "spec: {containers: [{name: c, resources: {requests: {cpu: 3}}}]}",
            "must be less than or equal to cpu limit",
        ),
        ("spec: {containers: [{name: typo}]}", "image: Required value"),
    ] {
        let error = changed(patch, Some(&live())).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert!(changed("spec: {}", None).unwrap_err().contains("there is no pod/p in the namespace n to patch"));
}

#[test]
fn a_new_node_needs_a_size_and_a_known_one_is_patched() {
    let node = |text: &str, old: Option<&Value>| {
        changed_node(&imagined(text.as_bytes()).unwrap().nodes[0], old).map_err(|error| error.to_string())
    };
    let new = node("{kind: Node, metadata: {name: a}, status: {capacity: {cpu: 8}}}", None).unwrap();
    assert_eq!(new["status"]["allocatable"], json!({ "cpu": "8", "pods": "110" }));
    assert_eq!(new["metadata"]["labels"][HOSTNAME], "a");
    let labelled = "{kind: Node, metadata: {name: a, labels: {disk: ssd}}}";
    assert!(node(labelled, None).unwrap_err().contains("status.allocatable is missing"));
    let patched = node(labelled, Some(&new)).unwrap();
    assert_eq!(patched["metadata"]["labels"], json!({ HOSTNAME: "a", "disk": "ssd" }));
    assert_eq!(patched["status"], new["status"]);
}
