//! Cases in upstream's format, from their files to their requests.

use serde_json::json;

use super::super::rows::{ROWS, Row, Size};
use super::*;

const TEMPLATES: [(&str, &str); 4] = [
    ("web.yaml", "kind: Pod\nmetadata:\n  generateName: web-\n  labels: {tier: front}\n"),
    ("db.yaml", "kind: Pod\nmetadata:\n  name: db-{{ .Index }}\n  labels: {shard: s{{ Mod .Index 2 }} }\n"),
    ("volume.yaml", "kind: PersistentVolume\nspec:\n  csi: {driver: disks}\n"),
    ("claim.yaml", "kind: PersistentVolumeClaim\n"),
];

/// The plan of a case with these operations. Its large workload has 40 nodes and pods, its test 3.
fn sized(ops: &[&str], size: Size) -> Result<Plan, CaseError> {
    let root = tempfile::tempdir().expect("a folder");
    let folder = root.path().join("shop");
    std::fs::create_dir(&folder).expect("a folder");
    let config = format!(
        "- name: Other\n  workloadTemplate: [{{opcode: unheardOf}}]\n\
         - name: Shop\n  defaultPodTemplatePath: web.yaml\n  workloadTemplate: [{}]\n  workloads:\n  \
         - {{name: large, params: {{many: 40, initPodsPerNamespace: 2}}}}\n  \
         - {{name: small, labels: [integration-test], params: {{many: 3, initPodsPerNamespace: 2}}}}\n",
        ops.join(", ")
    );
    for (name, text) in TEMPLATES.into_iter().chain([("performance-config.yaml", config.as_str())]) {
        std::fs::write(folder.join(name), text).expect("a file");
    }
    Row { id: "Shop-variant", folder: "shop", workload: "large", ..ROWS[0] }.plan(root.path(), size)
}

fn plan(ops: &[&str]) -> Plan {
    sized(ops, Size::Tiny).unwrap_or_else(|error| panic!("{error}"))
}

fn writes(plan: &Plan) -> impl Iterator<Item = &Write> {
    let jobs = plan.steps.iter().flat_map(|step| match step {
        Step::Rapid(jobs) | Step::Paced { jobs, .. } => jobs.as_slice(),
        _ => &[],
    });
    jobs.flat_map(|job| &job.writes)
}

fn bodies(plan: &Plan, path: &str) -> Vec<Value> {
    let body = |write: &Write| serde_json::from_slice(&write.body).expect("JSON");
    writes(plan).filter(|write| write.path == path).map(body).collect()
}

const MEASURE: &str = "{opcode: createPods, countParam: $many, collectMetrics: true}";

#[test]
fn sizes_come_from_the_workload_and_only_those_of_the_cluster_are_divided() {
    let ops = [
        "{opcode: createNodes, countParam: $many}",
        "{opcode: createPodSets, countParam: $many, namespacePrefix: team, \
          createPodsOp: {opcode: createPods, countParam: $initPodsPerNamespace}}",
        MEASURE,
    ];
    for (size, many) in [(Size::Published, 40), (Size::Reduced, 4), (Size::Tiny, 3)] {
        let plan = sized(&ops, size).expect("a plan");
        assert_eq!((plan.nodes, plan.measured.len(), plan.pods.len()), (many, many, 3 * many), "{size:?}");
        assert_eq!(plan.pods[2].namespace, "team-1");
        assert_eq!(plan.pods[plan.measured[0]].namespace, format!("namespace-{}", many + 1));
    }
}

#[test]
fn nodes_get_their_hostname_and_zones_in_turn_and_pods_their_signature() {
    let plan = plan(&[
        "{opcode: createNodes, count: 3, labelNodePrepareStrategy: {labelKey: zone, labelValues: [a, b]}}",
        MEASURE,
    ]);
    let nodes = bodies(&plan, NODES);
    for (node, zone) in nodes.iter().zip(["a", "b", "a"]) {
        let labels = json!({ "zone": zone, "kubernetes.io/hostname": objects::name(node) });
        assert_eq!(node["metadata"]["labels"], labels);
    }
    assert_eq!(nodes.iter().map(objects::name).collect::<BTreeSet<_>>().len(), 3);
    let pods = bodies(&plan, "/api/v1/namespaces/namespace-1/pods");
    assert_eq!(pods[2]["metadata"]["labels"], json!({ "tier": "front", "signature": "signature-label-2" }));
}

#[test]
fn a_pod_with_storage_comes_after_its_bound_claim_and_volume() {
    let plan = plan(&["{opcode: createPods, count: 1, namespace: a, collectMetrics: true, \
        persistentVolumeTemplatePath: volume.yaml, persistentVolumeClaimTemplatePath: claim.yaml}"]);
    let requests: Vec<String> =
        writes(&plan).map(|write| format!("{} {}", write.method, write.path)).collect();
    let expected = [
        "POST /api/v1/namespaces",
        "POST /api/v1/namespaces/a/persistentvolumeclaims",
        "PUT /api/v1/namespaces/a/persistentvolumeclaims/pvc-0/status",
        "POST /api/v1/persistentvolumes",
        "PUT /api/v1/persistentvolumes/a-vol-0/status",
        "POST /api/v1/namespaces/a/pods",
    ];
    assert_eq!(requests, expected);
    let volume = &bodies(&plan, "/api/v1/persistentvolumes")[0]["spec"];
    assert_eq!(
        (&volume["csi"]["volumeHandle"], &volume["claimRef"]["name"]),
        (&json!("a-vol-0"), &json!("pvc-0"))
    );
    let pod = &bodies(&plan, "/api/v1/namespaces/a/pods")[0];
    assert_eq!(pod["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"], "pvc-0");
}

#[test]
fn barriers_deletions_and_metrics_select_pods_by_namespace_and_label() {
    let plan = plan(&[
        "{opcode: startCollectingMetrics, namespaces: [a], labelSelector: {shard: s0}}",
        "{opcode: createPods, count: 3, namespace: a, podTemplatePath: db.yaml, skipWaitToCompletion: true}",
        "{opcode: createPods, count: 1, namespace: b, podTemplatePath: db.yaml, skipWaitToCompletion: true}",
        "{opcode: barrier, stageRequirement: Attempted, namespaces: [b]}",
        "{opcode: barrier, labelSelector: {shard: s1}}",
        "{opcode: deletePods, namespace: a, labelSelector: {shard: s1}, deletePodsPerSecond: 50}",
        "{opcode: barrier}",
        "{opcode: stopCollectingMetrics}",
    ]);
    assert_eq!(plan.measured, [0, 2]);
    let waits: Vec<(&[usize], Stage)> = (plan.steps.iter())
        .filter_map(|step| if let Step::Wait(pods, stage) = step { Some((&pods[..], *stage)) } else { None })
        .collect();
    assert_eq!(
        waits,
        [(&[3][..], Stage::Attempted), (&[1], Stage::Scheduled), (&[0, 2, 3], Stage::Scheduled)]
    );
    let deleted: Vec<&str> =
        writes(&plan).filter(|write| write.method == "DELETE").map(|write| write.path.as_str()).collect();
    assert_eq!(deleted, ["/api/v1/namespaces/a/pods/db-1"]);
    assert!(
        plan.steps
            .iter()
            .any(|step| matches!(step, Step::Paced { interval, .. } if interval.as_millis() == 20))
    );
}

#[test]
fn what_cannot_be_carried_out_is_refused_by_name() {
    for (op, named) in [
        ("{opcode: createPodGroups}", "createPodGroups"),
        ("{opcode: createPods, steadyState: true}", "steadyState"),
        ("{opcode: barrier, patience: 3}", "patience"),
        ("{opcode: createNodes, countParam: $absent}", "$absent"),
        ("{opcode: createPods, podTemplatePath: absent.yaml}", "absent.yaml"),
        ("{opcode: createAny, templatePath: claim.yaml}", "PersistentVolumeClaim"),
        (MEASURE, "exactly once"),
    ] {
        let error = sized(&[op, MEASURE], Size::Tiny).err().expect(op).to_string();
        assert!(error.contains(named), "{error}");
    }
}
