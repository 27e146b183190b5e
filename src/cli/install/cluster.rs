//! `keelson install service server` and `join`: one command from a bare machine to a running service.
//!
//! # Invariants
//! - The flags are checked before anything is written, and a unit that fails its first start is not left enabled.
//! - The token and the proxy variables are in files that only root can read, never in the unit.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Arg, ArgAction, Command};
use keelson_join::{Error, Role, Token, files};

use crate::cli::doctor::{Own, split};
use crate::cli::{command, environment, join, report};
use crate::config::{self, Flavor, Request};
use crate::systemd::{self, JOIN, SERVER, Unit, systemctl};

const TOKEN_FILE: &str = "/etc/keelson/token";
const ENVIRONMENT_FILE: &str = "/etc/keelson/environment";
const SCOPE_DROP_IN: &str = "/etc/systemd/system/cri-containerd-.scope.d/keelson.conf";
const PROXY_VARIABLES: [&str; 3] = ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"];
/// A server's flags, unless it is given others of these names or a configuration file.
const SERVER_DEFAULTS: [(&str, &str); 2] = [("data-dir", "/var/lib/keelson"), ("runtime", "containerd")];

/// The two commands, for help and completions.
pub(in crate::cli) fn trees() -> [Command; 2] {
    let tree = |name: &'static str, about: &'static str, usage: &'static str, example: &str| {
        let flags = [
            Arg::new("dry-run")
                .long("dry-run")
                .action(ArgAction::SetTrue)
                .help("Show the unit, and change nothing"),
            Arg::new("root")
                .long("root")
                .value_name("FOLDER")
                .help("Write below this folder, and start nothing"),
        ];
        Command::new(name).about(about).override_usage(usage).args(flags).after_help(format!(
            "A server gets --data-dir=/var/lib/keelson and --runtime=containerd unless it is given others. The service keeps \
             HTTP_PROXY, HTTPS_PROXY and NO_PROXY of this command. Repeat it with all flags to change one; containers keep \
             running.\n\nExample:\n  sudo keelson install service {name} {example}"
        ))
    };
    [
        tree(
            "server",
            "Run the first server of a cluster, now and at every boot",
            "keelson install service server [OPTIONS] [FLAGS OF keelson server]",
            "--tls-san=api.example.com",
        ),
        tree(
            "join",
            "Join a cluster as a server or a worker, and run that now and at every boot",
            "keelson install service join TOKEN [OPTIONS] [FLAGS OF keelson join]",
            "keelson1.worker....",
        ),
    ]
}

/// A service that is to be installed.
struct Service {
    unit: Unit,
    /// The arguments of the program.
    arguments: Vec<String>,
    token: Option<Token>,
    /// The lines for the user once it runs.
    advice: String,
}

/// Runs the command `role` with what follows its name.
pub(in crate::cli) fn run(role: &str, arguments: &[String]) -> ExitCode {
    // The store's unit needs `--write`, so people give it here too.
    let own = match split(arguments, &["--root"], &["--dry-run", "--write"]) {
        Ok(own) if own.help => return report::print(&command::help(&["install", "service", role])),
        Ok(own) => own,
        Err(problem) => return report::usage(&problem, "see keelson install service --help", 2),
    };
    let service = if role == "server" { server(&own.rest) } else { joining(&own.rest) };
    let outcome = service
        .map_err(|error| (error, 2))
        .and_then(|service| service.install(&own).map_err(|error| (error, 1)));
    outcome.map_or_else(
        |(error, code)| report::usage(&error.to_string(), error.remedy(), code),
        |text| report::print(&text),
    )
}

fn server(flags: &[String]) -> Result<Service, Error> {
    let resolve = |flags: &[String]| match config::resolve(flags, &[], Flavor::Server { terminal: false }) {
        Ok(Request::Run(resolved)) => Ok(resolved),
        Ok(_) => Err(Error::new("a service cannot ask for help or the version", "drop that flag")),
        Err(error) => Err(Error::new(report::chain(&error), error.remedy())),
    };
    let first = resolve(flags)?;
    let defaults =
        SERVER_DEFAULTS.iter().filter(|(name, _)| first.file.is_none() && !first.given.is_set(name));
    let flags: Vec<String> =
        defaults.map(|(name, value)| format!("--{name}={value}")).chain(flags.to_vec()).collect();
    check_paths(&flags)?;
    let resolved = resolve(&flags)?;
    if !resolved.given.value("data-dir").text().starts_with('/') {
        return Err(Error::new(
            "the configuration file has no absolute data-dir",
            "add data-dir: /var/lib/keelson",
        ));
    }
    let advice = format!(
        "use it:         sudo kubectl --kubeconfig={}/admin.conf get nodes\n\
         add a machine:  sudo keelson token create --data-dir={} [--server]\n\
         and there:      sudo keelson install service join TOKEN\n",
        resolved.config.api_server.as_ref().expect("a server has one").certificates.display(),
        resolved.config.member.data_dir.display()
    );
    Ok(Service { unit: SERVER, arguments: [vec!["server".to_owned()], flags].concat(), token: None, advice })
}

fn joining(arguments: &[String]) -> Result<Service, Error> {
    let (text, mut own) =
        join::split_arguments(arguments).map_err(|problem| Error::new(problem, "see keelson join --help"))?;
    if own.value("--no-start").is_some() {
        return Err(Error::new("--no-start would end the service at once", "drop it"));
    }
    if text.is_none() && own.value("--token-file").is_none() && Path::new(TOKEN_FILE).exists() {
        own.values.push(("--token-file".to_owned(), TOKEN_FILE.to_owned()));
    }
    let token = join::read(text, &own)?.token;
    let (flags, advice) = match token.role {
        Role::Server => server(&own.rest).map(|server| (server.arguments[1..].to_vec(), server.advice))?,
        Role::Worker => {
            join::worker_flags(&own.rest)?;
            check_paths(&own.rest)?;
            (own.rest, String::new())
        }
    };
    let kept = own
        .values
        .iter()
        .filter(|(name, _)| name != "--token-file")
        .map(|(name, value)| format!("{name}={value}"));
    let arguments = ["join".to_owned(), format!("--token-file={TOKEN_FILE}")]
        .into_iter()
        .chain(kept)
        .chain(flags)
        .collect();
    Ok(Service { unit: JOIN, arguments, token: Some(token), advice })
}

/// Refuses relative paths: a service does not start in this folder.
fn check_paths(flags: &[String]) -> Result<(), Error> {
    let words: Vec<&str> = flags.iter().flat_map(|flag| flag.split(['=', ';'])).collect();
    let is_path = |name: &str| {
        ["-dir", "-file", "-conf"].iter().any(|end| name.ends_with(end))
            || config::table::SERVER
                .find(name.trim_start_matches('-'))
                .is_some_and(|setting| setting.kind == config::setting::Kind::Path)
    };
    match words.windows(2).find(|pair| {
        pair[0].starts_with('-')
            && is_path(pair[0])
            && !matches!(pair[1].chars().next(), None | Some('/' | '-'))
    }) {
        Some(pair) => Err(Error::new(
            format!("{}: {} is a relative path", pair[0], pair[1]),
            "give the whole path, from / on",
        )),
        None => Ok(()),
    }
}

impl Service {
    /// Gives the text for the user.
    fn install(&self, own: &Own) -> Result<String, Error> {
        let program = std::env::current_exe().map_err(Error::io("find", Path::new("this program")))?;
        let words = [program.to_string_lossy().into_owned()].into_iter().chain(self.arguments.clone());
        let start = format!("ExecStart={}", words.map(|word| quoted(&word)).collect::<Vec<_>>().join(" "));
        let lines =
            self.unit.text.lines().map(|line| if line.starts_with("ExecStart=") { &start } else { line });
        let whole: String = lines.flat_map(|line| [line, "\n"]).collect();
        if own.value("--dry-run").is_some() {
            return Ok(whole);
        }
        let (root, name) = (own.value("--root"), self.unit.name);
        if root.is_none() {
            self.check_machine()?;
        }
        let below =
            |path: &str| PathBuf::from(format!("{}{path}", root.unwrap_or_default().trim_end_matches('/')));
        let drop_in = below(&format!("/etc/systemd/system/{name}.d/command.conf"));
        // Beside a package only the command is replaced, so that an upgrade changes the rest.
        let (file, text) = if below(&format!("/usr/lib/systemd/system/{name}")).exists() {
            (drop_in, format!("[Service]\nExecStart=\n{start}\n"))
        } else {
            files::remove(&drop_in)?;
            write(&below(SCOPE_DROP_IN), include_str!("../../../packaging/scope.conf"), 0o644)?;
            (below(&format!("/etc/systemd/system/{name}")), whole)
        };
        if let Some(token) = &self.token {
            write(&below(TOKEN_FILE), &(token.reveal() + "\n"), 0o600)?;
        }
        let proxies = proxy_variables();
        if !proxies.is_empty() {
            write(&below(ENVIRONMENT_FILE), &proxies, 0o600)?;
        }
        write(&file, &text, 0o644)?;
        report::print(&format!("wrote {}\n", file.display()));
        if root.is_some() {
            return Ok(format!("next, on that machine: systemctl enable --now {name}\n"));
        }
        self.start()?;
        // systemctl does not sync the link that enables a unit.
        drop(
            fs::File::open("/etc/systemd/system/multi-user.target.wants")
                .and_then(|folder| folder.sync_all()),
        );
        Ok(format!("{name} runs, and starts at every boot\n{}", self.advice))
    }

    fn check_machine(&self) -> Result<(), Error> {
        if !systemd::is_running() {
            return Err(Error::new(
                "systemd does not run on this machine",
                "have its own service manager run the ExecStart that --dry-run shows",
            ));
        }
        if !rustix::process::geteuid().is_root() {
            return Err(Error::new("keelson install service needs root", "run it with sudo"));
        }
        let has_usual_folder = self.arguments.iter().any(|flag| flag == "--data-dir=/var/lib/keelson");
        let mut rivals =
            [SERVER.name, JOIN.name, "keelson.service"].into_iter().filter(|name| *name != self.unit.name);
        match rivals.find(|name| has_usual_folder && systemd::is_enabled(name)) {
            Some(rival) => Err(Error::new(
                format!("{rival} is enabled on this machine, and may have the same data folder"),
                format!("run systemctl disable --now {rival}, or give another --data-dir"),
            )),
            None => Ok(()),
        }
    }

    fn start(&self) -> Result<(), Error> {
        let name = self.unit.name;
        let was_enabled = systemd::is_enabled(name);
        // It reloads the units too.
        systemctl(&["enable", name])?;
        report::print(&format!("starting it; journalctl -fu {name} shows the progress\n"));
        if systemctl(&["restart", name]).is_ok() {
            return Ok(());
        }
        if !was_enabled {
            systemctl(&["disable", "--now", name])?;
        }
        let log = std::process::Command::new("journalctl")
            .args(["--output=cat", "--lines=4", "--identifier=keelson", "--unit", name])
            .output();
        let log = log.map(|log| String::from_utf8_lossy(&log.stdout).into_owned()).unwrap_or_default();
        Err(Error::new(
            format!("{name} did not start:\n{}", log.trim_end()),
            "correct that, and run this command again",
        ))
    }
}

fn write(path: &Path, text: &str, mode: u32) -> Result<(), Error> {
    use std::os::unix::fs::PermissionsExt as _;
    let folder = path.parent().expect("the path is made here and has one");
    fs::create_dir_all(folder).map_err(Error::io("create", folder))?;
    files::write(path, text)?;
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).map_err(Error::io("write", path))
}

/// This process's proxy variables, as an `EnvironmentFile`.
fn proxy_variables() -> String {
    let own =
        environment().into_iter().filter(|(name, _)| PROXY_VARIABLES.contains(&name.to_uppercase().as_str()));
    own.map(|(name, value)| format!("{name}=\"{}\"\n", value.replace('\\', "\\\\").replace('"', "\\\"")))
        .collect()
}

/// A word of a command line, as `systemd.service(5)` reads it.
fn quoted(word: &str) -> String {
    if !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_=/.,:".contains(&byte))
    {
        return word.to_owned();
    }
    let escape = |character: char| match character {
        '%' | '$' => format!("{character}{character}"),
        '"' | '\\' => format!("\\{character}"),
        _ if character.is_ascii_control() => format!("\\x{:02x}", u32::from(character)),
        _ => character.to_string(),
    };
    format!("\"{}\"", word.chars().map(escape).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flag_stays_one_word_and_is_not_expanded() {
        assert_eq!(quoted("--a=/b,c"), "--a=/b,c");
        assert_eq!(quoted("a<5%; $HOME \"\\\nUser=x"), r#""a<5%%; $$HOME \"\\\x0aUser=x""#);
    }

    #[test]
    fn a_server_without_flags_is_the_packages() {
        let line = format!("ExecStart=/usr/bin/keelson {}\n", server(&[]).unwrap().arguments.join(" "));
        assert!(SERVER.text.contains(&line), "{line}");
    }

    #[test]
    fn a_relative_path_is_refused() {
        let check =
            |flags: &str| check_paths(&flags.split(' ').map(str::to_owned).collect::<Vec<_>>()).is_ok();
        assert!(check(
            "--data-dir /a --audit-log-path=- --resolv-conf= --name=my-dir --runtime-config=a=true"
        ));
        assert!(!["--data-dir=a", "--data-dir ./a", "--agent-arg=--root-dir=a"].into_iter().any(check));
    }
}
