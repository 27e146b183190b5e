//! The help text of the store: every flag on a line of its own, by groups.
//!
//! Source of the form: etcd's help; envtest greps it for `--unsafe-no-fsync`.
//!
//! # Invariants
//! - A flag's line starts with two blanks and `--name`: test tools look for that form before they use a flag.

use std::fmt::Write;

use super::Flavor;
use super::setting::{Setting, Status};

const WIDTH: usize = 100;

/// The whole help text; for `keelson up`, whose readers look for few things, that of its own settings.
pub fn text(flavor: Flavor) -> String {
    let mut out = introduction(flavor).to_owned();
    write!(
        out,
        "\n\nGeneral:\n  --config-file ''\n{}  --version\n{}  --help\n{}",
        wrapped("Read the configuration from this YAML file instead of flags and environment."),
        wrapped("Print the version and exit."),
        wrapped("Print this text and exit."),
    )
    .expect("writing to a text never fails");
    let groups: Vec<_> = match flavor {
        Flavor::Up { .. } => flavor.table().groups().take(2).collect(),
        _ => flavor.table().groups().collect(),
    };
    for group in groups {
        write!(out, "\n{}:\n", group.title).expect("writing to a text never fails");
        for setting in flavor.table().settings_of(group) {
            out.push_str(&entry(setting));
        }
    }
    out
}

fn introduction(flavor: Flavor) -> &'static str {
    match flavor {
        Flavor::Etcd => STORE_AS_ETCD,
        Flavor::Keelson { .. } => STORE,
        Flavor::KubeApiserver => KUBE_APISERVER,
        Flavor::Server { .. } => SERVER,
        Flavor::Up { .. } => UP,
    }
}

/// The store under the name of a program.
macro_rules! store {
    ($program:literal) => {
        concat!(
            "Starts a Keelson store: an etcd v3 compatible, strictly serializable key-value store.\n\nUsage: ",
            $program,
            " [--flag=value]...\n       ",
            $program,
            " --config-file=FILE   (a file replaces all flags and variables)\n\n\
             Each flag can also be given as a variable, --data-dir as ETCD_DATA_DIR, and as a key of the file.\n\n\
             Example:\n  ",
            $program,
            " --name=m1 --data-dir=/var/lib/keelson --listen-client-urls=http://0.0.0.0:2379 \\\n\
             \x20   --advertise-client-urls=http://10.0.0.1:2379"
        )
    };
}

const STORE_AS_ETCD: &str = store!("etcd");
const STORE: &str = store!("keelson store");
const SERVER: &str = "\
Starts a server of a Kubernetes cluster: a member of its store, and the API on top.

Usage: keelson server [--flag=value]...
       keelson server --config-file=FILE   (a file replaces all flags and variables)

The settings of the API server have kube-apiserver's names, those of the store etcd's. Each can also be given as a
variable, --secure-port as KEELSON_SECURE_PORT, --data-dir as ETCD_DATA_DIR, and as a key of the file.

The store holds every Secret of the cluster: without --listen-client-urls it answers on a socket in the data folder.

The first start prints the commands that add further servers and workers: see `keelson join` and `keelson token`.

Example:
  keelson server --name=m1 --data-dir=/var/lib/keelson --advertise-address=10.0.0.1
  keelson server --etcd-servers=http://10.0.0.9:2379 --cert-dir=/var/lib/keelson";
const KUBE_APISERVER: &str = "\
Starts a Kubernetes API on an external store, as kube-apiserver does.

Usage: kube-apiserver --etcd-servers=URL [--flag=value]...

It runs no controllers. Started as `keelson server` the program has them, and the store as well.

Example:
  kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=certificates";
const UP: &str = "\
Starts a Kubernetes API on this machine, in this folder, and adds it to the kubeconfig.

Usage: keelson up [--flag=value]...

Data and certificates are in keelson.data (--data-dir=FOLDER); the next start goes on with them. Every setting of
`keelson server` can be given. With sudo its pods are real containers, until `keelson down`; without, they are simulated.

Example:
  keelson up
  kubectl get namespaces";

fn entry(setting: &Setting) -> String {
    let note = match setting.status {
        Status::Honoured => String::new(),
        Status::Inert(why) => format!(" No effect here: {why}."),
        Status::Refused(remedy) => format!(" Not supported: {remedy}."),
    };
    format!("  --{} '{}'\n{}", setting.name, setting.default, wrapped(&format!("{}{note}", setting.help)))
}

/// The sentence under a flag, indented and broken into lines.
fn wrapped(text: &str) -> String {
    const INDENT: &str = "      ";
    let mut out = String::new();
    let mut line = String::new();
    for word in text.split_whitespace() {
        if !line.is_empty() && INDENT.len() + line.len() + 1 + word.len() > WIDTH {
            out.push_str(&format!("{INDENT}{line}\n"));
            line.clear();
        }
        if !line.is_empty() {
            line.push(' ');
        }
        line.push_str(word);
    }
    out.push_str(&format!("{INDENT}{line}\n"));
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::table;

    #[test]
    fn every_flag_stands_on_a_line_of_its_own() {
        let text = text(Flavor::Server { terminal: false });
        for setting in table::SERVER.all() {
            let start = format!("  --{} ", setting.name);
            assert_eq!(text.lines().filter(|line| line.starts_with(&start)).count(), 1, "--{}", setting.name);
        }
        assert!(text.lines().all(|line| line.len() <= 120 || line.contains("maxsize")));
    }
}
