//! Unsynced files after a power cut, and containers after the restart of a service.
//!
//! A world has no page cache of its own, so the files are cut short here. The stage `guest` cuts the power.

use std::fs;

use serde_json::{Value, json};

use crate::harness::{Cluster, Image, Part, items, keelson, output, own_world, pod, sh, shared, until};

#[test]
fn a_pod_runs_again_although_its_unsynced_files_and_its_image_are_cut_short() {
    own_world(|| {
        let cluster = Cluster::apart(&[]);
        let namespace = cluster.namespace();
        namespace.create(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}, "data": {"key": "value"}}));
        let mut app = pod("app", "exec idle");
        app["spec"]["volumes"] = json!([{"name": "c", "configMap": {"name": "c"}}]);
        app["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "c", "mountPath": "/c"}]);
        namespace.run(&app);
        assert_eq!(sh("ls /var/lib/keelson-agent/containerd/root/keelson-unsynced"), "");

        cluster.kill(Part::Agent);
        cluster.kill(Part::Containerd);
        sh(
            "processes() { find /sys/fs/cgroup -path '*/keelson*' -name cgroup.procs -exec cat {} + | sort -u; }; \
            while [ -n \"$(processes)\" ]; do kill -9 $(processes) || true; done; \
            cut -d ' ' -f 5 /proc/self/mountinfo | grep -E '^/run/keelson-agent/|/pods/' | sort -ru | xargs -n 1 umount -l; \
            rm -r /run/keelson-agent /run/containerd; cd /var/lib/keelson-agent; \
            find /var/lib/cni cni network pods logs containerd/root/*.cri containerd/root/*.overlayfs/snapshots -type f -exec truncate -s '<3' {} +; \
            touch containerd/root/keelson-unsynced/earlier_0_0 /var/lib/cni/results/foreign",
        );
        cluster.start(Part::Agent);
        namespace.exec_until("app", "cat /c/key; grep -c app /etc/hosts", "value1");
        assert_eq!(
            sh(
                "ls /var/lib/keelson-agent/containerd/root/keelson-unsynced; cat /var/lib/cni/results/foreign"
            ),
            ""
        );
    });
}

#[test]
fn containers_outlive_the_cgroup_of_the_agent_and_containerd_gets_a_new_proxy() {
    own_world(|| {
        let cluster = Cluster::apart(&[]);
        let namespace = cluster.namespace();
        let before = namespace.run(&pod("app", "exec idle"));
        let cgroups = format!(
            "cat /proc/{}/cgroup /proc/$(pidof containerd-shim-runc-v2)/cgroup",
            cluster.pid(Part::Containerd)
        );
        assert!(
            sh(&format!("{cgroups} | grep -E '^0:|name=systemd|memory'"))
                .lines()
                .all(|line| line.ends_with(":/keelson-runtime"))
        );

        cluster.terminate(Part::Agent);
        let mut agent = cluster.agent();
        let mut agent = crate::harness::Process::start(
            agent.env("HTTPS_PROXY", "http://127.0.0.1:9"),
            "/var/log/agent".as_ref(),
        );
        agent.await_line("node agent started");
        let environment =
            fs::read_to_string(format!("/proc/{}/environ", cluster.pid(Part::Containerd))).unwrap();
        assert!(environment.contains("HTTPS_PROXY=http://127.0.0.1:9"), "{environment}");
        namespace.exec_until("app", "echo here", "here");
        assert_eq!(namespace.get("pods/app"), before);
    });
}

#[test]
fn an_image_is_listed_and_removed_once_no_pod_uses_it() {
    const NAME: &str = "docker.io/library/removed:1";
    let namespace = shared().namespace();
    let image = |arguments: &str| output(keelson().arg("image").args(arguments.split(' ')));
    let listed = || {
        let all: Value = image("list -o json").unwrap().parse().unwrap();
        items(&all).iter().find(|one| items(&one["names"]).contains(&NAME.into())).cloned()
    };
    fs::write("/var/tmp/removed.tar", Image::busybox().file("/removed", 0o644, "").archive(NAME)).unwrap();
    image("load /var/tmp/removed.tar --name=removed:2").unwrap();
    let mut user = pod("user", "exec idle");
    user["spec"]["containers"][0]["image"] = NAME.into();
    namespace.run(&user);
    assert!(image("list").unwrap().lines().any(|line| line.starts_with(NAME) && line.ends_with(" MB  1")));

    assert_eq!(image("remove removed:2").unwrap(), "removed removed:2");
    until("one name", || listed().filter(|one| one["names"] == json!([NAME])).ok_or_else(String::new));
    assert!(image("remove removed:1").unwrap_err().contains(&format!("in use by {}/user", namespace.name)));
    namespace.delete("pods/user");
    until("the removal", || image("remove removed:1"));
    assert_eq!(listed(), None);
    assert!(image("remove removed:1").unwrap_err().contains("there is no image removed:1"));
}
