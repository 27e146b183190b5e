//! Questions to the machine's systemd, through `systemctl`. Without systemd each answer is no.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use rustix::process::Pid;
use tokio::process::Command;

/// A unit's main process is the agent, the server above its supervisor, or a script above either.
const GENERATIONS: usize = 3;

/// Whether the machine is shutting down or rebooting.
pub(crate) async fn is_stopping() -> bool {
    ask(&["is-system-running"]).await.trim() == "stopping"
}

/// The service that would start a process again after its end. A unit that runs this command itself does not count.
pub(crate) async fn restarting_unit(pid: Pid) -> Option<String> {
    let unit = unit_of(&pid.to_string()).filter(|unit| Some(unit) != unit_of("self").as_ref())?;
    let shown = ask(&["show", "--property=MainPID,Restart", "--", &unit]).await;
    let property = |name| shown.lines().find_map(|line| line.strip_prefix(name));
    let main = property("MainPID=")?;
    let is_its_job = std::iter::successors(Some(pid.to_string()), |pid| parent(pid))
        .take(GENERATIONS)
        .any(|pid| pid == main);
    // An end by SIGTERM is a success.
    (is_its_job && matches!(property("Restart=")?, "always" | "on-success")).then_some(unit)
}

fn unit_of(process: &str) -> Option<String> {
    let cgroups = fs::read_to_string(format!("/proc/{process}/cgroup")).ok()?;
    cgroups.split(['/', '\n']).find(|level| level.ends_with(".service")).map(str::to_owned)
}

fn parent(process: &str) -> Option<String> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    Some(status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().to_owned())
}

async fn ask(arguments: &[&str]) -> String {
    if !Path::new("/run/systemd/system").is_dir() {
        return String::new();
    }
    // Twice: systemd's SIGTERM to all processes of a unit may hit the first.
    for _ in 0..2 {
        let output = Command::new("systemctl")
            .args(arguments)
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::null())
            .output()
            .await;
        if let Some(output) = output.ok().filter(|output| output.status.code().is_some()) {
            return String::from_utf8_lossy(&output.stdout).into_owned();
        }
    }
    String::new()
}
