//! The commands of a real node, as far as they refuse before they touch the machine. `tests/tests/node` runs them.

use crate::program::Program;

#[test]
fn a_wrong_flag_of_the_agent_is_named_with_what_is_allowed() {
    let program = Program::new();
    for (flags, code, expected) in [
        ("--node-labels=node-role.kubernetes.io/worker=", 2, "kubectl label node"),
        ("--register-with-taints=a=b", 2, "NoSchedule, PreferNoSchedule or NoExecute"),
        ("--container-runtime-endpoint=tcp://localhost:1", 2, "expected a Unix socket"),
        ("--cgroup-driver=none", 2, "expected cgroupfs or systemd"),
        ("--container-log-max-size=10MB", 2, "such as 10Mi"),
        ("--node-ip=127.0.0.1", 2, "other than a loopback one"),
        ("--tls-cert-file=a", 2, "--tls-private-key-file"),
        ("--node-ip=203.0.113.9", 1, "no interface of this machine has the address 203.0.113.9"),
        (
            "--container-runtime-endpoint=/none --state-dir=/none",
            1,
            "--state-dir is for the agent's own containerd",
        ),
        ("--image-gc-high-threshold=50", 1, "--image-gc-low-threshold=80 is not below"),
    ] {
        let line = format!("agent --kubeconfig=none --hostname-override=n {flags}");
        let outcome = program.keelson(&line.split(' ').collect::<Vec<_>>());
        assert!(outcome.code == Some(code) && outcome.stderr.contains(expected), "{flags}: {outcome:?}");
    }
}

#[test]
fn a_folder_without_a_node_is_left_alone() {
    let program = Program::new();
    std::fs::create_dir(program.folder().join("pods")).unwrap();
    std::fs::write(program.folder().join("app.tar"), "archive").unwrap();
    let [down, load] =
        [&["down", "--purge", "--root-dir=."][..], &["image", "load", "app.tar", "--root-dir=."]]
            .map(|arguments| program.keelson(arguments));
    if rustix::process::geteuid().is_root() {
        assert!(down.code == Some(0) && down.stdout.starts_with("there is no node in /"), "{down:?}");
        assert!(
            load.code == Some(1) && load.stderr.contains("no containerd of Keelson is running"),
            "{load:?}"
        );
    } else {
        for outcome in [down, load] {
            assert!(outcome.code == Some(1) && outcome.stderr.contains("needs root"), "{outcome:?}");
        }
    }
    assert!(program.folder().join("pods").exists());
}

#[test]
fn up_checks_the_agents_flags_before_it_starts_anything() {
    let program = Program::new();
    let outcome =
        program.keelson(&["up", "--no-kubeconfig", "--runtime=containerd", "--agent-arg=max-pod=3"]);
    let expected = match rustix::process::geteuid().is_root() {
        true => "error: --agent-arg: unexpected argument '--max-pod'",
        false => "error: --runtime=containerd needs root",
    };
    assert!(outcome.code == Some(1) && outcome.stderr.starts_with(expected), "{outcome:?}");
    assert!(!program.folder().join("keelson.data").exists());
}
