//! Clients that mean no good, beside the one that is measured.
//!
//! Source of the attacks: CVE-2019-11253 (deep documents, aliases), CVE-2023-44487 (requests that are taken back).
//!
//! # Invariants
//! - They have only the processor time that the measured client leaves, as if they had machines of their own.
//! - What they are answered is not looked at.

use std::io::Read as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use futures::future::join_all;
use http::Method;
use serde_json::{Value, json};
use thread_priority::{NormalThreadSchedulePolicy, ThreadPriority, ThreadSchedulePolicy};

use super::client::{self, JSON, Prepared, YAML};
use super::objects::{CONFIG_MAPS, NAMESPACE};
use super::servers::Servers;
use super::{Get, Options};
use crate::client::{CallError, Connection};
use crate::clock::pause;
use crate::figures::{Figures, Metric};
use crate::load;
use crate::progress::Progress;
use crate::transport::{Endpoint, TlsFiles};

/// What they do, each as fast as the server lets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Attack {
    /// Connect and never finish the handshake.
    Silence,
    /// Send bodies of which a byte comes now and then.
    Drip,
    /// Send JSON that opens two million lists.
    Depth,
    /// Send YAML whose aliases stand for 9 to the power of 40 values.
    Aliases,
    /// List all Pods.
    Lists,
    /// Open a hundred watches of all Pods at once and read none.
    Watches,
    /// Take requests back as soon as they are sent.
    Resets,
}

/// Reads Pods as one user, first alone and then while another one attacks.
///
/// # Errors
/// A read of the polite one fails, or the users cannot be made.
pub(super) async fn beside(
    attack: Attack,
    servers: &Servers,
    admin: &mut Connection,
    options: Options,
    progress: &Progress,
) -> Result<Figures, CallError> {
    let polite = user(admin, "polite").await?;
    let greedy = user(admin, "greedy").await?;
    let front = servers.front();
    let connection = Connection::open(&Endpoint::parse(front.0, &front.1)?).await?;
    let target = servers.target();
    let read = async || {
        let reader = |number| Get::by(Some(&polite), connection.clone(), number as u64, options);
        load::run(&target, (0..options.clients).map(reader).collect(), options.timing, progress).await
    };
    let alone = read().await?;
    let attackers = Attackers::start(attack, &front, &greedy)
        .map_err(|source| CallError::Connect { endpoint: "another process".to_owned(), source })?;
    let mut figures = read().await?;
    drop(attackers);
    let p99 = |figures: &Figures| figures.get(Metric::LatencyP99).unwrap_or(f64::NAN);
    figures.set(Metric::Slowdown, p99(&figures) / p99(&alone));
    Ok(figures)
}

/// Makes a user who may do everything and is treated like everybody; gives the token.
async fn user(admin: &mut Connection, name: &str) -> Result<String, CallError> {
    const ACCOUNTS: &str = "/api/v1/namespaces/bench/serviceaccounts";
    const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
    let mut create = async |path: &str, object: Value| {
        let request = Prepared::send(admin, Method::POST, path, object.to_string().into());
        client::call(admin, &request).await
    };
    create(ACCOUNTS, json!({ "metadata": { "name": name } })).await?;
    let role =
        json!({ "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin" });
    let subject = json!({ "kind": "ServiceAccount", "namespace": NAMESPACE, "name": name });
    create(BINDINGS, json!({ "metadata": { "name": name }, "roleRef": role, "subjects": [subject] })).await?;
    let answer = create(&format!("{ACCOUNTS}/{name}/token"), json!({ "spec": {} })).await?;
    let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
    let token = answer["status"]["token"].as_str().map(str::to_owned);
    token.ok_or_else(|| CallError::Answer { path: ACCOUNTS, reason: "it has no token".into() })
}

/// The token of the user who attacks.
const TOKEN: &str = "KEELSON_BENCH_TOKEN";

/// Whom to attack, and how; the token is in `KEELSON_BENCH_TOKEN`.
#[derive(Args)]
pub(crate) struct AttackOptions {
    attack: Attack,
    /// As in https://127.0.0.1:6443.
    url: String,
    /// The authority that signed the server's certificate.
    #[arg(long)]
    cacert: PathBuf,
}

/// How long what is of no use is held before it is begun anew.
const UNREAD_FOR: Duration = Duration::from_millis(300);
/// How many of them there are, each with a connection of its own.
const ATTACKERS: usize = 32;

/// Another process that attacks until this is dropped.
struct Attackers(Child);

impl Attackers {
    /// Lets them loose, as the user with this token.
    fn start(attack: Attack, (url, tls): &(&str, TlsFiles), token: &str) -> std::io::Result<Attackers> {
        let program = std::env::current_exe()?;
        let mut command = Command::new(&program);
        // The load generator is a program of its own, or a part of the server's.
        if program.file_stem().is_none_or(|name| name != "keelson-bench") {
            command.arg("bench");
        }
        let attack = attack.to_possible_value().expect("none is skipped");
        command.args(["attack", attack.get_name(), url, "--cacert"]).args(&tls.ca).env(TOKEN, token);
        Ok(Attackers(command.stdin(Stdio::piped()).spawn()?))
    }
}

impl Drop for Attackers {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// What the other process does: attacks until it is killed, or until whoever started it has ended.
///
/// # Errors
/// The endpoint or the certificate cannot be used.
pub(crate) async fn attack(options: AttackOptions) -> Result<(), CallError> {
    let idle = ThreadSchedulePolicy::Normal(NormalThreadSchedulePolicy::Idle);
    let me = thread_priority::thread_native_id();
    thread_priority::set_thread_priority_and_policy(me, ThreadPriority::Min, idle)
        .expect("any thread may step back");
    std::thread::spawn(|| {
        let _ = std::io::stdin().read_to_end(&mut Vec::new());
        std::process::exit(0);
    });
    let endpoint =
        Endpoint::parse(&options.url, &TlsFiles { ca: Some(options.cacert), ..TlsFiles::default() })?;
    let token = std::env::var(TOKEN).unwrap_or_default();
    join_all((0..ATTACKERS).map(|_| one(options.attack, &endpoint, &token))).await;
    Ok(())
}

async fn one(attack: Attack, endpoint: &Endpoint, token: &str) {
    /// So that a server which refuses connections is not asked for them without a break.
    const AGAIN_AFTER: Duration = Duration::from_millis(10);
    loop {
        if attack == Attack::Silence {
            let _unfinished = join_all((0..100).map(|_| endpoint.connect())).await;
            pause(UNREAD_FOR).await;
        } else if let Ok(connection) = Connection::open(endpoint).await {
            // Whatever ends it: they come back.
            let _ = on(connection, attack, token).await;
        }
        pause(AGAIN_AFTER).await;
    }
}

/// Attacks on one connection until that breaks.
async fn on(mut connection: Connection, attack: Attack, token: &str) -> Result<(), CallError> {
    let send = |body: Bytes, media_type| {
        Prepared::send(&connection, Method::POST, CONFIG_MAPS, body).of(media_type).by(token)
    };
    let request = match attack {
        Attack::Depth => send(format!("{{\"data\":{}", "[".repeat(2_000_000)).into(), JSON),
        Attack::Aliases => send(aliases().into(), YAML),
        Attack::Lists | Attack::Resets => Prepared::get(&connection, "/api/v1/pods", JSON).by(token),
        Attack::Silence | Attack::Drip => send("{".into(), JSON),
        Attack::Watches => Prepared::get(&connection, "/api/v1/pods?watch=true", JSON).by(token),
    };
    loop {
        match attack {
            Attack::Depth | Attack::Aliases | Attack::Lists => {
                match client::call_and_drop(&mut connection, &request).await {
                    Ok(_) | Err(CallError::Refused { .. }) => {}
                    Err(broken) => return Err(broken),
                }
            }
            Attack::Resets => {
                drop(client::begin(&mut connection, &request).await?);
                tokio::task::yield_now().await;
            }
            Attack::Watches => {
                let mut unread = Vec::new();
                for _ in 0..100 {
                    unread.push(client::begin(&mut connection, &request).await?);
                }
                pause(UNREAD_FOR).await;
            }
            Attack::Silence | Attack::Drip => {
                let mut unfinished = client::unfinished(&mut connection, &request).await?;
                while unfinished.send_data(Bytes::from_static(b" "), false).is_ok() {
                    pause(Duration::from_millis(10)).await;
                }
            }
        }
    }
}

/// A short text that is a very long one.
fn aliases() -> String {
    let mut text = "a0: &a0 [x, x, x, x, x, x, x, x, x]\n".to_owned();
    for at in 1..40 {
        let one = format!("*a{}", at - 1);
        text.push_str(&format!("a{at}: &a{at} [{}]\n", [one.as_str(); 9].join(", ")));
    }
    text
}
