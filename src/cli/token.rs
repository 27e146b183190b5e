//! `keelson token`: creating, listing and deleting the tokens of `keelson join`.
//!
//! # Invariants
//! - `create` prints the token and nothing else, and no other command prints a secret.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint, value_parser};
use keelson_join::tokens::{self, Listed};
use keelson_join::{Error, Role, check_address};

use super::{agent, report};
use crate::join::folder::{Admin, Folder};

/// The command.
pub(super) fn tree() -> Command {
    let flag = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let create = Command::new("create")
        .about("Print a new token for keelson join")
        .args([
            Arg::new("server")
                .long("server")
                .action(ArgAction::SetTrue)
                .help("Admit servers, which get the cluster's CA keys and all its data, instead of workers"),
            flag("ttl", "DURATION", "Lifetime; 0 for no end [default: 24h; with --server 2h]")
                .value_parser(duration),
            flag(
                "uses",
                "NUMBER",
                "Number of machines that it admits; 0 for any [default: 0; with --server or --replace 1]",
            )
            .value_parser(value_parser!(u32)),
            flag(
                "address",
                "HOST:PORT",
                "Addresses at which new machines reach servers [default: all running servers]",
            )
            .value_delimiter(',')
            .action(ArgAction::Append)
            .value_parser(check_address),
            flag("replace", "NODE", "Let a new machine take over this worker's Node while it is not Ready")
                .conflicts_with("server"),
            flag("description", "TEXT", "Note that keelson token list shows"),
        ])
        .after_help("Example:\n  keelson token create --ttl=1h\n  keelson token create --server --uses=2");
    let list = Command::new("list")
        .about("List the tokens, without their secrets")
        .arg(flag("output", "FORMAT", "Output format").short('o').value_parser(["text", "json"]))
        .after_help("Example:\n  keelson token list");
    let delete = Command::new("delete")
        .visible_alias("revoke")
        .about("Delete a token; machines that have joined with it stay")
        .arg(Arg::new("id").value_name("ID").required(true).help("The token's ID, or the whole token"))
        .after_help("Example:\n  keelson token delete abc123");
    let kubeconfig = flag("kubeconfig", "FILE", "An administrator's kubeconfig, for use on any machine")
        .value_hint(ValueHint::FilePath)
        .value_parser(value_parser!(PathBuf))
        .conflicts_with("data-dir");
    let commands = [create, list, delete].map(|command| command.args([data_dir(), kubeconfig.clone()]));
    Command::new("token")
        .about("Manage the tokens with which machines join")
        .subcommand_required(true)
        .subcommands(commands)
}

/// The flag that names a server on this machine.
pub(super) fn data_dir() -> Arg {
    Arg::new("data-dir")
        .long("data-dir")
        .value_name("FOLDER")
        .value_hint(ValueHint::DirPath)
        .value_parser(value_parser!(PathBuf))
        .help("Data folder of this machine's server [default: keelson.data, else /var/lib/keelson]")
}

/// Parses a duration.
pub(super) fn duration(text: &str) -> Result<Duration, &'static str> {
    keelson_go::duration::parse_unsigned(text).ok_or("expected a duration such as 30m or 24h")
}

/// Runs one of the commands.
pub(super) fn run(matches: &ArgMatches) -> ExitCode {
    let (name, matches) = matches.subcommand().expect("a command is required");
    let work = async {
        let path = |name: &str| matches.get_one::<PathBuf>(name).map(PathBuf::as_path);
        let admin = match path("kubeconfig") {
            Some(kubeconfig) => Admin::of_kubeconfig(kubeconfig)?,
            None => Admin::of_folder(&Folder::find(path("data-dir"))?)?,
        };
        match name {
            "create" => create(&admin, matches).await,
            "list" => {
                let listed = tokens::list(&admin.client).await?;
                Ok(match matches.get_one::<String>("output").map(String::as_str) {
                    Some("json") => format!("{:#}\n", serde_json::json!(listed)),
                    _ => table(&listed),
                })
            }
            _ => {
                let named = matches.get_one::<String>("id").expect("it is required");
                Ok(format!("deleted the token {}\n", tokens::delete(&admin.client, named).await?))
            }
        }
    };
    agent::block_on(&agent::warnings(), work, |text| report::print(&text))
}

async fn create(admin: &Admin, matches: &ArgMatches) -> Result<String, Error> {
    let defaults = tokens::Options::new(if matches.get_flag("server") { Role::Server } else { Role::Worker });
    let replaces = matches.get_one::<String>("replace").cloned();
    let options = tokens::Options {
        ttl: matches.get_one("ttl").copied().unwrap_or(defaults.ttl),
        uses: matches.get_one("uses").copied().unwrap_or(if replaces.is_some() { 1 } else { defaults.uses }),
        replaces,
        description: matches.get_one::<String>("description").cloned().unwrap_or_default(),
        ..defaults
    };
    let servers = match matches.get_many::<String>("address") {
        Some(given) => given.cloned().collect(),
        None => admin.servers().await?,
    };
    Ok(tokens::create(&admin.client, &options, servers, &*crate::join::clock()).await?.reveal() + "\n")
}

fn table(tokens: &[Listed]) -> String {
    let line = |[id, role, expires, used, description]: [&str; 5]| {
        format!("{id:6}  {role:6}  {expires:20}  {used:7}  {description}").trim_end().to_owned() + "\n"
    };
    let row = |token: &Listed| {
        let expires = token.expires.map_or_else(|| "never".to_owned(), |end| end.to_string());
        let used =
            token.uses.map_or_else(|| "-".to_owned(), |uses| format!("{} of {uses}", token.used_by.len()));
        line([&token.id, token.role, &expires, &used, &token.description.replace(char::is_control, " ")])
    };
    line(["ID", "ROLE", "EXPIRES", "USED", "DESCRIPTION"]) + &tokens.iter().map(row).collect::<String>()
}
