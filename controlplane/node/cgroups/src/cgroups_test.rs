//! The levels on a recorded tree of cgroup v2, with a scripted systemd, and in this machine's kernel.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::hierarchies::Hierarchies;
use crate::systemd::Systemd;
use crate::{Cgroups, DeviceIo, Driver, Limits, Options, Qos, Usage, Version};

/// The output of `recorded/v2.sh`, as plain files. Unlike the kernel, they add no files to a new directory.
fn recorded_tree() -> TempDir {
    let tree = tempfile::tempdir().unwrap();
    for entry in include_str!("../recorded/v2.txt").split("==> ").skip(1) {
        let (path, text) = entry.split_once(" <==\n").unwrap();
        let path = tree.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text.strip_suffix('\n').unwrap_or(text)).unwrap();
    }
    tree
}

fn options(mount: &Path, root: &str, driver: Driver) -> Options {
    Options { mount: mount.to_owned(), root: root.to_owned(), driver }
}

fn limits(cpu_shares: u64, cpu_quota: Option<i64>, memory: Option<i64>) -> Limits {
    Limits { cpu_shares: Some(cpu_shares), cpu_quota, memory, ..Limits::default() }
}

#[test]
fn v2_counters_are_read_from_a_recorded_tree() {
    let tree = recorded_tree();
    let cgroups = Cgroups::new(options(tree.path(), "/", Driver::Cgroupfs)).unwrap();
    assert_eq!(
        (cgroups.version(), cgroups.pods().unwrap()),
        (Version::V2, vec![("1-2".to_owned(), Qos::Burstable)])
    );
    let expected = Usage {
        cpu_nanoseconds: 280_000_000,
        cpu_user_nanoseconds: 250_000_000,
        cpu_system_nanoseconds: 30_000_000,
        periods: 17,
        throttled_periods: 14,
        throttled_nanoseconds: 1_030_000_000,
        memory_bytes: 4_722_688,
        working_set_bytes: 4_722_688 - 4_485_120,
        rss_bytes: 94_208,
        cache_bytes: 4_485_120,
        swap_bytes: 0,
        page_faults: 649,
        major_page_faults: 4,
        tasks: 1,
        io: vec![DeviceIo {
            major: 98,
            minor: 0,
            read_bytes: 4_440_064,
            written_bytes: 0,
            reads: 69,
            writes: 0,
        }],
        limits: limits(999, Some(20_000), Some(64 << 20)),
        cpu_period: 100_000,
    };
    assert_eq!(cgroups.pod_usage("1-2").unwrap(), expected);
    assert_eq!(cgroups.node_usage().unwrap().working_set_bytes, 520_192 + 6_680_576 - 4_857_856);
    assert_eq!(cgroups.container_cgroup("1-2", "abc").unwrap(), "/kubepods/burstable/pod1-2/abc");
    assert_eq!(cgroups.pod_usage("other").unwrap_err().kind(), ErrorKind::NotFound);
}

#[test]
fn v2_limits_are_written_and_controllers_passed_down() {
    let tree = recorded_tree();
    let read = |path: &str| fs::read_to_string(tree.path().join(path)).unwrap();
    let cgroups = Cgroups::new(options(tree.path(), "/", Driver::Cgroupfs)).unwrap();
    cgroups.start(&Limits { pids: Some(500), ..limits(2048, None, Some(1 << 30)) }).unwrap();
    assert_eq!(
        ["cpu.weight", "cpu.max", "memory.max", "pids.max", "besteffort/cpu.weight"]
            .map(|file| read(&format!("kubepods/{file}"))),
        ["79", "max 100000", "1073741824", "500", "1"]
    );
    // The pod of an earlier process counts with the shares of its weight.
    cgroups.ensure_pod("3", Qos::Burstable, &limits(1024, Some(50_000), None)).unwrap();
    assert_eq!(
        ["pod3/cpu.weight", "pod3/cpu.max", "pod3/memory.max", "cpu.weight"]
            .map(|file| read(&format!("kubepods/burstable/{file}"))),
        ["39", "50000 100000", "max", "78"]
    );

    let tree = recorded_tree();
    fs::write(tree.path().join("cgroup.subtree_control"), "memory\n").unwrap();
    Hierarchies::at(tree.path().to_owned()).unwrap().create("/a/b").unwrap();
    let enabled = ["", "a"]
        .map(|path| fs::read_to_string(tree.path().join(path).join("cgroup.subtree_control")).unwrap());
    assert_eq!(enabled, ["+cpu +io +pids", "+cpu +io +memory +pids"]);
}

#[test]
fn huge_pages_are_denied_unless_requested() {
    let tree = recorded_tree();
    let pod = tree.path().join("kubepods/burstable/pod1-2");
    let requested = Limits { huge_pages: vec![(2 << 20, 4 << 20)], ..Limits::default() };
    let ensure = || {
        Cgroups::new(options(tree.path(), "/", Driver::Cgroupfs))?.ensure_pod(
            "1-2",
            Qos::Burstable,
            &requested,
        )
    };
    assert!(ensure().unwrap_err().to_string().contains("controller \"hugetlb\" is not available"));
    // The recorded kernel has no huge pages; these names are from the kernel's documentation.
    fs::write(tree.path().join("cgroup.controllers"), "cpu memory hugetlb\n").unwrap();
    let files = ["hugetlb.2MB.max", "hugetlb.1GB.max", "hugetlb.1GB.rsvd.max"].map(|file| pod.join(file));
    files.iter().for_each(|file| fs::write(file, "max").unwrap());
    ensure().unwrap();
    assert_eq!(files.map(|file| fs::read_to_string(file).unwrap()), ["4194304", "0", "max"]);
}

#[test]
fn a_machine_without_cgroups_or_a_controller_is_refused() {
    let tree = tempfile::tempdir().unwrap();
    let start = || Cgroups::new(options(tree.path(), "/", Driver::Cgroupfs))?.start(&Limits::default());
    assert!(start().unwrap_err().to_string().starts_with("no cgroup file system is mounted at"));
    fs::write(tree.path().join("cgroup.controllers"), "cpu pids\n").unwrap();
    assert!(
        start().unwrap_err().to_string().starts_with("the cgroup controller \"memory\" is not available")
    );
}

#[test]
fn systemd_is_told_each_change_of_a_slice_once() {
    let tree = recorded_tree();
    let busctl = tree.path().join("busctl");
    let script = "#!/bin/sh\nshift 4\necho \"$*\" >>\"$0.calls\"\n[ \"$1\" != StartTransientUnit ] || mkdir \"$0.$3\"\n";
    // By a child: a thread that forks while this one writes would make the file busy.
    Command::new("sh").args(["-c", "printf %s \"$1\" >\"$0\""]).arg(&busctl).arg(script).status().unwrap();
    fs::set_permissions(&busctl, fs::Permissions::from_mode(0o755)).unwrap();
    let cgroups =
        Cgroups::with(options(tree.path(), "/", Driver::Systemd), Some(Systemd { busctl })).unwrap();
    for memory in [4096, 4096, 8192] {
        cgroups.ensure_pod("1-2", Qos::Guaranteed, &limits(1024, Some(1500), Some(memory))).unwrap();
    }
    let resources = |memory: u32| {
        format!("CPUQuotaPerSecUSec t 20000 MemoryMax t {memory} TasksMax t {} CPUWeight t 39", u64::MAX)
    };
    let start = "StartTransientUnit ssa(sv)a(sa(sv)) kubepods-pod1_2.slice replace 6 DefaultDependencies b false MemoryAccounting b true";
    assert_eq!(
        fs::read_to_string(tree.path().join("busctl.calls")).unwrap().lines().collect::<Vec<_>>(),
        [
            format!("{start} {} 0", resources(4096)),
            format!("{start} {} 0", resources(8192)),
            format!("SetUnitProperties sba(sv) kubepods-pod1_2.slice true 4 {}", resources(8192)),
        ]
    );
    assert_eq!(cgroups.pods().unwrap(), [("1-2".to_owned(), Qos::Guaranteed)]);
}

/// Runs the calling test again in a world, whose cgroups are its own. There it returns the driver; in the outer run, `None`.
///
/// On a throwaway machine with systemd, `KEELSON_TEST_CGROUP_DRIVER=systemd` runs it directly with that driver.
fn in_world() -> Option<Driver> {
    const VARIABLE: &str = "KEELSON_TEST_CGROUP_DRIVER";
    if let Ok(driver) = std::env::var(VARIABLE) {
        return Some(driver.parse().unwrap());
    }
    let world = || Command::new(std::path::absolute("../../../tests/node/world").unwrap());
    match keelson_testkit::rerun::is_possible(&mut world()) {
        true => keelson_testkit::rerun::through(world().env(VARIABLE, "cgroupfs")),
        false => keelson_testkit::skip("root"),
    }
    None
}

/// A frozen cgroup, by its file and the value that thaws it. A world cannot end while it has one, so a failed test must thaw it.
struct Frozen(PathBuf, &'static str);

impl Frozen {
    fn new(hierarchies: &Hierarchies, cgroup: &str) -> Frozen {
        let (file, frozen, thawed) = match hierarchies.version {
            Version::V1 => ("freezer.state", "FROZEN", "THAWED"),
            Version::V2 => ("cgroup.freeze", "1", "0"),
        };
        let file = hierarchies.directory("freezer", cgroup).join(file);
        fs::write(&file, frozen).unwrap();
        Frozen(file, thawed)
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        fs::write(&self.0, self.1).ok();
    }
}

#[test]
#[ignore = "stage unit"]
fn the_kernel_takes_the_limits_and_removal_kills_what_is_left() {
    let Some(driver) = in_world() else { return };
    let mount = Path::new("/sys/fs/cgroup");
    let (cgroups, hierarchies) =
        (Cgroups::new(options(mount, "/a/b", driver)).unwrap(), Hierarchies::at(mount.into()).unwrap());
    let read = |cgroup: &str| cgroups.usage(cgroup).unwrap().limits;
    let parent = |cgroup: &str| cgroup.rsplit_once('/').unwrap().0.to_owned();
    // Both versions can hold these shares exactly.
    let (one, two) = (limits(999, Some(50_000), Some(64 << 20)), limits(1995, None, None));
    cgroups.start(&limits(1995, None, Some(128 << 20))).unwrap();
    assert_eq!(cgroups.pods_usage().unwrap().limits.memory, Some(128 << 20));
    let pod = cgroups.parent("1-2", Qos::Burstable);
    for wanted in [&one, &two, &Limits { pids: Some(100), ..one.clone() }] {
        cgroups.ensure_pod("1-2", Qos::Burstable, wanted).unwrap();
        assert_eq!((&read(&pod), read(&parent(&pod)).cpu_shares), (wanted, wanted.cpu_shares));
    }
    cgroups.ensure_pod("3", Qos::Guaranteed, &one).unwrap();
    assert_eq!(
        cgroups.pods().unwrap(),
        [("3".to_owned(), Qos::Guaranteed), ("1-2".to_owned(), Qos::Burstable)]
    );

    // A frozen process in a cgroup below a pod's, as a runtime can leave it.
    let leave_process = |pod: &str| {
        let (container, child) = (format!("{pod}/abc"), Command::new("sleep").arg("1000").spawn().unwrap());
        hierarchies.create(&container).unwrap();
        for controller in ["cpuacct", "cpuset", "memory", "freezer"] {
            fs::write(
                hierarchies.directory(controller, &container).join("cgroup.procs"),
                child.id().to_string(),
            )
            .unwrap();
        }
        let frozen = Frozen::new(&hierarchies, &container);
        assert_eq!(cgroups.processes(pod).unwrap(), [child.id()]);
        (child, frozen)
    };
    let ((mut first, _frozen), (mut second, _also_frozen)) =
        (leave_process(&pod), leave_process(&cgroups.parent("3", Qos::Guaranteed)));
    let node = cgroups.node_usage().unwrap();
    assert!(node.cpu_nanoseconds > 0 && node.working_set_bytes > 0, "{node:?}");

    // A busy machine may take longer to end a process than one call waits.
    let retried = |remove: &dyn Fn() -> std::io::Result<()>| {
        (0..30).find_map(|_| remove().ok()).unwrap_or_else(|| remove().unwrap())
    };
    retried(&|| cgroups.remove_pod("1-2"));
    assert_eq!((first.wait().unwrap().signal(), second.try_wait().unwrap()), (Some(9), None));
    assert_eq!((hierarchies.exists(&pod), read(&parent(&pod)).cpu_shares), (false, Some(2)));
    cgroups.remove_pod("1-2").unwrap();
    assert!(cgroups.remove_pod("3/..").is_err());
    retried(&|| cgroups.remove_all());
    assert_eq!(second.wait().unwrap().signal(), Some(9));
    assert!(!hierarchies.exists(&parent(&parent(&pod))) && !hierarchies.exists("/a"));
}
