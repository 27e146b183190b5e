//! The stories of a newcomer's first week that need real containers, told through kubectl.

use std::fs;

use keelson_tests::peers::Program;
use serde_json::{Value, json};

use crate::harness::{self, ADDRESS, BUSYBOX, Image, NODE, Namespace, pod, registry, shared, text, until};

/// A pod with the label `app=web` that answers on port 8080 with its name.
fn web(name: &str) -> Value {
    let mut pod = pod(name, "mkdir /www; hostname >/www/index.html; httpd -p 8080 -h /www; exec idle");
    pod["metadata"]["labels"] = json!({"app": "web"});
    pod["spec"]["containers"][0]["readinessProbe"] = json!({"exec": {"command": ["test", "-e", "/www/index.html"]}, "periodSeconds": 1, "timeoutSeconds": 30, "failureThreshold": 1});
    pod
}

/// `kubectl create` of an object.
fn create(namespace: &Namespace, object: &Value) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, object.to_string()).expect("its text");
    namespace.try_kubectl(&format!("create -f {}", file.path().display()))
}

fn run(namespace: &Namespace, pod: &Value) -> Value {
    create(namespace, pod).unwrap();
    namespace.ready(text(&pod["metadata"]["name"]))
}

fn prints(namespace: &Namespace, arguments: &str, expected: &str) {
    until(&format!("{expected:?} from kubectl {arguments}"), || {
        let found = namespace.try_kubectl(arguments)?;
        if found == expected { Ok(()) } else { Err(found) }
    });
}

#[test]
fn story_08_a_pod_of_a_statefulset_keeps_its_name_in_dns_and_its_data() {
    let namespace = shared().namespace();
    let mut template = pod("kubia", "echo $(hostname) >>/data/index.html; httpd -p 8080 -h /data; exec idle");
    template["metadata"] = json!({"labels": {"app": "kubia"}});
    template["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "data", "mountPath": "/data"}]);
    let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}});
    let spec = json!({
        "replicas": 2,
        "serviceName": "kubia",
        "selector": {"matchLabels": {"app": "kubia"}},
        "template": {"metadata": template["metadata"], "spec": template["spec"]},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    });
    namespace.kubectl("create service clusterip kubia --clusterip=None");
    let set =
        json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "kubia"}, "spec": spec});
    create(&namespace, &set).unwrap();
    namespace.ready("kubia-1");
    let name = format!("kubia-0.kubia.{}.svc.cluster.local", namespace.name);
    assert_eq!(namespace.exec("kubia-0", "hostname -f"), name);
    let fetch = |host: &str| format!("timeout 10 wget -qO- http://{host}:8080 | xargs");
    namespace.exec_until("kubia-1", &fetch(&name), "kubia-0");
    namespace.exec_until("kubia-0", &fetch("kubia-1.kubia"), "kubia-1");

    // The replacement adds a line to the same file.
    namespace.kubectl("delete pod kubia-0");
    namespace.exec_until("kubia-1", &fetch(&name), "kubia-0 kubia-0");
}

#[test]
fn story_09_services_are_found_by_variables_and_by_name() {
    let namespace = shared().namespace();
    let domain = format!("{}.svc.cluster.local", namespace.name);
    for name in ["one", "two"] {
        create(&namespace, &web(name)).unwrap();
    }
    namespace.kubectl("expose pod one --name=web --port=80 --target-port=8080");
    namespace.kubectl("expose pod one --name=headless --port=8080 --cluster-ip=None");
    namespace.kubectl(&format!("create service externalname alias --external-name=web.{domain}"));
    let mut addresses = ["one", "two"].map(|name| text(&namespace.ready(name)["status"]["podIP"]).to_owned());
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "manual"}, "spec": {"ports": [{"port": 80}]}});
    let subset = json!({"addresses": [{"ip": addresses[1]}], "ports": [{"port": 8080}]});
    let endpoints =
        json!({"apiVersion": "v1", "kind": "Endpoints", "metadata": {"name": "manual"}, "subsets": [subset]});
    create(&namespace, &json!({"apiVersion": "v1", "kind": "List", "items": [service, endpoints]})).unwrap();
    namespace.kubectl(&format!("run client --image={BUSYBOX} -- idle"));
    namespace.ready("client");

    let cluster_ip = namespace.kubectl("get service web -o jsonpath={.spec.clusterIP}");
    let variables = namespace
        .exec("client", "echo $WEB_SERVICE_HOST $WEB_SERVICE_PORT $WEB_PORT ${HEADLESS_SERVICE_HOST-none}");
    assert_eq!(variables, format!("{cluster_ip} 80 tcp://{cluster_ip}:80 none"));
    let resolver = namespace.exec("client", "cat /etc/resolv.conf");
    assert!(resolver.contains(&format!("search {domain} svc.cluster.local cluster.local")), "{resolver}");
    assert!(resolver.contains("options ndots:5"), "{resolver}");
    for name in ["web", &format!("web.{}", namespace.name), &format!("web.{domain}"), "alias"] {
        let both = format!("for i in $(seq 20); do wget -qO- http://{name}; done | sort -u | xargs");
        namespace.exec_until("client", &both, "one two");
    }
    addresses.sort();
    let lookup = format!("nslookup -type=a headless.{domain} | sed -n 's/^Address: //p' | sort | xargs");
    namespace.exec_until("client", &lookup, &addresses.join(" "));
    let alias = namespace.exec("client", &format!("nslookup -type=cname alias.{domain}"));
    assert!(alias.contains(&format!("canonical name = web.{domain}")), "{alias}");
    namespace.exec_until("client", "wget -qO- http://manual", "two");
}

#[test]
fn story_12_liveness_restarts_a_container_and_readiness_gates_its_endpoint() {
    let namespace = shared().namespace();
    let mut pod = web("web");
    pod["spec"]["containers"][0]["livenessProbe"] = json!({"exec": {"command": ["test", "!", "-e", "/dead"]}, "periodSeconds": 1, "timeoutSeconds": 30, "failureThreshold": 1});
    let address = text(&run(&namespace, &pod)["status"]["podIP"]).to_owned();
    namespace.kubectl("expose pod web --port=8080");
    let endpoints =
        "get endpoints web -o jsonpath={.subsets[*].addresses[*].ip}/{.subsets[*].notReadyAddresses[*].ip}";
    prints(&namespace, endpoints, &format!("{address}/"));
    namespace.exec("web", "rm /www/index.html");
    prints(&namespace, endpoints, &format!("/{address}"));

    let none = namespace.try_kubectl("logs web --previous").unwrap_err();
    assert!(none.contains(r#"previous terminated container "app" in pod "web" not found"#), "{none}");
    // The container may be gone before this command has ended.
    namespace.try_exec("web", "echo first life >/proc/1/fd/1; touch /dead").ok();
    namespace.becomes("pods/web", "/status/containerStatuses/0/restartCount", 1);
    prints(&namespace, endpoints, &format!("{address}/"));
    assert_eq!(namespace.kubectl("logs web --previous"), "first life");
    assert_eq!(namespace.kubectl("logs web"), "");
    assert_eq!(namespace.event("web", "Killing"), "Container app failed liveness probe, will be restarted");
}

#[test]
fn story_13_volumes_are_shared_kept_and_updated() {
    let namespace = shared().namespace();
    namespace.kubectl("create configmap settings --from-literal=colour=blue");
    namespace.kubectl("create secret generic login --from-literal=word=swordfish");
    let mut pod = pod("both", "exec idle");
    pod["spec"]["volumes"] = json!([
        {"name": "scratch", "emptyDir": {}},
        {"name": "host", "hostPath": {"path": format!("/var/tmp/{}", namespace.name), "type": "DirectoryOrCreate"}},
        {"name": "settings", "configMap": {"name": "settings"}},
        {"name": "login", "secret": {"secretName": "login"}},
    ]);
    let mut app = pod["spec"]["containers"][0].clone();
    app["volumeMounts"] = json!([
        {"name": "scratch", "mountPath": "/scratch"},
        {"name": "host", "mountPath": "/host"},
        {"name": "settings", "mountPath": "/settings"},
        {"name": "settings", "mountPath": "/colour", "subPath": "colour"},
        {"name": "login", "mountPath": "/login"},
    ]);
    let mut other = app.clone();
    other["name"] = "other".into();
    pod["spec"]["containers"] = json!([app, other]);
    run(&namespace, &pod);

    namespace.exec("both -c app", "echo shared >/scratch/note; echo kept >/host/note");
    assert_eq!(namespace.exec("both -c other", "cat /scratch/note /login/word"), "shared\nswordfish");
    assert_eq!(
        namespace.exec("both -c app", "stat -f -c %T /login; grep -c ' /login tmpfs ro' /proc/mounts"),
        "tmpfs\n1"
    );
    namespace.kubectl(r#"patch configmap settings -p {"data":{"colour":"red"}}"#);
    namespace.exec_until("both -c app", "echo $(cat /settings/colour) $(cat /colour)", "red blue");

    namespace.kubectl("delete pod both");
    run(&namespace, &pod);
    assert_eq!(namespace.exec("both -c app", "ls /scratch; cat /host/note /colour"), "kept\nred");
}

#[test]
fn story_15_a_pod_reads_its_own_fields() {
    let namespace = shared().namespace();
    let field = |path: &str| json!({"fieldPath": path});
    let mut pod = pod("self", "exec idle");
    pod["metadata"]["labels"] = json!({"tier": "back", "app": "self"});
    pod["spec"]["volumes"] = json!([{"name": "facts", "downwardAPI": {"items": [
        {"path": "labels", "fieldRef": field("metadata.labels")},
        {"path": "annotations", "fieldRef": field("metadata.annotations")},
        {"path": "memory", "resourceFieldRef": {"containerName": "app", "resource": "limits.memory", "divisor": "1Mi"}},
    ]}}]);
    let app = &mut pod["spec"]["containers"][0];
    app["volumeMounts"] = json!([{"name": "facts", "mountPath": "/facts"}]);
    app["resources"] = json!({"requests": {"cpu": "15m"}, "limits": {"memory": "64Mi"}});
    app["env"] = json!([
        {"name": "NAME", "valueFrom": {"fieldRef": field("metadata.name")}},
        {"name": "IP", "valueFrom": {"fieldRef": field("status.podIP")}},
        {"name": "NODE", "valueFrom": {"fieldRef": field("spec.nodeName")}},
        {"name": "CPU", "valueFrom": {"resourceFieldRef": {"resource": "requests.cpu", "divisor": "1m"}}},
    ]);
    let address = text(&run(&namespace, &pod)["status"]["podIP"]).to_owned();
    assert_eq!(
        namespace.exec("self", "echo $NAME $IP $NODE $CPU $(cat /facts/memory)"),
        format!("self {address} {NODE} 15 64")
    );
    assert_eq!(namespace.exec("self", "cat /facts/labels"), "app=\"self\"\ntier=\"back\"");
    namespace.kubectl("annotate pod self mood=fine");
    namespace.exec_until("self", "grep mood /facts/annotations", r#"mood="fine""#);

    pod["metadata"]["name"] = "wrong".into();
    pod["spec"]["containers"][0]["env"][0]["valueFrom"]["fieldRef"] = field("metadata.nonsense");
    assert_eq!(
        create(&namespace, &pod).unwrap_err(),
        "The Pod \"wrong\" is invalid: spec.containers[0].env[0].valueFrom.fieldRef.fieldPath: Invalid value: \
         \"metadata.nonsense\": error converting fieldPath: field label not supported: metadata.nonsense"
    );
}

#[test]
fn story_16_a_pod_reaches_the_api_with_the_rights_of_its_account() {
    let namespace = shared().namespace();
    // kubectl is a static program, and the only client here that checks certificates.
    let mut pod = pod("asker", "exec idle");
    pod["spec"]["volumes"] = json!([{"name": "kubectl", "hostPath": {"path": Program::Kubectl.require()}}]);
    pod["spec"]["containers"][0]["volumeMounts"] =
        json!([{"name": "kubectl", "mountPath": "/bin/kubectl", "readOnly": true}]);
    run(&namespace, &pod);
    let ask = |of: &str| {
        format!(
            "cd /var/run/secrets/kubernetes.io/serviceaccount; kubectl --server=https://kubernetes.default \
             --certificate-authority=ca.crt --token=$(cat token) get --raw /api/v1/namespaces/{of}/pods"
        )
    };
    let denied = |of: &str, name: &str| {
        let error = namespace.try_exec("asker", &ask(of)).unwrap_err();
        let user = format!("system:serviceaccount:{}:default", namespace.name);
        let expected =
            format!(r#"User "{user}" cannot list resource "pods" in API group "" in the namespace "{name}""#);
        assert!(error.contains(&expected), "{error}");
    };
    denied("$(cat namespace)", &namespace.name);
    namespace.kubectl("create role reader --verb=list --resource=pods");
    namespace.kubectl(&format!(
        "create rolebinding reader --role=reader --serviceaccount={}:default",
        namespace.name
    ));
    let list = until("the right to list pods", || namespace.try_exec("asker", &ask("$(cat namespace)")));
    assert_eq!(serde_json::from_str::<Value>(&list).unwrap()["items"][0]["metadata"]["name"], "asker");
    denied("kube-system", "kube-system");
    assert_eq!(
        namespace.exec("asker", "kubectl get pods -o name"),
        "pod/asker",
        "by the variables of the service"
    );
}

#[test]
fn story_20_describe_node_shows_the_machine() {
    let namespace = shared().namespace();
    let mut pod = pod("sized", "exec idle");
    pod["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "17m", "memory": "9Mi"}});
    run(&namespace, &pod);
    let description = namespace.kubectl(&format!("describe node {NODE}"));
    let words = description.split_whitespace().collect::<Vec<_>>().join(" ");
    let fact = |script: &str| harness::sh(script);
    let cpus = fact("grep -c ^processor /proc/cpuinfo");
    let memory = fact("awk '/^MemTotal:/ { print $2 }' /proc/meminfo");
    let expected = [
        format!("kubernetes.io/hostname={NODE}"),
        "Taints: <none> Unschedulable: false".to_owned(),
        format!("Lease: HolderIdentity: {NODE}"),
        "MemoryPressure False".to_owned(),
        "DiskPressure False".to_owned(),
        "PIDPressure False".to_owned(),
        "KubeletReady kubelet is posting ready status".to_owned(),
        format!("Addresses: InternalIP: {ADDRESS} Hostname: {NODE}"),
        format!("Capacity: cpu: {cpus} ephemeral-storage:"),
        format!("memory: {memory}Ki pods: 110 Allocatable: cpu: {cpus}"),
        format!("Machine ID: {}", fact("cat /etc/machine-id")),
        format!("Boot ID: {}", fact("cat /proc/sys/kernel/random/boot_id")),
        format!("Kernel Version: {}", fact("uname -r")),
        format!("OS Image: {}", fact(". /etc/os-release; echo $PRETTY_NAME")),
        "Container Runtime Version: containerd://".to_owned(),
        "Kubelet Version: v1.".to_owned(),
        "PodCIDR: 10.244.0.0/24".to_owned(),
        "Non-terminated Pods:".to_owned(),
        format!("{} sized 17m (", namespace.name),
        "Allocated resources:".to_owned(),
        "Events: Type Reason".to_owned(),
    ];
    let missing: Vec<&String> = expected.iter().filter(|part| !words.contains(*part)).collect();
    assert!(missing.is_empty(), "{missing:?} are missing in\n{description}");
}

#[test]
fn story_23_pull_policies_decide_which_version_runs() {
    let namespace = shared().namespace();
    let push = |version: &str| {
        let image = Image::busybox().config("Cmd", json!(["echo", version]));
        ["1", "latest"].map(|tag| registry::push(&format!("registry.test/moving:{tag}"), &image))
    };
    let version = |name: &str, flags: &str| {
        namespace.kubectl(&format!("run {name} --restart=Never --image=registry.test/moving{flags}"));
        namespace.becomes(&format!("pods/{name}"), "/status/phase", "Succeeded");
        namespace.kubectl(&format!("logs {name}"))
    };
    let [digest, _] = push("old");
    namespace.kubectl("run never --image=registry.test/moving:1 --image-pull-policy=Never");
    namespace.becomes("pods/never", "/status/containerStatuses/0/state/waiting/reason", "ErrImageNeverPull");
    assert_eq!(registry::requests("moving"), [""; 0]);
    namespace.kubectl("delete pod never");
    assert_eq!([version("first", ":1"), version("untagged", "")], ["old", "old"]);

    push("new");
    let requests = registry::requests("moving");
    assert_eq!(
        version("present", ":1"),
        "old",
        "a tag other than latest is pulled only if it is not present"
    );
    assert_eq!(registry::requests("moving"), requests);
    assert_eq!([version("latest", ""), version("always", ":1 --image-pull-policy=Always")], ["new", "new"]);
    assert_eq!(version("pinned", &format!("@{digest}")), "old");
}

#[test]
fn story_23_a_private_image_needs_a_pull_secret() {
    let namespace = shared().namespace();
    registry::push("private.test/members-only:1", &Image::busybox());
    let with_secret = |name: &str, password: &str| {
        let login = format!(
            "--docker-server=private.test --docker-username={} --docker-password={password}",
            registry::USER
        );
        namespace.kubectl(&format!("create secret docker-registry {name} {login}"));
        let mut pod = pod(name, "exec idle");
        pod["spec"]["containers"][0]["image"] = "private.test/members-only:1".into();
        pod["spec"]["imagePullSecrets"] = json!([{"name": name}]);
        create(&namespace, &pod).unwrap();
    };
    namespace.kubectl("run without --image=private.test/members-only:1");
    with_secret("wrong", "guessed");
    for name in ["without", "wrong"] {
        namespace.until(&format!("pods/{name}"), "a failed pull", |pod| {
            let reason = &pod["status"]["containerStatuses"][0]["state"]["waiting"]["reason"];
            reason == "ErrImagePull" || reason == "ImagePullBackOff"
        });
    }
    with_secret("right", registry::PASSWORD);
    namespace.ready("right");
    assert!(!shared().log(harness::Part::Agent).contains(registry::PASSWORD));
}
