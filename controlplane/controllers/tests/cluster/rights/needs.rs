//! For each controller: a permission, objects whose reconciliation needs it, and the expected result.

mod volumes;

use keelson_simulation::object;
use serde_json::{Value, json};

const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1";
const DEFAULT: &str = "/api/v1/namespaces/default";
const SYSTEM: &str = "/api/v1/namespaces/kube-system";
const CERTIFICATES: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;

/// A right that a controller needs.
pub(super) struct Need {
    pub(super) controller: &'static str,
    /// The role, as its path ends: upstream names some accounts otherwise than their controllers.
    pub(super) role: &'static str,
    /// Resource and verb.
    pub(super) right: (&'static str, &'static str),
    /// What gives it something to do: method, path and body.
    pub(super) work: Vec<(&'static str, String, Value)>,
    /// Where it shows, and whether it does; an object that is not there is null.
    pub(super) seen: (String, fn(&Value) -> bool),
    /// After so many seconds there is something to do, and after so many more again.
    pub(super) after: [u64; 2],
}

fn need(
    (controller, role): (&'static str, &'static str),
    right: (&'static str, &'static str),
    work: impl Into<Vec<(&'static str, String, Value)>>,
    path: impl Into<String>,
    seen: fn(&Value) -> bool,
) -> Need {
    Need { controller, role, right, work: work.into(), seen: (path.into(), seen), after: [0, 0] }
}

fn post(path: impl Into<String>, object: Value) -> (&'static str, String, Value) {
    ("POST", path.into(), object)
}

fn delete(path: impl Into<String>) -> (&'static str, String, Value) {
    ("DELETE", path.into(), json!({}))
}

pub(super) fn with(mut object: Value, field: &str, value: Value) -> Value {
    object[field] = value;
    object
}

/// A row for each controller.
pub(super) fn all() -> Vec<Need> {
    let needs = [
        of_services_and_nodes(),
        of_namespaces(),
        of_workloads(),
        of_batch(),
        of_autoscaling(),
        of_sets(),
        of_storage_and_network(),
        of_access(),
        of_tokens(),
        volumes::all(),
    ];
    needs.into_iter().flatten().collect()
}

/// Jobs and CronJobs.
fn of_batch() -> Vec<Need> {
    let batch = "/apis/batch/v1/namespaces/default";
    let containers = json!([{ "name": "c", "image": "i" }]);
    let job = json!({ "template": { "spec": { "restartPolicy": "Never", "containers": containers } } });
    let cron_job = json!({ "schedule": "* * * * *", "jobTemplate": { "spec": job } });
    vec![
        need(
            ("job-controller", "clusterroles/system:controller:job-controller"),
            ("pods", "create"),
            [post(format!("{batch}/jobs"), with(object("batch/v1", "Job", "j"), "spec", job))],
            format!("{batch}/jobs/j"),
            |job| job["status"]["active"] == 1,
        ),
        need(
            ("cronjob-controller", "clusterroles/system:controller:cronjob-controller"),
            ("jobs", "create"),
            [post(format!("{batch}/cronjobs"), with(object("batch/v1", "CronJob", "c"), "spec", cron_job))],
            format!("{batch}/cronjobs/c"),
            |cron_job| cron_job["status"]["lastScheduleTime"].is_string(),
        ),
    ]
}

fn of_autoscaling() -> Vec<Need> {
    let labels = json!({ "app": "x" });
    let template = json!({ "metadata": { "labels": labels }, "spec": { "containers": [{ "name": "c", "image": "i" }] } });
    let target = with(
        object("v1", "ReplicationController", "r"),
        "spec",
        json!({ "replicas": 1, "template": template }),
    );
    let reference = json!({ "apiVersion": "v1", "kind": "ReplicationController", "name": "r" });
    let spec = json!({ "scaleTargetRef": reference, "minReplicas": 2, "maxReplicas": 3 });
    let autoscaler = with(object("autoscaling/v2", "HorizontalPodAutoscaler", "r"), "spec", spec);
    vec![need(
        ("horizontal-pod-autoscaler-controller", "clusterroles/system:controller:horizontal-pod-autoscaler"),
        ("horizontalpodautoscalers/status", "update"),
        [
            post(format!("{DEFAULT}/replicationcontrollers"), target),
            post("/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers", autoscaler),
        ],
        "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers/r",
        |autoscaler| autoscaler["status"]["currentReplicas"] == 2,
    )]
}

/// Workloads with ControllerRevisions.
fn of_sets() -> Vec<Need> {
    let labels = json!({ "app": "x" });
    let pod = json!({ "containers": [{ "name": "c", "image": "i" }] });
    let spec = json!({ "selector": { "matchLabels": labels }, "template": { "metadata": { "labels": labels }, "spec": pod } });
    let apps = "/apis/apps/v1/namespaces/default";
    let set = |all: &str, kind| {
        post(format!("{apps}/{all}"), with(object("apps/v1", kind, "s"), "spec", spec.clone()))
    };
    vec![
        need(
            ("statefulset-controller", "clusterroles/system:controller:statefulset-controller"),
            ("pods", "create"),
            [set("statefulsets", "StatefulSet")],
            format!("{DEFAULT}/pods/s-0"),
            Value::is_object,
        ),
        need(
            ("daemonset-controller", "clusterroles/system:controller:daemon-set-controller"),
            ("controllerrevisions", "create"),
            [set("daemonsets", "DaemonSet")],
            format!("{apps}/daemonsets/s"),
            |set| set["status"]["observedGeneration"] == 1,
        ),
    ]
}

/// Where services lead, and what nodes are given and told.
fn of_services_and_nodes() -> Vec<Need> {
    let service =
        |spec| post(format!("{DEFAULT}/services"), with(object("v1", "Service", "web"), "spec", spec));
    let endpoints = json!([{ "addresses": [{ "ip": "192.0.2.1" }] }]);
    let endpoints = with(object("v1", "Endpoints", "web"), "subsets", endpoints);
    let slices = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";
    let has_some = |list: &Value| list["items"].as_array().is_some_and(|items| !items.is_empty());
    let node = |field, value| post("/api/v1/nodes", with(object("v1", "Node", "n"), field, value));
    let tainted = json!({ "taints": [{ "key": "mine", "effect": "NoExecute" }] });
    let pod = json!({ "nodeName": "n", "containers": [{ "name": "c", "image": "i" }] });
    let of_nodes = "clusterroles/system:controller:node-controller";
    vec![
        need(
            ("endpoints-controller", "clusterroles/system:controller:endpoint-controller"),
            ("endpoints", "create"),
            [service(json!({ "clusterIP": "None", "selector": { "a": "b" } }))],
            format!("{DEFAULT}/endpoints/web"),
            Value::is_object,
        ),
        need(
            ("endpointslice-controller", "clusterroles/system:controller:endpointslice-controller"),
            ("endpointslices", "create"),
            [service(json!({ "clusterIP": "None", "selector": { "a": "b" } }))],
            slices,
            has_some,
        ),
        need(
            (
                "endpointslice-mirroring-controller",
                "clusterroles/system:controller:endpointslicemirroring-controller",
            ),
            ("endpointslices", "create"),
            [service(json!({ "clusterIP": "None" })), post(format!("{DEFAULT}/endpoints"), endpoints)],
            slices,
            has_some,
        ),
        need(
            ("node-ipam-controller", of_nodes),
            ("nodes", "patch"),
            [node("spec", json!({}))],
            "/api/v1/nodes/n",
            |node| node["spec"]["podCIDR"].is_string(),
        ),
        need(
            ("node-lifecycle-controller", of_nodes),
            ("nodes", "patch"),
            // What a node says of itself ends when it falls silent, before the right is back.
            [node("spec", json!({ "unschedulable": true }))],
            "/api/v1/nodes/n",
            |node| node["spec"]["taints"].to_string().contains("unschedulable"),
        ),
        need(
            ("taint-eviction-controller", of_nodes),
            ("pods", "delete"),
            [
                node("spec", tainted),
                post(format!("{DEFAULT}/pods"), with(object("v1", "Pod", "p"), "spec", pod)),
            ],
            format!("{DEFAULT}/pods/p"),
            |pod| pod.is_null() || pod["metadata"]["deletionTimestamp"].is_string(),
        ),
        need(
            ("ttl-controller", "clusterroles/system:controller:ttl-controller"),
            ("nodes", "patch"),
            [node("spec", json!({}))],
            "/api/v1/nodes/n",
            |node| node["metadata"]["annotations"]["node.alpha.kubernetes.io/ttl"] == "0",
        ),
    ]
}

/// What every namespace has, and what keeps one together.
fn of_namespaces() -> Vec<Need> {
    let space = || post("/api/v1/namespaces", object("v1", "Namespace", "space"));
    let quota = json!({ "hard": { "pods": "1" } });
    let quota = with(object("v1", "ResourceQuota", "q"), "spec", quota);
    let mut dependent = object("v1", "ConfigMap", "dependent");
    dependent["metadata"]["ownerReferences"] = json!([
        { "apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": "00000000-0000-0000-0000-000000000000" },
    ]);
    vec![
        need(
            ("serviceaccount-controller", "clusterroles/system:controller:service-account-controller"),
            ("serviceaccounts", "create"),
            [space()],
            "/api/v1/namespaces/space/serviceaccounts/default",
            Value::is_object,
        ),
        need(
            (
                "root-ca-certificate-publisher-controller",
                "clusterroles/system:controller:root-ca-cert-publisher",
            ),
            ("configmaps", "create"),
            [space()],
            "/api/v1/namespaces/space/configmaps/kube-root-ca.crt",
            Value::is_object,
        ),
        need(
            ("namespace-controller", "clusterroles/system:controller:namespace-controller"),
            ("namespaces/finalize", "update"),
            [space(), delete("/api/v1/namespaces/space")],
            "/api/v1/namespaces/space",
            Value::is_null,
        ),
        need(
            ("resourcequota-controller", "clusterroles/system:controller:resourcequota-controller"),
            ("resourcequotas/status", "update"),
            [post(format!("{DEFAULT}/resourcequotas"), quota)],
            format!("{DEFAULT}/resourcequotas/q"),
            |quota| quota["status"]["used"]["pods"] == "0",
        ),
        need(
            ("garbage-collector-controller", "clusterroles/system:controller:generic-garbage-collector"),
            ("*", "delete"),
            [post(format!("{DEFAULT}/configmaps"), dependent)],
            format!("{DEFAULT}/configmaps/dependent"),
            Value::is_null,
        ),
    ]
}

/// Pods, and what stands behind them.
fn of_workloads() -> Vec<Need> {
    let containers = json!([{ "name": "c", "image": "i" }]);
    let lost =
        with(object("v1", "Pod", "lost"), "spec", json!({ "nodeName": "gone", "containers": containers }));
    let budget = with(
        object("policy/v1", "PodDisruptionBudget", "b"),
        "spec",
        json!({ "minAvailable": 1, "selector": {} }),
    );
    let budgets = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";
    let jobs = "/apis/batch/v1/namespaces/default/jobs";
    let template = json!({ "spec": { "restartPolicy": "Never", "containers": containers } });
    let job = with(
        object("batch/v1", "Job", "done"),
        "spec",
        // The test writes its status, so the Job controller must not.
        json!({ "template": template, "ttlSecondsAfterFinished": 5, "managedBy": "example.com/test" }),
    );
    let since = "2020-01-01T00:00:00Z";
    let reached = |kind: &str| json!({ "type": kind, "status": "True", "lastTransitionTime": since, "lastProbeTime": since });
    let complete = json!({ "status": {
        "startTime": since, "completionTime": since, "succeeded": 1, "uncountedTerminatedPods": {},
        "conditions": [reached("SuccessCriteriaMet"), reached("Complete")],
    } });
    let labels = json!({ "app": "x" });
    let template = json!({ "metadata": { "labels": labels }, "spec": { "containers": containers } });
    let set = json!({ "replicas": 1, "selector": { "matchLabels": labels }, "template": template });
    let (sets, deployments) =
        ("/apis/apps/v1/namespaces/default/replicasets", "/apis/apps/v1/namespaces/default/deployments");
    let keeps_pods = |object: &Value| object["status"]["observedGeneration"] == 1;
    vec![
        need(
            ("replicaset-controller", "clusterroles/system:controller:replicaset-controller"),
            ("replicasets/status", "update"),
            [post(sets, with(object("apps/v1", "ReplicaSet", "r"), "spec", set.clone()))],
            format!("{sets}/r"),
            keeps_pods,
        ),
        need(
            ("replicationcontroller-controller", "clusterroles/system:controller:replication-controller"),
            ("pods", "create"),
            [post(
                format!("{DEFAULT}/replicationcontrollers"),
                with(
                    object("v1", "ReplicationController", "r"),
                    "spec",
                    json!({ "replicas": 1, "selector": labels, "template": template }),
                ),
            )],
            format!("{DEFAULT}/replicationcontrollers/r"),
            |owner| owner["status"]["replicas"] == 1,
        ),
        need(
            ("deployment-controller", "clusterroles/system:controller:deployment-controller"),
            ("replicasets", "create"),
            [post(deployments, with(object("apps/v1", "Deployment", "d"), "spec", set))],
            format!("{deployments}/d"),
            |deployment| deployment["status"]["replicas"] == 1,
        ),
        need(
            ("pod-garbage-collector-controller", "clusterroles/system:controller:pod-garbage-collector"),
            ("pods", "delete"),
            [post(format!("{DEFAULT}/pods"), lost)],
            format!("{DEFAULT}/pods/lost"),
            Value::is_null,
        ),
        need(
            ("disruption-controller", "clusterroles/system:controller:disruption-controller"),
            ("poddisruptionbudgets/status", "update"),
            [post(budgets, budget)],
            format!("{budgets}/b"),
            |budget| budget["status"]["observedGeneration"] == 1,
        ),
        need(
            ("ttl-after-finished-controller", "clusterroles/system:controller:ttl-after-finished-controller"),
            ("jobs", "delete"),
            [post(jobs, job), ("PATCH", format!("{jobs}/done/status"), complete)],
            format!("{jobs}/done"),
            // Its pods go before it, which another controller sees to.
            |job| !job["metadata"]["deletionTimestamp"].is_null() || job.is_null(),
        ),
    ]
}

/// Storage, and addresses of services.
fn of_storage_and_network() -> Vec<Need> {
    let capacity = json!({ "storage": "1Gi" });
    let volume = with(
        object("v1", "PersistentVolume", "v"),
        "spec",
        json!({ "capacity": capacity, "accessModes": ["ReadWriteOnce"], "hostPath": { "path": "/x" } }),
    );
    let claim = with(
        object("v1", "PersistentVolumeClaim", "c"),
        "spec",
        json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": capacity } }),
    );
    let class = with(object("storage.k8s.io/v1", "VolumeAttributesClass", "fast"), "driverName", json!("d"));
    let class = with(class, "parameters", json!({ "a": "b" }));
    let classes = "/apis/storage.k8s.io/v1/volumeattributesclasses";
    let ranges = "/apis/networking.k8s.io/v1/servicecidrs";
    let range = object("networking.k8s.io/v1", "ServiceCIDR", "more");
    let range = with(range, "spec", json!({ "cidrs": ["10.97.0.0/24"] }));
    vec![
        need(
            (
                "persistentvolume-protection-controller",
                "clusterroles/system:controller:pv-protection-controller",
            ),
            ("persistentvolumes", "update"),
            [post("/api/v1/persistentvolumes", volume.clone()), delete("/api/v1/persistentvolumes/v")],
            "/api/v1/persistentvolumes/v",
            Value::is_null,
        ),
        need(
            (
                "persistentvolumeclaim-protection-controller",
                "clusterroles/system:controller:pvc-protection-controller",
            ),
            ("persistentvolumeclaims/status", "update"),
            [
                post("/api/v1/persistentvolumes", volume),
                post(format!("{DEFAULT}/persistentvolumeclaims"), claim),
            ],
            format!("{DEFAULT}/persistentvolumeclaims/c"),
            |claim| claim["status"]["conditions"][0]["type"] == "Unused",
        ),
        need(
            (
                "volumeattributesclass-protection-controller",
                "clusterroles/system:controller:volumeattributesclass-protection-controller",
            ),
            ("volumeattributesclasses", "update"),
            [post(classes, class), delete(format!("{classes}/fast"))],
            format!("{classes}/fast"),
            Value::is_null,
        ),
        need(
            ("service-cidr-controller", "clusterroles/system:controller:service-cidrs-controller"),
            ("servicecidrs/status", "patch"),
            [post(ranges, range)],
            format!("{ranges}/more"),
            |range| range["status"]["conditions"][0]["status"] == "True",
        ),
    ]
}

/// Roles, certificates and tokens.
fn of_access() -> Vec<Need> {
    let mut all = object("rbac.authorization.k8s.io/v1", "ClusterRole", "all");
    let to_view = json!({ "matchLabels": { "rbac.authorization.k8s.io/aggregate-to-view": "true" } });
    all["aggregationRule"] = json!({ "clusterRoleSelectors": [to_view] });
    let certificates = "clusterroles/system:controller:certificate-controller";
    let request = || post(CERTIFICATES, node_request());
    let decided = |how: &str| {
        let condition = json!({ "type": how, "status": "True", "reason": "Because", "message": "of this" });
        ("PATCH", format!("{CERTIFICATES}/node/approval"), json!({ "status": { "conditions": [condition] } }))
    };
    let node = || format!("{CERTIFICATES}/node");
    vec![
        need(
            (
                "clusterrole-aggregation-controller",
                "clusterroles/system:controller:clusterrole-aggregation-controller",
            ),
            ("clusterroles", "patch"),
            [post(format!("{ROLES}/clusterroles"), all)],
            format!("{ROLES}/clusterroles/all"),
            |role| role["rules"].is_array(),
        ),
        need(
            ("certificatesigningrequest-approving-controller", certificates),
            ("certificatesigningrequests/approval", "update"),
            [request()],
            node(),
            |request| request["status"]["conditions"][0]["type"] == "Approved",
        ),
        need(
            ("certificatesigningrequest-signing-controller", certificates),
            ("certificatesigningrequests/status", "update"),
            [request(), decided("Approved")],
            node(),
            |request| request["status"]["certificate"].is_string(),
        ),
        Need {
            after: [2 * HOUR, 2 * HOUR],
            ..need(
                ("certificatesigningrequest-cleaner-controller", certificates),
                ("certificatesigningrequests", "delete"),
                [request(), decided("Denied")],
                node(),
                Value::is_null,
            )
        },
    ]
}

fn of_tokens() -> Vec<Need> {
    let account = with(object("v1", "ServiceAccount", "robot"), "secrets", json!([{ "name": "t" }]));
    let mut token = with(object("v1", "Secret", "t"), "type", json!("kubernetes.io/service-account-token"));
    token["metadata"]["annotations"] = json!({ "kubernetes.io/service-account.name": "robot" });
    let token =
        [post(format!("{DEFAULT}/serviceaccounts"), account), post(format!("{DEFAULT}/secrets"), token)];
    let tracking = object("v1", "ConfigMap", "kube-apiserver-legacy-service-account-token-tracking");
    let tracking = with(tracking, "data", json!({ "since": "2026-01-02" }));
    let joins = |expiration: &str| {
        let data = json!({
            "token-id": "aaaaaa", "token-secret": "0123456789abcdef", "usage-bootstrap-signing": "true",
            "expiration": expiration,
        });
        let secret = with(object("v1", "Secret", "bootstrap-token-aaaaaa"), "stringData", data);
        post(format!("{SYSTEM}/secrets"), with(secret, "type", json!("bootstrap.kubernetes.io/token")))
    };
    let info = with(object("v1", "ConfigMap", "cluster-info"), "data", json!({ "kubeconfig": "x" }));
    let infos = "/api/v1/namespaces/kube-public/configmaps";
    vec![
        need(
            ("serviceaccount-token-controller", "clusterroles/system:kube-controller-manager"),
            ("secrets", "update"),
            token.clone(),
            format!("{DEFAULT}/secrets/t"),
            |secret| secret["data"]["token"].is_string(),
        ),
        Need {
            after: [731 * DAY, DAY],
            ..need(
                (
                    "legacy-serviceaccount-token-cleaner-controller",
                    "clusterroles/system:controller:legacy-service-account-token-cleaner",
                ),
                ("secrets", "patch"),
                [&token[..], &[post(format!("{SYSTEM}/configmaps"), tracking)]].concat(),
                format!("{DEFAULT}/secrets/t"),
                |secret| secret["metadata"]["labels"]["kubernetes.io/legacy-token-invalid-since"].is_string(),
            )
        },
        need(
            ("token-cleaner-controller", "namespaces/kube-system/roles/system:controller:token-cleaner"),
            ("secrets", "delete"),
            [joins("2020-01-01T00:00:00Z")],
            format!("{SYSTEM}/secrets/bootstrap-token-aaaaaa"),
            Value::is_null,
        ),
        need(
            (
                "bootstrap-signer-controller",
                "namespaces/kube-public/roles/system:controller:bootstrap-signer",
            ),
            ("configmaps", "update"),
            [joins("2099-01-01T00:00:00Z"), post(infos, info)],
            format!("{infos}/cluster-info"),
            |info| info["data"]["jws-kubeconfig-aaaaaa"].is_string(),
        ),
    ]
}

/// A node's agent asks for its certificate.
fn node_request() -> Value {
    let stories: Vec<Value> =
        serde_json::from_str(crate::recorded::stories(crate::recorded::STORIES)).unwrap();
    let steps = stories.iter().flat_map(|scenario| scenario["steps"].as_array().unwrap());
    let asks = steps.filter(|step| step["method"] == "POST" && step["path"] == CERTIFICATES);
    let mut bodies = asks.map(|step| serde_json::from_str::<Value>(step["body"].as_str().unwrap()).unwrap());
    bodies.find(|request| request["metadata"]["name"] == "node").unwrap()
}
