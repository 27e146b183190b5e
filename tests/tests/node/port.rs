//! The node's port through kubectl: logs, exec, attach, cp, port-forward and debug, its access control, and its metrics.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use keelson_tests::peers::Program;
use serde_json::{Value, json};

use crate::harness::{
    self, ADDRESS, BUSYBOX, Cluster, NODE, Namespace, Part, Process, WAIT, items, output, pod, sh, text,
    until,
};

/// A shell in a scratch folder whose `k` is one kubectl in one namespace.
struct Shell {
    kubectl: String,
    folder: tempfile::TempDir,
}

impl Shell {
    fn new(namespace: &Namespace<'_>, kubectl: Program, flags: &str) -> Shell {
        let (kubectl, kubeconfig) = (kubectl.require(), namespace.cluster.kubeconfig());
        let kubectl = format!(
            "{} --kubeconfig={} -n {} {flags}",
            kubectl.display(),
            kubeconfig.display(),
            namespace.name
        );
        Shell { kubectl, folder: tempfile::tempdir().expect("a folder") }
    }

    /// The output of a script that succeeds; `$K` is kubectl too.
    #[track_caller]
    fn run(&self, script: &str) -> String {
        let mut command = Command::new("timeout");
        command.args([
            "--verbose",
            &WAIT.as_secs().to_string(),
            "sh",
            "-ec",
            &format!("k() {{ $K \"$@\"; }}; {script}"),
        ]);
        match output(command.env("K", &self.kubectl).current_dir(self.folder.path())) {
            Ok(text) => text,
            Err(error) => panic!("{script} with {}: {error}", self.kubectl),
        }
    }

    /// Starts kubectl, with its output in a file of the folder.
    fn start(&self, arguments: &str) -> Process {
        let line = format!("exec {} {arguments}", self.kubectl);
        Process::start(Command::new("sh").args(["-c", &line]), &self.folder.path().join("output"))
    }
}

/// A pod that answers each line of its input, and serves `/tmp` on port 8080 of its loopback interface.
fn echoing_pod() -> Value {
    let mut echoing =
        pod("echo", "httpd -p 127.0.0.1:8080 -h /tmp; echo up; while read line; do echo \"got $line\"; done");
    echoing["spec"]["containers"][0]["stdin"] = json!(true);
    echoing
}

/// Uses every kind of stream on [`echoing_pod`].
fn use_streams(shell: &Shell) {
    let ended =
        shell.run("k exec echo -- sh -c 'echo out; echo err >&2; exit 7' 2>errors || echo $?; cat errors");
    assert_eq!(ended, "out\n7\nerr\ncommand terminated with exit code 7");
    shell.run("head -c 3000000 /dev/urandom >sent; k exec -i echo -- cat <sent >returned; cmp sent returned");
    // The size follows the start of the command. The pipe stays open, as a terminal does.
    let terminal = shell.run(
        r#"mkfifo keys; exec 3<>keys
           script -qec "stty rows 33 cols 111; $K exec -it echo -- sh -c 'until stty size 2>&1 | grep 33; do sleep 0.1; done; exit 3'" \
             /dev/null <keys || echo "code $?""#,
    );
    assert!(terminal.contains("33 111") && terminal.ends_with("code 3"), "{terminal}");
    shell.run("k cp sent echo:/tmp/file; k cp echo:/tmp/file copied; cmp sent copied");
    shell.run(
        "until grep -qs 'got hello' attached; do echo hello; sleep 0.2; done | k attach -i echo >attached",
    );

    let mut forward = shell.start("port-forward --address=127.0.0.1 pod/echo :8080");
    forward.await_line("-> 8080");
    let log = forward.log();
    let address = log.split(' ').find(|word| word.starts_with("127.0.0.1:")).expect("an address");
    shell.run(&format!("for n in 1 2; do curl -sSf --noproxy '*' http://{address}/file | cmp - sent; done"));
}

#[test]
#[ignore = "stage kubelet"]
fn each_kubectl_runs_commands_attaches_copies_and_forwards_ports() {
    let namespace = harness::shared().namespace();
    namespace.run(&echoing_pod());
    namespace.logs_until("echo", "up");
    for kubectl in [Program::Kubectl, Program::Kubectl129, Program::Kubectl125] {
        use_streams(&Shell::new(&namespace, kubectl, ""));
    }
}

#[test]
fn kubectl_reports_a_missing_program_and_debugs_a_container() {
    let namespace = harness::shared().namespace();
    namespace.run(&echoing_pod());
    namespace.logs_until("echo", "up");
    let missing = namespace.try_kubectl("exec echo -- /no/such/program").unwrap_err();
    assert!(
        missing.contains("/no/such/program") && missing.contains("no such file or directory"),
        "{missing}"
    );

    let debug = format!(
        "echo 'ps; exit' | k debug -q -i echo --image={BUSYBOX} --target=app --container=debugger -- sh"
    );
    Shell::new(&namespace, Program::Kubectl, "").run(&debug);
    namespace.logs_until("echo -c debugger", "httpd -p");
}

#[test]
fn logs_are_followed_cut_and_kept_for_the_previous_instance() {
    let namespace = harness::shared().namespace();
    let script = "if [ -e /state/ran ]; then seq 1 5; until [ -e /tmp/end ]; do sleep 0.1; done; printf last; exit 0; fi; \
                  touch /state/ran; echo first >&2; exit 1";
    let mut twice = pod("twice", script);
    twice["spec"]["restartPolicy"] = json!("OnFailure");
    twice["spec"]["volumes"] = json!([{"name": "state", "emptyDir": {}}]);
    twice["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "state", "mountPath": "/state"}]);
    namespace.create(&twice);
    let mut absent = pod("absent", "true");
    absent["spec"]["containers"][0]["image"] = json!("registry.test/absent:1");
    absent["spec"]["containers"][0]["imagePullPolicy"] = json!("Never");
    namespace.create(&absent);

    namespace.logs_until("twice", "5");
    assert_eq!(namespace.kubectl("logs twice --previous"), "first");
    assert_eq!(namespace.kubectl("logs twice --tail=2"), "4\n5");
    assert_eq!(namespace.kubectl("logs twice --limit-bytes=3 --since=1h"), "1\n2");
    let timed = namespace.kubectl("logs twice --tail=1 --timestamps");
    assert!(timed.len() == "2026-01-02T03:04:05.123456789Z 5".len() && timed.ends_with("Z 5"), "{timed}");
    let followed = Shell::new(&namespace, Program::Kubectl, "").run(
        "k logs -f --tail=1 twice >log & until grep -qs 5 log; do sleep 0.1; done; k exec twice -- touch /tmp/end || :; wait $!; cat log",
    );
    assert_eq!(followed, "5\nlast");

    namespace.becomes("pods/absent", "/status/containerStatuses/0/state/waiting/reason", "ErrImageNeverPull");
    let why = r#"Error from server (BadRequest): container "app" in pod "absent" is waiting to start: ErrImageNeverPull"#;
    assert_eq!(namespace.try_kubectl("logs absent"), Err(why.to_owned()));
}

#[test]
fn trap_12_a_container_that_dies_at_once_has_its_log() {
    let namespace = harness::shared().namespace();
    let mut brief = pod("brief", "echo last words; exit 1");
    brief["spec"]["restartPolicy"] = json!("Never");
    namespace.create(&brief);
    namespace.becomes("pods/brief", "/status/phase", "Failed");
    assert_eq!(namespace.kubectl("logs brief"), "last words");
    assert_eq!(namespace.kubectl("logs -f brief"), "last words");
}

#[test]
fn trap_24_a_long_line_and_binary_output_come_back_whole() {
    let namespace = harness::shared().namespace();
    // containerd takes a carriage return before a line feed for part of the line's end.
    let script = "{ head -c 1000000 /dev/urandom | tr -d '\\r'; echo; head -c 1048576 /dev/zero; echo; } >/tmp/out; cat /tmp/out; exec idle";
    namespace.run(&pod("long", script));
    let shell = Shell::new(&namespace, Program::Kubectl, "");
    shell.run("until k exec long -- cat /tmp/out >written && k logs long >log && [ $(wc -c <log) -gt 2000000 ] && cmp -s written log; do sleep 0.2; done");
    // The kubelet counts records here, and gives the last 16 KiB.
    assert_eq!(shell.run("k logs long --tail=1 | wc -c"), "1048577");
}

/// The status and body of a request to the node's port, whose certificate is self-signed.
fn request(credentials: &str, path: &str) -> (String, String) {
    let answer = sh(&format!(
        "curl -sSk --noproxy '*' -w '\\n%{{http_code}}' {credentials} 'https://{ADDRESS}:10250{path}'"
    ));
    let (body, code) = answer.rsplit_once('\n').unwrap_or(("", &answer));
    (code.to_owned(), body.trim().to_owned())
}

fn certificate(kubeconfig: &Path) -> String {
    format!("--cert {0}.crt --key {0}.key", kubeconfig.with_extension("").display())
}

#[test]
fn only_authenticated_and_authorized_callers_are_served() {
    let cluster = harness::shared();
    let namespace = cluster.namespace();
    namespace.run(&pod("target", "echo text; exec idle"));
    let (name, folder) = (&namespace.name, tempfile::tempdir().expect("a folder"));
    let foreign = folder.path().join("foreign");
    sh(&format!(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /O=system:masters/CN=admin -days 1 \
         -keyout {0}.key -out {0}.crt",
        foreign.display()
    ));
    for credentials in ["", "-H 'Authorization: Bearer forged'", &certificate(&foreign)] {
        for path in ["/pods", "/healthz", "/metrics", &format!("/containerLogs/{name}/target/app")] {
            assert_eq!(
                request(credentials, path),
                ("401".to_owned(), "Unauthorized".to_owned()),
                "{credentials} {path}"
            );
        }
    }
    let stranger = certificate(&cluster.issue("stranger", "/CN=stranger"));
    let why = "Forbidden (user=stranger, verb=get, resource=nodes, subresource(s)=[pods proxy])";
    assert_eq!(request(&stranger, "/pods"), ("403".to_owned(), why.to_owned()));

    namespace.kubectl(&format!("create clusterrole {name} --verb=get --resource=nodes/proxy,nodes/metrics"));
    namespace.kubectl(&format!(
        "create clusterrolebinding {name} --clusterrole={name} --serviceaccount={name}:default"
    ));
    let account = format!("--as=system:serviceaccount:{name}:default");
    until("the binding", || {
        namespace.try_kubectl(&format!("auth can-i get nodes --subresource=proxy {account}"))
    });
    let monitor = format!("-H 'Authorization: Bearer {}'", namespace.kubectl("create token default"));
    assert_eq!(request(&monitor, "/metrics/resource").0, "200");
    assert_eq!(request(&monitor, "/stats/summary").0, "403");
    // The kubelet lets this pass.
    let (code, why) = request(&monitor, &format!("/exec/{name}/target/app?command=id&output=1"));
    assert!(code == "403" && why.contains("verb=create"), "{code} {why}");

    let admin = certificate(&cluster.kubeconfig());
    assert_eq!(
        request(&format!("{admin} -X POST"), &format!("/run/{name}/target/app?cmd=echo+ran")).1,
        "ran"
    );
    for path in ["/pods", "/runningpods/"] {
        let list: Value = serde_json::from_str(&request(&admin, path).1).expect("a list");
        assert!(
            items(&list["items"]).iter().any(|pod| text(&pod["metadata"]["namespace"]) == name),
            "{list}"
        );
    }
}

#[test]
fn metrics_show_the_usage_of_a_container() {
    let namespace = harness::shared().namespace();
    let mut busy = pod("busy", "head -c 8000000 /dev/zero >/dev/shm/held; echo held; while :; do :; done");
    busy["spec"]["containers"][0]["resources"] = json!({"limits": {"cpu": "50m", "memory": "64Mi"}});
    namespace.run(&busy);
    namespace.logs_until("busy", "held");
    let get = |path: &str| namespace.cluster.api.get(&format!("/api/v1/nodes/{NODE}/proxy/{path}"));
    let own = format!(r#"namespace="{}",pod="busy"}} "#, namespace.name);
    // The value, and the time if there is one.
    let sample = |metrics: &Value, start: &str, end: &str| -> Vec<f64> {
        let numbers = text(metrics)
            .lines()
            .filter(|line| line.starts_with(start))
            .find_map(|line| Some(line.split_once(end)?.1));
        let numbers = numbers.unwrap_or_else(|| panic!("no {start} with {end} in\n{}", text(metrics)));
        numbers.split(' ').map(|number| number.parse().expect("a number")).collect()
    };
    let held = 8e6..67_108_864.0;

    let resource = get("metrics/resource");
    let cpu = sample(&resource, r#"container_cpu_usage_seconds_total{container="app","#, &own);
    assert!(cpu[0] > 0.0 && cpu[1] > 1e12, "{cpu:?}");
    for family in ["container_memory_working_set_bytes", "pod_memory_working_set_bytes"] {
        assert!(held.contains(&sample(&resource, family, &own)[0]), "{resource}");
    }
    assert!(sample(&resource, "node_cpu_usage_seconds_total", " ")[0] > cpu[0]);
    assert!(sample(&resource, "node_memory_working_set_bytes", " ")[0] > held.start);
    assert_eq!(sample(&resource, "resource_scrape_error", " "), [0.0]);

    let cadvisor = get("metrics/cadvisor");
    assert_eq!(sample(&cadvisor, r#"container_spec_cpu_quota{container="app","#, &own), [5000.0]);
    assert_eq!(sample(&cadvisor, r#"container_spec_memory_limit_bytes{container="app","#, &own), [held.end]);
    assert!(sample(&cadvisor, r#"container_cpu_cfs_periods_total{container="app","#, &own)[0] > 0.0);
    assert_eq!(sample(&cadvisor, r#"container_network_receive_bytes_total{container="","#, &own).len(), 2);
    assert!(sample(&get("metrics"), "kubelet_running_pods", " ")[0] >= 1.0);

    let summary = get("stats/summary");
    let stats = items(&summary["pods"])
        .iter()
        .find(|pod| pod["podRef"]["namespace"] == *namespace.name)
        .expect("the pod");
    let numbers = [
        "/containers/0/cpu/usageNanoCores",
        "/containers/0/logs/usedBytes",
        "/volume/0/usedBytes",
        "/network/txBytes",
    ];
    assert!(numbers.iter().all(|at| stats.pointer(at).is_some_and(Value::is_u64)), "{stats}");
    assert!(summary["node"]["runtime"]["imageFs"]["capacityBytes"].is_u64(), "{}", summary["node"]);
    assert!(get("configz")["kubeletconfig"].is_object());

    // Name, millicores and mebibytes; the loop uses its limit.
    until("the usage in kubectl top", || {
        let row = namespace.try_kubectl("top pod busy --no-headers")?;
        let amount =
            |at: usize, unit: &str| row.split_whitespace().nth(at)?.strip_suffix(unit)?.parse::<u64>().ok();
        let fits = matches!((amount(1, "m"), amount(2, "Mi")), (Some(1..=100), Some(7..=64)));
        if fits { Ok(()) } else { Err(row) }
    });
    let row = namespace.kubectl("top nodes --no-headers");
    assert!(row.starts_with(NODE) && row.matches('%').count() == 2, "{row}");
}

#[test]
fn trap_06_a_follower_gets_fifty_megabytes_of_rotated_files_once() {
    harness::own_world(|| {
        let flags = ["max-size=1Mi", "max-files=3", "monitor-interval=100ms"]
            .map(|flag| format!("--container-log-{flag}"));
        let cluster = Cluster::apart(&flags.each_ref().map(String::as_str));
        // `keelson up` has no port of health.
        let open = sh("curl -sS --noproxy '*' http://127.0.0.1:10248/healthz http://127.0.0.1:10248/pods");
        assert_eq!(open, "ok404 page not found");
        let namespace = cluster.namespace();
        // The test lets each batch begin when the follower has the last but one, so that no file is removed before it is read.
        let script = "pad=$(printf %0992d 0); for batch in $(seq 0 24); do until [ -e /steps/$batch ]; do sleep 0.02; done; \
                      seq $((batch * 2000 + 1000000)) $((batch * 2000 + 1001999)) | sed s/$/$pad/; done";
        let steps = tempfile::tempdir().expect("a folder");
        let mut writer = pod("writer", &format!("echo begin; {script}"));
        writer["spec"]["restartPolicy"] = json!("Never");
        writer["spec"]["volumes"] = json!([{"name": "steps", "hostPath": {"path": steps.path()}}]);
        writer["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "steps", "mountPath": "/steps"}]);
        let uid = text(&namespace.run(&writer)["metadata"]["uid"]).to_owned();
        let logs: PathBuf = cluster.root().join(format!("logs/pods/{}_writer_{uid}/app", namespace.name));
        let shell = Shell::new(&namespace, Program::Kubectl, "");
        let _follower = shell.start("logs -f writer");
        let length = |file: PathBuf| fs::metadata(file).map_or(u64::MAX, |file| file.len());
        for batch in 0..=25 {
            until("the lines so far, and their rotation", || {
                let (followed, live) =
                    (length(shell.folder.path().join("output")), length(logs.join("0.log")));
                let is_done = followed == 6 + batch * 2_000_000 && (live < 1 << 20 || batch == 25);
                if is_done {
                    Ok(())
                } else {
                    Err(format!("{followed} bytes before batch {batch}, {live} in the file"))
                }
            });
            fs::write(steps.path().join(batch.to_string()), "").expect("a step");
        }
        shell.run("{ echo begin; seq 1000000 1049999; } >expected; cut -c1-7 output | cmp - expected");
        let names = sh(&format!("ls {}", logs.display()));
        assert!(names.lines().count() <= 3 && names.contains(".gz"), "{names}");
    });
}

/// Uses the streams through `server`, with a node that declares that it speaks WebSocket and with one that does not.
fn use_streams_with_either_translator(cluster: &Cluster, namespace: &Namespace, server: &str) {
    for features in [json!(["ExtendWebSocketsToKubelet"]), Value::Null] {
        cluster.api.patch(
            &format!("/api/v1/nodes/{NODE}/status"),
            &json!({"status": {"declaredFeatures": features}}),
        );
        use_streams(&Shell::new(namespace, Program::Kubectl, server));
    }
}

#[test]
fn streams_work_whether_the_api_server_or_the_node_translates() {
    harness::own_world(|| {
        let cluster = Cluster::up(&[]);
        let namespace = cluster.namespace();
        namespace.run(&echoing_pod());
        use_streams_with_either_translator(&cluster, &namespace, "");
    });
}

#[test]
#[ignore = "stage kubelet"]
fn streams_work_whichever_of_two_api_servers_and_the_node_translates() {
    harness::own_world(|| {
        let cluster = Cluster::up(&[]);
        let namespace = cluster.namespace();
        namespace.run(&echoing_pod());
        let pki = cluster.kubeconfig().parent().expect("a folder").to_owned();
        let mut command = Command::new(Program::KubeApiserver.require());
        command.arg(format!("--etcd-servers=unix://{}", pki.with_file_name("store.sock").display()));
        command.current_dir(&pki).args([
            "--secure-port=7443",
            "--bind-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.96.0.0/12",
            "--tls-cert-file=apiserver.crt",
            "--tls-private-key-file=apiserver.key",
            "--client-ca-file=ca.crt",
            "--kubelet-client-certificate=admin.crt",
            "--kubelet-client-key=admin.key",
            "--kubelet-preferred-address-types=InternalIP",
            "--service-account-issuer=https://kubernetes.default.svc",
            "--service-account-key-file=apiserver.key",
            "--service-account-signing-key-file=apiserver.key",
        ]);
        let mut upstream = Process::start(&mut command, &pki.join("kube-apiserver.log"));
        let real = "--server=https://127.0.0.1:7443";
        until("logs through kube-apiserver", || {
            upstream.assert_alive();
            namespace
                .try_kubectl(&format!("{real} logs echo"))
                .and_then(|log| if log == "up" { Ok(()) } else { Err(log) })
        });
        use_streams_with_either_translator(&cluster, &namespace, real);
    });
}

#[test]
fn dial_does_not_follow_the_status_of_a_finished_pod() {
    harness::own_world(|| {
        let cluster = Cluster::apart(&[]);
        let namespace = cluster.namespace();
        let live = namespace.run(&pod("live", "exec idle"));
        let mut finished = pod("finished", "true");
        finished["spec"]["restartPolicy"] = json!("Never");
        namespace.create(&finished);
        namespace.becomes("pods/finished", "/status/phase", "Succeeded");
        cluster.terminate(Part::Agent);
        namespace.kubectl(r#"patch pod finished --subresource=status --type=merge -p {"status":{"podIP":"127.0.0.1","podIPs":[{"ip":"127.0.0.1"}]}}"#);
        cluster.start(Part::Agent);
        let post = format!("-X POST {}", certificate(&cluster.kubeconfig()));
        // The address is checked before the upgrade.
        until("the live pod's address", || {
            match request(&post, &format!("/dial/{}/80", text(&live["status"]["podIP"]))) {
                (_, body) if body == "Upgrade request required" => Ok(()),
                (_, body) => Err(body),
            }
        });
        assert_eq!(request(&post, "/dial/127.0.0.1/6443").0, "404");
    });
}
