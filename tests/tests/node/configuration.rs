//! The pod's spec as a process in its container sees it: environment, identity, names and memory.

use serde_json::json;

use crate::harness::{self, ADDRESS, BUSYBOX, Image, NODE, pod, registry, text};

#[test]
fn the_environment_comes_from_objects_fields_files_and_services() {
    let namespace = harness::shared().namespace();
    let object = |kind, name| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}});
    let mut service = object("Service", "my-db");
    service["spec"] = json!({"ports": [{"port": 5432}]});
    let service = namespace.create(&service);
    let mut secret = object("Secret", "login");
    secret["stringData"] = json!({"WORD": "two\nlines"});
    namespace.create(&secret);

    let mut app = pod("a", "echo '$(GREETING) $$(GREETING)'; exec idle");
    let mounts = json!([{"name": "files", "mountPath": "/files"}]);
    app["spec"]["volumes"] = json!([{"name": "files", "emptyDir": {}}]);
    app["spec"]["initContainers"] = json!([{
        "name": "writer", "image": BUSYBOX, "volumeMounts": mounts,
        "command": ["sh", "-c", "echo \"KEY='from a file'\" >/files/env"],
    }]);
    let field = |name, path| json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}});
    let container = &mut app["spec"]["containers"][0];
    container["resources"] = json!({"limits": {"memory": "64Mi"}});
    container["envFrom"] =
        json!([{"prefix": "LOGIN_", "secretRef": {"name": "login"}}, {"configMapRef": {"name": "late"}}]);
    container["env"] = json!([
        {"name": "GREETING", "value": "$(COLOUR) hello"},
        field("NODE", "spec.nodeName"),
        field("HOST_IP", "status.hostIP"),
        field("POD_IP", "status.podIP"),
        {"name": "MEMORY", "valueFrom": {"resourceFieldRef": {"resource": "limits.memory", "divisor": "1Mi"}}},
        {"name": "CPUS", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}},
        {"name": "FILE", "valueFrom": {"fileKeyRef": {"volumeName": "files", "path": "env", "key": "KEY"}}},
    ]);
    namespace.create(&app);
    let waiting = json!({"reason": "CreateContainerConfigError", "message": "configmap \"late\" not found"});
    namespace.becomes("pods/a", "/status/containerStatuses/0/state/waiting", waiting);
    let mut late = object("ConfigMap", "late");
    late["data"] = json!({"COLOUR": "blue"});
    namespace.create(&late);

    let app = namespace.ready("a");
    namespace.logs_until("a -c app", "blue hello $(GREETING)");
    let seen =
        namespace.exec("a -c app", r#"echo "$LOGIN_WORD|$NODE|$HOST_IP|$POD_IP|$MEMORY|$FILE|$MY_DB_PORT""#);
    let (pod_ip, service_ip) = (text(&app["status"]["podIP"]), text(&service["spec"]["clusterIP"]));
    assert_eq!(seen, format!("two\nlines|{NODE}|{ADDRESS}|{pod_ip}|64|from a file|tcp://{service_ip}:5432"));
    assert_eq!(namespace.exec("a -c app", "[ $CPUS -gt 0 ] && echo $KUBERNETES_SERVICE_PORT"), "443");
}

#[test]
fn the_security_context_is_in_force() {
    let namespace = harness::shared().namespace();
    registry::push("registry.test/named-user:1", &Image::busybox().user("nobody"));
    let mut app = pod("a", "exec idle");
    app["spec"]["securityContext"] = json!({
        "fsGroup": 2000, "supplementalGroups": [4000], "runAsNonRoot": true,
        "sysctls": [{"name": "net/ipv4/ip_unprivileged_port_start", "value": "80"}],
    });
    let container = |name, image, context| json!({"name": name, "image": image, "command": ["idle"], "securityContext": context});
    let strict = json!({
        "runAsUser": 1000, "runAsGroup": 3000, "readOnlyRootFilesystem": true, "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]}, "seccompProfile": {"type": "RuntimeDefault"},
    });
    app["spec"]["containers"] = json!([
        container("a-strict", BUSYBOX, strict),
        container("b-named", "registry.test/named-user:1", json!({"runAsNonRoot": false})),
        container("c-unverified", "registry.test/named-user:1", json!({})),
    ]);
    namespace.create(&app);
    for index in 0..2 {
        namespace.becomes("pods/a", &format!("/status/containerStatuses/{index}/ready"), true);
    }
    let refused = "/status/containerStatuses/2/state/waiting";
    let app = namespace.becomes("pods/a", &format!("{refused}/reason"), "CreateContainerConfigError");
    let message = text(&app.pointer(refused).expect("a state")["message"]);
    assert!(message.contains("image has non-numeric user (nobody)"), "{message}");

    let script = "echo $(id -u) $(id -G) $(grep -E '^(CapBnd|NoNewPrivs|Seccomp):' /proc/1/status) \
        $(awk '$2 == \"/\" {print substr($4, 1, 2)}' /proc/mounts) \
        $(cat /proc/sys/net/ipv4/ip_unprivileged_port_start) $(ls /sys/firmware | wc -l)";
    assert_eq!(
        namespace.exec("a -c a-strict", script),
        "1000 3000 2000 4000 CapBnd: 0000000000000400 NoNewPrivs: 1 Seccomp: 2 ro 80 0"
    );
    let named = namespace.exec("a -c b-named", script);
    assert!(
        named.starts_with("65534 65534 2000 4000 ") && named.contains("NoNewPrivs: 0 Seccomp: 0 rw"),
        "{named}"
    );
}

#[test]
fn a_pod_has_its_name_hosts_file_and_resolver() {
    let namespace = harness::shared().namespace();
    let aliases = json!([{"ip": "192.0.2.7", "hostnames": ["one", "two"]}]);
    let mut own = pod("own", "exec idle");
    own["spec"]["hostname"] = json!("short");
    own["spec"]["subdomain"] = json!("group");
    own["spec"]["hostAliases"] = aliases.clone();
    own["spec"]["dnsConfig"] =
        json!({"searches": ["example.test"], "options": [{"name": "ndots", "value": "2"}]});
    let mut shared = pod("shared", "exec idle");
    shared["spec"]["hostNetwork"] = json!(true);
    shared["spec"]["hostAliases"] = aliases;
    namespace.create(&shared);
    let own = namespace.run(&own);
    namespace.ready("shared");

    let domain = format!("{}.svc.cluster.local", namespace.name);
    let tail = "\n\n# Entries added by HostAliases.\n192.0.2.7\tone\ttwo";
    assert_eq!(namespace.exec("own", "hostname; hostname -f"), format!("short\nshort.group.{domain}"));
    let hosts = namespace.exec("own", "cat /etc/hosts");
    let line = format!("{}\tshort.group.{domain}\tshort", text(&own["status"]["podIP"]));
    assert!(
        hosts.starts_with("# Kubernetes-managed hosts file.\n") && hosts.ends_with(&(line + tail)),
        "{hosts}"
    );
    assert_eq!(
        namespace.exec("own", "sort /etc/resolv.conf"),
        format!(
            "nameserver 10.96.0.10\noptions ndots:2\nsearch {domain} svc.cluster.local cluster.local example.test"
        )
    );

    let of_node = harness::sh("cat /etc/hosts");
    assert_eq!(
        namespace.exec("shared", "hostname; cat /etc/resolv.conf /etc/hosts"),
        format!(
            "{NODE}\nnameserver {ADDRESS}\n# Kubernetes-managed hosts file (host network).\n{of_node}{tail}"
        )
    );
}

#[test]
fn trap_22_too_many_nameservers_are_cut_with_an_event() {
    let namespace = harness::shared().namespace();
    let mut app = pod("a", "exec idle");
    app["spec"]["dnsConfig"] = json!({
        "nameservers": ["192.0.2.1", "192.0.2.2", "192.0.2.3"],
        "searches": Vec::from_iter((0..32).map(|number| format!("d{number}.test"))),
    });
    namespace.run(&app);
    assert!(namespace.event("a", "DNSConfigForming").contains("limits were exceeded"));
    let script = "grep -c ^nameserver /etc/resolv.conf; awk '/^search/ {print NF - 1, $NF}' /etc/resolv.conf";
    assert_eq!(namespace.exec("a", script), "3\n32 d28.test");
}

#[test]
fn a_field_that_the_node_cannot_honour_is_named() {
    let namespace = harness::shared().namespace();
    let mut app = pod("a", "exec idle");
    app["spec"]["nodeName"] = json!(NODE);
    app["spec"]["hostUsers"] = json!(false);
    namespace.create(&app);
    harness::until("an event that names the field", || {
        let events = namespace.events("a");
        let is_named = events.iter().any(|event| text(&event["message"]).contains("spec.hostUsers"));
        is_named.then_some(()).ok_or_else(|| format!("{events:?}"))
    });
    assert_ne!(namespace.get("pods/a")["status"]["phase"], "Running");
}

/// On cgroup v1 only `tail` dies, and the container ends with 0; on v2 the whole container dies.
/// On v1 the kubelet stops the sandbox too, but leaves the pod Pending.
#[test]
fn trap_19_an_init_container_whose_child_ran_out_of_memory_has_failed() {
    let namespace = harness::shared().namespace();
    let mut app = pod("a", "exec idle");
    app["spec"]["restartPolicy"] = json!("Never");
    // The main process outlives its child, so that the runtime has heard of the kill when the container ends.
    app["spec"]["initContainers"] = json!([{
        "name": "greedy", "image": BUSYBOX, "command": ["sh", "-c", "tail /dev/zero; sleep 3; exit 0"],
        "resources": {"limits": {"memory": "48Mi"}},
    }]);
    namespace.create(&app);
    let status = &namespace.becomes("pods/a", "/status/phase", "Failed")["status"];
    assert_eq!(status["initContainerStatuses"][0]["state"]["terminated"]["reason"], "OOMKilled");
    assert!(status["containerStatuses"][0]["containerID"].is_null(), "{status}");
}
