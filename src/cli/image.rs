//! `keelson image`: the images of this machine's node.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use clap::{Arg, ArgMatches, Command, ValueHint, value_parser};
use keelson_agent::{Error, ListedImage};
use keelson_controlplane::ambient::SystemClock;

use super::agent::{block_on, root_dir, warnings};
use super::{command, report};

/// The command with its subcommands.
pub(super) fn tree(root_dir: &Arg) -> Command {
    let load = Command::new("load")
        .about("Load the images of an archive into this machine's node, without a registry")
        .args([
            Arg::new("file")
                .value_name("FILE")
                .value_hint(ValueHint::FilePath)
                .value_parser(value_parser!(PathBuf))
                .required(true)
                .help("Archive of docker save or podman save, or an OCI layout as a tar file; plain or gzip; - for stdin"),
            Arg::new("name").long("name").value_name("IMAGE").help("A name for the archive's one image"),
            root_dir.clone(),
        ])
        .after_help(
            "A pod whose image has the tag latest, or none, asks a registry all the same unless its imagePullPolicy is \
             IfNotPresent or Never.\n\nExample:\n  docker save app:1.0 | sudo keelson image load -\n  kubectl run app \
             --image=app:1.0",
        );
    let list = Command::new("list")
        .visible_alias("ls")
        .about("List the images of this machine's node")
        .args([command::output(&["text", "json"]), root_dir.clone()])
        .after_help("Example:\n  sudo keelson image list");
    let remove = Command::new("remove")
        .visible_alias("rm")
        .about("Remove images that no pod uses")
        .arg(
            Arg::new("image")
                .value_name("IMAGE")
                .required(true)
                .num_args(1..)
                .help("Name or ID; an image goes with its last name"),
        )
        .arg(root_dir.clone())
        .after_help("Example:\n  sudo keelson image remove app:1.0");
    Command::new("image")
        .about("Manage the images of this machine's node")
        .subcommand_required(true)
        .subcommands([load, list, remove])
}

/// Runs the subcommand.
pub(super) fn run(matches: &ArgMatches) -> ExitCode {
    match matches.subcommand().expect("clap asks for one") {
        ("load", matches) => load(matches),
        ("list", matches) => list(matches),
        (_, matches) => remove(matches),
    }
}

fn load(matches: &ArgMatches) -> ExitCode {
    let file = matches.get_one::<PathBuf>("file").expect("it is required");
    let name = matches.get_one::<String>("name").map(String::as_str);
    let work = keelson_agent::load_images(root_dir(matches), file, name, Arc::new(SystemClock));
    block_on(&warnings(), work, |names| {
        report::print(&names.iter().map(|name| format!("loaded {name}\n")).collect::<String>())
    })
}

fn list(matches: &ArgMatches) -> ExitCode {
    let is_json = matches.get_one::<String>("output").is_some_and(|form| form == "json");
    block_on(&warnings(), keelson_agent::list_images(root_dir(matches), Arc::new(SystemClock)), |images| {
        report::print(&if is_json { format!("{:#}\n", serde_json::json!(images)) } else { table(&images) })
    })
}

fn table(images: &[ListedImage]) -> String {
    let mut rows = vec![["NAME", "ID", "SIZE", "PODS"].map(str::to_owned)];
    for ListedImage { id, names, size_bytes, pods } in images {
        let id: String = id.trim_start_matches("sha256:").chars().take(12).collect();
        let size = format!("{:.1} MB", *size_bytes as f64 / 1e6);
        let names = names.iter().map(String::as_str).chain(names.is_empty().then_some("<none>"));
        rows.extend(names.map(|name| [name.to_owned(), id.clone(), size.clone(), pods.len().to_string()]));
    }
    let width = rows.iter().map(|row| row[0].len()).max().unwrap_or(0);
    rows.iter()
        .map(|[name, id, size, pods]| format!("{name:width$}  {id:12}  {size:>10}  {pods}\n"))
        .collect()
}

fn remove(matches: &ArgMatches) -> ExitCode {
    let work = async {
        for name in matches.get_many::<String>("image").expect("it is required") {
            keelson_agent::remove_image(root_dir(matches), name, Arc::new(SystemClock)).await?;
            report::print(&format!("removed {name}\n"));
        }
        Ok::<_, Error>(())
    };
    block_on(&warnings(), work, |()| ExitCode::SUCCESS)
}
