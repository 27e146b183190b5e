//! The node as processes on somebody's machine: `keelson up` under sudo, restarts, `keelson image load` and `keelson down`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::harness::{
    self, ADDRESS, Cluster, Image, NODE, Namespace, Part, Process, keelson, output, own_world, pod, sh, until,
};

const ROOT: &str = "/var/lib/keelson-agent";
/// A user whom only the world knows.
const USER: &str = "4321";

/// A pod that is ready as long as its probe succeeds, behind a Service.
fn run_web(namespace: &Namespace<'_>) -> Value {
    let mut web = pod("web", "echo hello >/tmp/index.html; exec httpd -f -p 8080 -h /tmp");
    web["metadata"]["labels"] = json!({"app": "web"});
    web["spec"]["containers"][0]["readinessProbe"] =
        json!({"httpGet": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 30});
    let spec =
        json!({"type": "NodePort", "selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": 8080}]});
    namespace
        .create(&json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec}));
    namespace.run(&web)
}

/// The PIDs of the processes whose command line has a word, each followed by a blank.
fn processes(word: &str) -> String {
    let has_it = |entry: &fs::DirEntry| {
        let line = fs::read_to_string(entry.path().join("cmdline")).unwrap_or_default();
        line.split(['\0', '=']).any(|found| found == word)
    };
    let found = fs::read_dir("/proc").unwrap().flatten().filter(has_it);
    found.map(|entry| format!("{} ", entry.file_name().display())).collect()
}

/// The PID of the web pod's first process. Its children, one for each probe, have the same command line.
fn web_server() -> String {
    let is_first = |pid: &&str| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        status.lines().any(|line| line.starts_with("NSpid:") && line.ends_with("\t1"))
    };
    processes("httpd").split_whitespace().find(is_first).expect("a web server").to_owned()
}

fn user_of(pid: impl std::fmt::Display) -> String {
    sh(&format!("sed -n 's/^Uid:\\t//p' /proc/{pid}/status | tr '\\t' '\\n' | sort -u"))
}

fn refusal(command: &mut Command) -> String {
    output(command).expect_err("a refusal")
}

#[test]
fn trap_01_restarts_of_the_agent_and_of_containerd_change_no_object() {
    own_world(|| {
        let cluster = Cluster::apart(&[]);
        let namespace = cluster.namespace();
        run_web(&namespace);
        let slices = format!("/apis/discovery.k8s.io/v1/namespaces/{}/endpointslices", namespace.name);
        let before = until("a ready endpoint", || {
            let list = cluster.api.get(&slices)["items"].take();
            if list[0]["endpoints"][0]["conditions"]["ready"] == true {
                Ok(list)
            } else {
                Err(list.to_string())
            }
        });
        let (web, httpd, containerd) =
            (namespace.get("pods/web"), web_server(), cluster.pid(Part::Containerd));

        for round in 0..10 {
            if round % 2 == 0 {
                cluster.kill(Part::Agent);
            } else {
                cluster.terminate(Part::Agent);
            }
            cluster.start(Part::Agent);
            // The port knows the pod once the agent has taken it over.
            namespace.exec_until("web", "echo here", "here");
        }
        assert_eq!(cluster.pid(Part::Containerd), containerd, "each agent adopts the running containerd");
        cluster.restart(Part::Containerd);
        assert_ne!(cluster.pid(Part::Containerd), containerd);
        namespace.run(&pod("client", "exec idle"));
        namespace.exec_until("client", "wget -qO- http://web", "hello");

        // Equal resource versions: nothing was written in between.
        assert_eq!(namespace.get("pods/web"), web);
        assert_eq!(cluster.api.get(&slices)["items"], before);
        assert_eq!(web_server(), httpd);

        let agent = || {
            let mut command = keelson();
            command.arg("agent").arg("--kubeconfig").arg(cluster.kubeconfig());
            command
        };
        let holder = format!("process {} (", cluster.pid(Part::Agent));
        for flag in ["--port=10251", "--root-dir=/var/lib/second"] {
            let said = refusal(agent().arg(flag));
            assert!(said.contains("another node agent is using") && said.contains(&holder), "{said}");
        }
        cluster.terminate(Part::Agent);
        let said = refusal(agent().arg("--cgroup-root=/elsewhere"));
        assert!(said.contains("started with --cgroup-root=/keelson are still running"), "{said}");
        assert_eq!(web_server(), httpd);
    });
}

/// Everything of a node that the machine can see, apart from files in the root directory.
fn traces() -> String {
    sh(
        "cut -d ' ' -f 5 /proc/self/mountinfo; find /sys/fs/cgroup -type d; ip -brief address; ip route show table all | grep -v :; \
        nft list ruleset; cat /proc/sys/net/ipv4/ip_forward; find /run /var/log /opt /etc/cni -path /run/world -prune -o ! -type d -print 2>/dev/null || true",
    )
}

#[test]
fn trap_07_a_stop_leaves_the_containers_and_down_leaves_nothing() {
    own_world(|| {
        sh("mkdir /var/lib/precious; echo data >/var/lib/precious/file");
        let untouched = traces();
        let cluster = Cluster::up(&[]);
        let namespace = cluster.namespace();
        let web = run_web(&namespace);
        let mut keeper = pod("keeper", "exec idle");
        keeper["spec"]["volumes"] = json!([{"name": "data", "hostPath": {"path": "/var/lib"}}]);
        keeper["spec"]["containers"][0]["volumeMounts"] =
            json!([{"name": "data", "mountPath": "/data", "subPath": "precious"}]);
        namespace.run(&keeper);
        let httpd = web_server();

        let killed = cluster.pid(Part::Agent);
        cluster.kill(Part::Agent);
        assert_ne!(cluster.pid(Part::Agent), killed, "keelson up starts another");
        cluster.terminate(Part::Server);
        assert_eq!(processes("agent"), "", "the agent and its supervisor end with keelson up");
        cluster.start(Part::Server);
        cluster.start(Part::Agent);
        namespace.exec_until("keeper", "wget -qO- http://web", "hello");
        assert_eq!(namespace.ready("web")["status"]["containerStatuses"], web["status"]["containerStatuses"]);
        assert_eq!(web_server(), httpd);

        let said = refusal(keelson().args([
            "up",
            "--runtime=containerd",
            "--no-kubeconfig",
            "--data-dir=/var/lib/second",
        ]));
        assert!(said.contains("another node agent is using"), "{said}");
        assert!(!Path::new("/var/lib/second").exists());

        let said = output(keelson().arg("down")).unwrap();
        assert!(said.starts_with("removed the node (pods: 2)"), "{said}");
        until("the end of all processes", || {
            let left = ["httpd", "/pause", "--config", "-address", "agent", "up"].map(processes).concat();
            if left.is_empty() { Ok(()) } else { Err(left) }
        });
        assert_eq!(traces(), untouched);
        assert_eq!(sh("cat /var/lib/precious/file"), "data");
        assert!(!Path::new(ROOT).join("pods").exists() && Path::new(ROOT).join("containerd/root").exists());

        output(keelson().args(["down", "--purge"])).unwrap();
        assert!(!Path::new(ROOT).exists());
        assert_eq!(output(keelson().arg("down")).unwrap(), format!("there is no node in {ROOT}"));
        assert_eq!(traces(), untouched);
    });
}

#[test]
fn down_removes_the_pods_of_a_containerd_that_cannot_start() {
    own_world(|| {
        let untouched = traces();
        let cluster = Cluster::apart(&[]);
        let namespace = cluster.namespace();
        run_web(&namespace);
        cluster.kill(Part::Agent);
        cluster.kill(Part::Containerd);
        let record = Path::new(ROOT).join("installation.json");
        let folder = format!("\"{}\"", harness::tools().join("bin").display());
        fs::write(&record, fs::read_to_string(&record).unwrap().replace(&folder, "\"/gone\"")).unwrap();
        let said = output(keelson().args(["down", "--purge"])).unwrap();
        assert!(said.starts_with("removed the node (pods: 0)"), "containerd has not helped: {said}");
        assert_eq!(["httpd", "/pause", "-address"].map(processes).concat(), "");
        assert_eq!(traces(), untouched);
    });
}

fn write_program(path: &str, script: &str) {
    fs::write(path, format!("#!/bin/sh\n{script}\n")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

#[test]
fn under_sudo_only_the_agent_is_root() {
    own_world(|| {
        let tools = harness::tools().join("bin").display().to_string();
        sh(&format!("mkdir -m 755 /var/lib/mocks; mkdir /var/lib/jane; chown {USER}:{USER} /var/lib/jane"));
        sh(&format!(
            "echo jane:x:{USER}:{USER}::/var/lib/jane:/bin/sh >>/etc/passwd; echo engines:x:4322:jane >>/etc/group"
        ));
        // Only the user's Podman has the image, under Podman's name for it.
        let image = Image::busybox().file("/built", 0o644, "locally");
        fs::write("/var/lib/mocks/app.tar", image.archive("localhost/app:latest")).unwrap();
        write_program("/var/lib/mocks/docker", "exit 1");
        write_program(
            "/var/lib/mocks/podman",
            &format!(
                "case \"$(id -u) $(id -G) $HOME $*\" in\n'{USER} {USER} 4322 /var/lib/jane image inspect '*' app:latest') echo 1234 ;;\n\
                 '{USER} '*' save app:latest') cat /var/lib/mocks/app.tar ;;\n*) exit 1 ;;\nesac"
            ),
        );
        // The machine has no package lists, and the packages have links to the tests' programs.
        write_program(
            "/var/lib/mocks/apt-get",
            &format!(
                "case \"$*\" in\n*Dir::State::Lists={ROOT}/*' update') touch /run/updated ;;\n\
                 *Dir::State::Lists={ROOT}/*' download containerd runc') test -e /run/updated && cp /var/lib/mocks/all.deb . ;;\n\
                 *) echo 'E: Unable to locate package containerd' >&2; exit 100 ;;\nesac"
            ),
        );
        sh(&format!(
            "cd /var/lib/mocks; mkdir -p -m 755 deb/DEBIAN deb/usr/bin deb/usr/sbin; \
             printf 'Package: all\\nVersion: 1\\nArchitecture: all\\nMaintainer: none\\nDescription: none\\n' >deb/DEBIAN/control; \
             for name in bin/containerd bin/containerd-shim-runc-v2 bin/ctr sbin/runc; do \
             printf '#!/bin/bash\\nexec -a \"$0\" {tools}/%s \"$@\"\\n' ${{name#*/}} >deb/usr/$name; chmod +x deb/usr/$name; done; \
             dpkg-deb --build deb all.deb; for name in cat cp dpkg-deb id tar touch; do ln -s $(command -v $name) .; done"
        ));
        let up = |flags: &[&str]| {
            let mut command = keelson();
            command.args(["up", "--election-timeout=10000"]).args(flags).current_dir("/var/lib/jane");
            command.env("PATH", "/var/lib/mocks").env_remove("SUDO_HOME");
            let mut up = Process::start(
                command.envs([("SUDO_UID", USER), ("SUDO_GID", USER)]),
                "/var/lib/up.log".as_ref(),
            );
            up.await_line("ready to serve client requests");
            up
        };
        let kubectl = |arguments: &str| {
            let mut command = Command::new(keelson_tests::peers::Program::Kubectl.require());
            output(command.arg("--kubeconfig=/var/lib/jane/.kube/config").args(arguments.split(' ')))
        };
        let shows = |arguments: &str, expected: &str| {
            until(arguments, || {
                kubectl(arguments).and_then(|said| if said == expected { Ok(()) } else { Err(said) })
            });
        };

        let mut simulated = up(&["--nodes=1", "--data-dir=/var/lib/simulated", "--no-kubeconfig"]);
        assert_eq!(user_of(simulated.pid()), "0");
        assert!(!Path::new(ROOT).exists(), "--nodes asks for simulated nodes");
        simulated.signal_and_wait(libc::SIGTERM);

        let mut server = up(&[]);
        server.await_line("node agent started");
        assert_eq!(user_of(server.pid()), USER);
        assert_eq!(user_of(sh(&format!("cat {ROOT}/agent.lock"))), "0");
        assert_eq!(
            sh(&format!("find /var/lib/jane ! -uid {USER}; find {ROOT} /run/keelson-agent -uid {USER}")),
            ""
        );
        assert_eq!(
            sh(&format!("ls {ROOT}/bin | grep -v keelson")),
            "containerd\ncontainerd-shim-runc-v2\nctr\nrunc"
        );

        // Its policy is Always, and no registry can be reached.
        until("a pod", || kubectl("run app --image=app -- idle"));
        shows("exec app -- cat /built", "locally");
        shows("exec app -- nc -w 5 kubernetes.default.svc.cluster.local 443 -e true", "");
        shows("get nodes -o jsonpath={..addresses[*].address}", &format!("{ADDRESS} {NODE}"));
        let may =
            |what: &str| kubectl(&format!("--kubeconfig={ROOT}/pki/kubeconfig auth can-i -A {what}")).is_ok();
        assert!(may("list endpointslices") && !may("list secrets") && !may("create endpointslices"));
        server.signal_and_wait(libc::SIGINT);
    });
}

/// An image's archive as `docker save` wrote it before version 25.
fn docker_archive(folder: &Path, name: &str) -> String {
    let folder = folder.display();
    sh(&format!(
        "mkdir {folder}/docker; cd {folder}/docker; tar -xf ../oci.tar; \
         blob() {{ grep -o 'sha256:[0-9a-f]*' \"$1\" | sed 's|sha256:|blobs/sha256/|'; }}; manifest=$(blob index.json); \
         printf '[{{\"Config\":\"%s\",\"RepoTags\":[\"{name}\"],\"Layers\":[\"%s\",\"%s\"]}}]' $(blob $manifest) >manifest.json; \
         tar -cf ../docker.tar manifest.json blobs"
    ));
    format!("{folder}/docker.tar")
}

#[test]
fn a_loaded_image_runs_without_a_registry() {
    let namespace = harness::shared().namespace();
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str| folder.path().join(name).display().to_string();
    let load = |arguments: &[&str]| output(keelson().args(["image", "load"]).args(arguments));
    let image = Image::busybox().file("/loaded", 0o644, "from a file");
    fs::write(file("oci.tar"), image.archive("example.test/loaded:oci")).unwrap();
    assert_eq!(load(&[&file("oci.tar")]).unwrap(), "loaded example.test/loaded:oci");

    let docker = docker_archive(folder.path(), "loaded:docker");
    let program = Path::new(keelson().get_program()).display().to_string();
    assert_eq!(
        sh(&format!("gzip -1 <{docker} | {program} image load -")),
        "loaded docker.io/library/loaded:docker"
    );

    fs::write(file("nameless.tar"), image.archive("")).unwrap();
    assert!(
        load(&[&file("nameless.tar")]).unwrap_err().contains("its image has no name: give one with --name")
    );
    assert_eq!(
        load(&[&file("nameless.tar"), "--name=loaded:named"]).unwrap(),
        "loaded docker.io/library/loaded:named"
    );

    let mut loaded = pod("loaded", "exec idle");
    let container = |(name, image)| json!({"name": name, "image": image, "command": ["idle"], "imagePullPolicy": "Never"});
    let images = [("oci", "example.test/loaded:oci"), ("docker", "loaded:docker"), ("named", "loaded:named")];
    loaded["spec"]["containers"] = images.map(container).into_iter().collect();
    namespace.run(&loaded);
    assert_eq!(namespace.exec("loaded -c docker", "cat /loaded"), "from a file");

    sh(&format!(
        "cd {}; : >empty; seq 1000 >text; gzip -1 <oci.tar | head -c 9000 >cut.gz",
        folder.path().display()
    ));
    for (name, expected) in [
        ("empty", "it is empty"),
        ("text", "invalid tar header"),
        ("cut.gz", "cut.gz: "),
        ("none", "No such file"),
    ] {
        let said = load(&[&file(name)]).unwrap_err();
        assert!(said.starts_with("error: cannot ") && said.contains(expected), "{said}");
    }
}

#[test]
fn trap_21_an_agent_with_an_expired_certificate_says_so() {
    let folder = tempfile::tempdir().unwrap();
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let mut params = rcgen::CertificateParams::default();
    params.not_after = rcgen::date_time_ymd(2020, 2, 3);
    fs::write(folder.path().join("node.pem"), params.self_signed(&key).unwrap().pem() + &key.serialize_pem())
        .unwrap();
    let file = folder.path().join("node.pem");
    let access = keelson_tests::control_plane::Access {
        server: "https://127.0.0.1:1".to_owned(),
        authority: file.clone(),
        certificate: file.clone(),
        key: file,
    };
    fs::write(folder.path().join("kubeconfig"), access.kubeconfig("default")).unwrap();
    let said = refusal(keelson().args(["agent", "--kubeconfig=kubeconfig"]).current_dir(&folder));
    assert!(
        said.contains("expired at 2020-02-03T00:00:00Z") && said.contains("help: replace the certificate"),
        "{said}"
    );
}
