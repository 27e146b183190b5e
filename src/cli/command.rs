//! The tree of commands, for parsing (all but the store's flags), help, completions and man pages.
//!
//! # Invariants
//! - The store's flags are those of the table, none is written here.

use clap::builder::PossibleValuesParser;
use clap::{Arg, ArgAction, Command, ValueHint};

use super::{ctl, shell};
use crate::config::setting::{Kind, Setting, Status};
use crate::config::table::{self, Table};

/// The whole tree.
pub(super) fn tree() -> Command {
    let [controllers, scheduler, simulated_nodes] = super::components::trees();
    let [agent, image, down] = super::agent::trees();
    Command::new("keelson")
        .about("A Kubernetes API on a strictly serializable store that speaks the etcd v3 API, in one program")
        .disable_version_flag(true)
        .subcommand_required(false)
        .arg(Arg::new("version").long("version").short('V').action(ArgAction::SetTrue).help("Print the version"))
        .subcommands([
            up(),
            down,
            image,
            server(),
            super::join::tree(),
            super::token::tree(),
            super::leave::tree(),
            agent,
            store(),
            Command::new("version").about("Print the version").arg(output(&["text", "json"])).after_help(
                "Example:\n  keelson version -o json",
            ),
            Command::new("config").about("Inspect the configuration").subcommand_required(true).subcommand(
                store_flags(Command::new("print"))
                    .about("Print the configuration that a command would start with")
                    .arg(started())
                    .arg(
                        Arg::new("effective")
                            .long("effective")
                            .action(ArgAction::SetTrue)
                            .help("Print defaults as well, not only what was given"),
                    )
                    .arg(output(&["yaml", "json"]))
                    .after_help(
                        "All flags of the command can be given. What is printed is a configuration file for it.\n\n\
                         Example:\n  keelson config print server --effective --name=m1 > keelson.yml\n  keelson server \
                         --config-file=keelson.yml",
                    ),
            ),
            super::snapshot::tree(),
            super::recover::tree(),
            super::member::tree(),
            upgrade(),
            secrets(),
            status(),
            doctor(),
            super::why::tree(),
            controllers,
            scheduler,
            simulated_nodes,
            Command::new("debug").about("Collect diagnostics").subcommand_required(true).subcommand(bundle()),
            Command::new("install").about("Install Keelson as a system service").subcommand_required(true).subcommand(service()),
            keelson_bench::cli::command(),
            ctl::tree(),
            Command::new("completion")
                .about("Print completions for a shell")
                .arg(
                    Arg::new("shell")
                        .required(true)
                        .value_parser(PossibleValuesParser::new(shell::SHELLS))
                        .help("The shell"),
                )
                .after_help("Example:\n  keelson completion bash > /etc/bash_completion.d/keelson"),
            Command::new("man")
                .about("Print the manual page, or write all pages")
                .arg(
                    Arg::new("dir")
                        .long("dir")
                        .value_hint(ValueHint::DirPath)
                        .help("Write all pages into this folder instead"),
                )
                .after_help("Example:\n  keelson man | man -l -"),
        ])
        .after_help(
            "Example:\n  keelson up\n  keelson store\n  keelson ctl put greeting hello\n\nStarted through a link named etcd the \
             program takes etcd's flags; through one named etcdctl it is the client.",
        )
}

/// The help of one command, shown with the short list of its own options.
pub(super) fn help(path: &[&str]) -> String {
    let mut command = tree();
    command.build();
    let mut current = &mut command;
    for name in path {
        current = current.find_subcommand_mut(name).expect("the path is written in this crate");
    }
    current
        .clone()
        .mut_args(|arg| if table::UP.find(arg.get_id().as_str()).is_some() { arg.hide(true) } else { arg })
        .render_help()
        .to_string()
}

fn up() -> Command {
    flags(Command::new("up"), table::UP)
        .about("Start a Kubernetes API on this machine, data in this folder, and configure kubectl")
        .arg(config_file())
        .after_help("With sudo its pods are real containers; without, they are simulated.\n\nExample:\n  keelson up\n  kubectl get namespaces")
}

fn server() -> Command {
    flags(Command::new("server"), table::SERVER)
        .about("Run a server of a Kubernetes cluster: a member of its store, and the API on top")
        .arg(config_file())
        .after_help("Example:\n  keelson server --data-dir=/var/lib/keelson --advertise-address=10.0.0.1")
}

fn config_file() -> Arg {
    Arg::new("config-file")
        .long("config-file")
        .value_hint(ValueHint::FilePath)
        .help("Read the configuration from this YAML file instead of flags and environment")
}

fn store() -> Command {
    store_flags(Command::new("store"))
        .about("Run a store: one member, with etcd's flags")
        .arg(config_file())
        .after_help("Example:\n  keelson store --data-dir=/var/lib/keelson --name=m1")
}

/// The command whose start is looked at.
fn started() -> Arg {
    Arg::new("command")
        .value_parser(PossibleValuesParser::new(["store", "server", "up"]))
        .help("Command to inspect (default: store); its flags can be given")
}

/// Flags of a client that looks at the store.
fn client_flags(command: Command) -> Command {
    command.next_help_heading("Connection to the store").args([
        Arg::new("endpoints").long("endpoints").help("Endpoints of the store, if not the configured ones"),
        Arg::new("cacert")
            .long("cacert")
            .value_hint(ValueHint::FilePath)
            .help("CA bundle that verifies the store's certificate"),
        Arg::new("cert").long("cert").value_hint(ValueHint::FilePath).help("Client certificate"),
        Arg::new("key").long("key").value_hint(ValueHint::FilePath).help("Key of that certificate"),
        Arg::new("user").long("user").help("User, as name:password"),
    ])
}

fn doctor() -> Command {
    client_flags(store_flags(Command::new("doctor")))
        .about("Check disk, limits, ports, certificates, clocks and quota")
        .arg(started())
        .arg(Arg::new("json").long("json").action(ArgAction::SetTrue).help("Print JSON"))
        .after_help(
            "All flags of the command can be given: what it would start with is checked. Exit code 1 if something fails.\n\n\
             Example:\n  keelson doctor up\n  keelson doctor --config-file=/etc/keelson/keelson.yml",
        )
}

fn status() -> Command {
    client_flags(flags(Command::new("status"), table::SERVER).next_help_heading(None).arg(output(&["text", "json"])))
        .about("Show the servers of the cluster, and how many of them may fail")
        .after_help(
            "To be run on a server, with the --data-dir or --config-file that it was started with. It answers without a quorum \
             too, and then exits with 1.\n\nExample:\n  keelson status --data-dir=/var/lib/keelson",
        )
}

fn upgrade() -> Command {
    let step = |name| client_flags(store_flags(Command::new(name))).arg(started());
    let check = step("check").about("Show the format level of each member, and what stands in the way of raising the cluster's").after_help(
        "Changes nothing. Exits with 1 if something stands in the way.\n\nExample:\n  keelson upgrade check \
         --endpoints=http://10.0.0.1:2379\n  keelson upgrade check server --data-dir=/var/lib/keelson",
    );
    let finish = step("finish").about("Raise the cluster's format level, once every member runs the new release").after_help(
        "Until then any member can be restarted with the previous release. Afterwards the only way back is to restore a \
         snapshot.\n\nExample:\n  keelson upgrade finish --endpoints=http://10.0.0.1:2379",
    );
    Command::new("upgrade")
        .about("Check and finish a rolling upgrade")
        .subcommand_required(true)
        .subcommands([check, finish])
}

fn secrets() -> Command {
    let rotate = client_flags(flags(Command::new("rotate"), table::UP))
        .about("Generate a new key and re-encrypt all Secrets with it, without downtime")
        .arg(Arg::new("command").value_parser(PossibleValuesParser::new(["server", "up"])).help(
            "Command that started the cluster (default: up); its flags can be given",
        ))
        .after_help(
            "To be run on a server of the cluster, which has the keys in --cert-dir; the other servers follow by themselves. \
             If it is interrupted, run it again to resume. With --encryption-provider-config no key is made: \
             everything is re-encrypted as that file says.\n\nExample:\n  keelson secrets rotate server \
             --data-dir=/var/lib/keelson",
        );
    Command::new("secrets")
        .about("Manage the keys that encrypt Secrets at rest")
        .subcommand_required(true)
        .subcommand(rotate)
}

fn bundle() -> Command {
    client_flags(store_flags(Command::new("bundle")))
        .about("Write one archive with configuration, checks, metrics and logs, without secrets")
        .arg(started())
        .args([
            Arg::new("output").long("output").short('o').value_hint(ValueHint::FilePath).help("The archive (default keelson-debug.tar)"),
            Arg::new("log").long("log").value_hint(ValueHint::FilePath).action(ArgAction::Append).help("Log file to include; may be repeated"),
        ])
        .after_help(
            "All flags of the command can be given. Keys and values of the store are never in it.\n\n\
             Example:\n  keelson debug bundle --config-file=/etc/keelson/keelson.yml --log=/var/log/keelson.log -o bundle.tar",
        )
}

fn service() -> Command {
    let path = |name: &'static str, default: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_hint(ValueHint::AnyPath).default_value(default).help(help)
    };
    Command::new("service")
        .about("Run a server or a joined machine under systemd; without a command, show or write the unit of a store")
        .subcommands(super::install::cluster::trees())
        .args_conflicts_with_subcommands(true)
        .args([
            Arg::new("write")
                .long("write")
                .action(ArgAction::SetTrue)
                .help("Write it, instead of showing it"),
            Arg::new("dry-run")
                .long("dry-run")
                .action(ArgAction::SetTrue)
                .help("Show it (as without --write)"),
            Arg::new("user").long("user").default_value("keelson").help("User that the service runs as"),
            path("config", "/etc/keelson/keelson.yml", "The configuration"),
            path("data-dir", "/var/lib/keelson", "Data folder, as in the configuration"),
            path("root", "/", "Write below this folder"),
            Arg::new("program")
                .long("program")
                .value_hint(ValueHint::FilePath)
                .help("The program (default: this one)"),
        ])
        .after_help("Example:\n  sudo keelson install service server\n  keelson install service --write --user=keelson")
}

fn store_flags(command: Command) -> Command {
    flags(command, table::STORE)
}

fn flags(command: Command, table: Table) -> Command {
    table.groups().fold(command, |command, group| {
        command.next_help_heading(group.title).args(group.settings.iter().map(flag))
    })
}

/// A setting of the store as a flag.
pub(super) fn flag(setting: &'static Setting) -> Arg {
    let note = match setting.status {
        Status::Honoured => String::new(),
        Status::Inert(why) => format!(" No effect here: {why}."),
        Status::Refused(remedy) => format!(" Not supported: {remedy}."),
    };
    let arg = Arg::new(setting.name).long(setting.name).help(format!("{}{note}", setting.help));
    let arg = match setting.kind {
        Kind::Switch => arg.num_args(0..=1).require_equals(true).value_parser(["true", "false"]),
        Kind::Choice(words) => {
            arg.value_parser(PossibleValuesParser::new(words.iter().copied().filter(|word| !word.is_empty())))
        }
        Kind::Path => arg.value_hint(ValueHint::AnyPath),
        _ => arg,
    };
    if setting.default.is_empty() { arg } else { arg.default_value(setting.default) }
}

pub(super) fn output(forms: &[&'static str]) -> Arg {
    Arg::new("output")
        .long("output")
        .short('o')
        .value_parser(PossibleValuesParser::new(forms.iter().copied()))
        .help("Output format")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tree_is_sound() {
        tree().debug_assert();
    }

    #[test]
    fn help_of_a_command_is_short() {
        for (path, own) in [(["config", "print"], "--effective"), (["secrets", "rotate"], "--endpoints")] {
            let text = help(&path);
            assert!(text.contains(own), "{text}");
            for flag in ["--listen-peer-urls", "--secure-port", "--authorization-mode"] {
                assert!(!text.contains(flag), "{text}");
            }
        }
    }
}
