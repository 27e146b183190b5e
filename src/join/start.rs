//! The start of a server that machines can join, or that joins: its peer settings, and the join itself.
//!
//! A join writes `join.key`, the CAs, the peer certificate, `cluster.json` and `identity.json`, in this order. The identity
//! completes it.
//!
//! # Invariants
//! - A folder with a part of a join never founds a cluster, and a folder of one cluster never joins another.
//! - A server that has lost its data but not its certificates does not start, because it has forgotten its votes.
//! - A server that was never asked to take joins starts without them if it cannot prepare for them.
//! - The peers' CA signs nothing but servers, so its certificate alone admits a caller, from whatever address.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

use keelson_controlplane::certificates::{self, AUTHORITY_FILES, PeerCertificates};
use keelson_controlplane::machine;
use keelson_edge::clock;
use keelson_join::server::{Admitted, Applicant, request_admission};
use keelson_join::{ClusterInfo, Key, Token, files};

use super::Joining;
use super::folder::{Folder, JOIN_KEY, Record};
use crate::config::EffectiveConfig;
use crate::config::apiserver::ApiServer;
use crate::config::effective::Tls;
use crate::config::join::{Join, Member};
use crate::config::network::DOMAIN;
use crate::config::url::Url;

use crate::lifecycle;
use crate::server::identity::Identity;
use crate::server::{self, StartError};

/// Not etcd's 2380, which an etcd or `keelson store` on the same machine takes without being asked.
const PEER_PORT: u16 = 2390;
const API_PORT: u16 = 6443;
/// The number of further ports that are tried if the default one is in use.
const PORTS_TRIED: u16 = 100;

/// Gives the configuration its generated peer settings if the server is to have them, and joins if that is asked and not done.
/// Returns early if a stop is requested.
pub(crate) fn prepare(config: &mut EffectiveConfig, joining: Option<&Joining>) -> Result<(), StartError> {
    let Some(api) = &config.api_server else { return Ok(()) };
    let folder = Folder(config.member.data_dir.clone());
    let found = folder.record()?;
    let has_data = folder.has_member();
    check_folder(&folder, api, found.as_ref(), joining.map(|joining| &joining.token))?;
    // A restored folder has no record, and the workers of its cluster must stay restricted.
    let is_restored = has_data && api.certificates.join("peer-ca.key").exists();
    if !has_generated_peers(&api.join, found.is_some(), has_data && !is_restored, joining.is_some())?
        || (has_data && joining.is_some_and(|joining| !joining.starts))
    {
        return Ok(());
    }
    if server::is_in_use(config) {
        return Err(server::in_use(config));
    }
    let is_asked = joining.is_some() || found.is_some() || api.join.peer_port.is_some();
    let mut prepared = config.clone();
    match generate(&mut prepared, api.clone(), (&folder, found), joining.filter(|_| !has_data)) {
        Ok(()) => *config = prepared,
        Err(error) if is_asked => return Err(error),
        Err(error) => {
            let cause = std::error::Error::source(&error).map(ToString::to_string);
            tracing::warn!(%error, cause, remedy = error.remedy(), "no machine can join this server");
        }
    }
    Ok(())
}

/// Generates the peer settings, after the join if there is one to do. `found` is the folder's record.
fn generate(
    config: &mut EffectiveConfig,
    mut api: ApiServer,
    (folder, found): (&Folder, Option<Record>),
    joining: Option<&Joining>,
) -> Result<(), StartError> {
    let mut record = found.clone().unwrap_or_else(|| Record {
        name: machine::host().to_lowercase(),
        is_new: true,
        ..Record::default()
    });
    if let Some(joining) = joining {
        (record.servers, record.is_new) = (joining.token.servers.clone(), false);
    }
    configure(config, &mut api, &mut record)?;
    server::make_private(&folder.0)?;
    if let Some(joining) = joining
        && !join(folder, &api, &record, joining)?
    {
        return Ok(());
    }
    files::remove(&api.certificates.join(JOIN_KEY))?;
    let peer = peer_certificates(&api)?;
    keep(folder, found.as_ref(), &record)?;
    config.peer_tls = Tls {
        cert_file: Some(peer.own.certificate),
        key_file: Some(peer.own.key),
        trusted_ca_file: Some(peer.ca),
        client_cert_auth: true,
        skip_san_verification: true,
        ..Tls::default()
    };
    config.api_server = Some(api);
    Ok(())
}

/// Stores the record if it has changed. A server that has one can do with it, so a full disk does not fail its start here.
fn keep(folder: &Folder, found: Option<&Record>, record: &Record) -> Result<(), StartError> {
    if found == Some(record) {
        return Ok(());
    }
    match folder.save(record) {
        Err(error) if found.is_some() => {
            tracing::warn!(%error, remedy = error.remedy(), "cannot note this server's changed settings");
            Ok(())
        }
        saved => Ok(saved?),
    }
}

/// Finds, makes or renews the peers' CA and this server's peer certificate.
pub(crate) fn peer_certificates(api: &ApiServer) -> Result<PeerCertificates, StartError> {
    certificates::ensure_peer(&api.certificates, &peer_names(api), clock::unix_now()).map_err(|error| {
        let remedy = format!("check the permissions of {}", api.certificates.display());
        StartError::new("generate the peer certificate", remedy).caused_by(error)
    })
}

fn peer_names(api: &ApiServer) -> Vec<String> {
    let mut names = machine::names();
    let more = ["localhost".to_owned(), "127.0.0.1".to_owned()]
        .into_iter()
        .chain(api.advertised.map(|own| own.to_string()));
    for name in more {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

/// Whether a server has generated peer settings. Others keep the peer settings of their flags, by default a socket. `is_old` says that
/// the folder has data of a cluster without them.
fn has_generated_peers(join: &Join, has_record: bool, is_old: bool, joins: bool) -> Result<bool, StartError> {
    if let Some(flag) = join.by_hand.filter(|_| joins) {
        let problem =
            format!("--{flag} is set, but keelson join generates the settings of the store's peers");
        return Err(StartError::new(problem, "drop the flag"));
    }
    if join.may_generate_peers() {
        return Ok(joins || has_record || join.peer_port.is_some() || (!is_old && join.closed_by.is_none()));
    }
    if has_record {
        tracing::warn!(
            flag = join.by_hand,
            "this start does not use the generated peer settings of cluster.json; keelson server without peer flags does"
        );
    }
    Ok(false)
}

/// Refuses a folder that this start would damage, or whose member must not run.
fn check_folder(
    folder: &Folder,
    api: &ApiServer,
    record: Option<&Record>,
    token: Option<&Token>,
) -> Result<(), StartError> {
    let path = folder.0.display();
    let refuse = |problem: String, remedy: &str| Err(StartError::new(problem, remedy));
    if folder.has_left() {
        return refuse(
            format!("the server of {path} has left its cluster"),
            "empty the folder with keelson leave --reset",
        );
    }
    let has_data = folder.has_member();
    let is_joining = api.certificates.join(JOIN_KEY).exists();
    if let Some(token) = token {
        let ca = files::read(&api.certificates.join("ca.crt"))?;
        let is_foreign = ca.map_or(has_data, |ca| token.pin.select(&ca).is_none());
        let has_other_data = if has_data {
            record.is_none()
        } else {
            folder.0.join("db").exists() || folder.0.join("wal").exists()
        };
        if is_foreign || has_other_data {
            return refuse(
                format!("{path} holds data or a CA of a cluster that is not the cluster of the token"),
                "give an empty folder as --data-dir; a server leaves its cluster with keelson leave --reset",
            );
        }
    }
    match (has_data, is_joining) {
        (false, true) if token.is_none() => refuse(
            format!("{path} holds a join that was not completed"),
            "repeat keelson join, or remove the folder to found a new cluster",
        ),
        // With a token it joins as a new member, and with peer flags the store's own checks apply.
        (false, false)
            if token.is_none()
                && api.join.by_hand.is_none()
                && record.is_some_and(|record| !record.is_new) =>
        {
            refuse(
                format!("{path} holds the cluster.json of a server, but none of its data"),
                "add this server again with keelson join, restore a snapshot, or remove the folder to found a new cluster",
            )
        }
        _ => Ok(()),
    }
}

/// Sets name, addresses and defaults, and notes them in the record.
fn configure(
    config: &mut EffectiveConfig,
    api: &mut ApiServer,
    record: &mut Record,
) -> Result<(), StartError> {
    let given = api.join.given.clone();
    if given.contains(&"name") || record.name.is_empty() {
        record.name.clone_from(&config.member.name);
    }
    let bound = Some(api.address).filter(|bound| !bound.is_unspecified());
    let address = api.advertised.or(bound).unwrap_or_else(|| own_address(&record.servers));
    let listen = bound.unwrap_or(if address.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    });
    let own = &config.listen;
    let own = own.client_urls.iter().chain(&own.client_http_urls).chain(&own.metrics_urls);
    let own: Vec<u16> = own.map(Url::port).chain([api.port]).collect();
    let is_free = |port: u16| !own.contains(&port) && TcpListener::bind((listen, port)).is_ok();
    record.peer_port = match (api.join.peer_port, record.peer_port) {
        (None | Some(0), 0) => free_port(listen, api, is_free)?,
        // A first server may be the only one, whose owner has never heard of the port.
        (None | Some(0), kept) if record.servers.is_empty() && !is_free(kept) => {
            let port = free_port(listen, api, is_free)?;
            tracing::warn!(
                before = kept,
                port,
                "the peer port is in use; taking another (--peer-port prevents that)"
            );
            port
        }
        (None | Some(0), kept) => kept,
        (Some(port), _) => port,
    };
    let url = |address| {
        Url::parse(&format!("https://{}", SocketAddr::new(address, record.peer_port)))
            .expect("an address and a port")
    };
    config.listen.peer_urls = vec![url(listen)];
    config.cluster.advertise_peer_urls = vec![url(address)];
    config.cluster.initial_members = vec![(record.name.clone(), vec![url(address)])];
    // The IDs of a new cluster follow from this. A server that is set up anew at its old address must not get the old ones.
    config.cluster.token = format!("{}-{:x}", config.cluster.token, rand::random::<u64>());
    config.member.name.clone_from(&record.name);
    (record.peer_url, record.has_node) = (url(address).to_string(), api.node.real.is_some());
    let is_default = api.certificates == config.member.data_dir.join("certificates");
    record.certificates = std::path::absolute(&api.certificates).ok().filter(|_| !is_default);

    api.advertised = Some(address);
    api.join.member = Some(Member { is_new: record.is_new });
    api.auth.bootstrap |= !given.contains(&"enable-bootstrap-token-auth");
    // The names of joined machines need not resolve. Certificates that the operator verifies may have nothing but those.
    if !given.contains(&"kubelet-preferred-address-types") && api.kubelets.ca.is_none() {
        api.kubelets.addressing.address_types =
            ["InternalIP", "ExternalIP", "Hostname"].map(str::to_owned).into();
    }
    // Without it, any worker could change the Node and the pods of any other.
    let restriction = "NodeRestriction".to_owned();
    if !api.admission.disabled.contains(&restriction) && !api.admission.enabled.contains(&restriction) {
        api.admission.enabled.push(restriction);
    }
    // The first match counts, so a name that the operator has disabled stays so.
    if api.controllers.iter().any(|name| name == "*") {
        api.controllers.extend(["bootstrapsigner", "tokencleaner"].map(str::to_owned));
    }
    // Whether kubelets are verified must not depend on which server is asked.
    if let Some(node) = &mut api.node.real {
        node.is_verified = false;
    }
    Ok(())
}

/// The source address of the route to the other servers, or else the machine's main address.
fn own_address(servers: &[String]) -> IpAddr {
    let any = || machine::names().iter().find_map(|name| name.parse().ok());
    let found = servers
        .iter()
        .find_map(|server| machine::source_towards(server.parse().ok()?))
        .or_else(machine::main_address)
        .or_else(any);
    found.unwrap_or(Ipv4Addr::LOCALHOST.into())
}

/// A peer port. Servers on one machine begin the search at different ports, as they may start at once.
fn free_port(listen: IpAddr, api: &ApiServer, is_free: impl Fn(u16) -> bool) -> Result<u16, StartError> {
    let first = PEER_PORT + api.port.wrapping_sub(API_PORT) % PORTS_TRIED;
    let free = if api.join.peer_port == Some(0) || api.port == 0 {
        TcpListener::bind((listen, 0)).and_then(|any| any.local_addr()).ok().map(|any| any.port())
    } else {
        (first..=first + PORTS_TRIED).find(|port| is_free(*port))
    };
    free.ok_or_else(|| {
        StartError::new(
            format!("find a free peer port at {listen}"),
            "check --bind-address, or give --peer-port",
        )
    })
}

/// Joins the token's cluster; false if a stop was requested first.
fn join(folder: &Folder, api: &ApiServer, record: &Record, joining: &Joining) -> Result<bool, StartError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|error| {
        StartError::new("start a runtime", "check the limit of open files").caused_by(error)
    })?;
    let admitted = runtime.block_on(async {
        tokio::select! {
            biased;
            () = lifecycle::stop_requested() => None,
            admitted = ask(api, record, joining) => Some(admitted),
        }
    });
    let Some((Admitted { certificate, parcel }, key)) = admitted.transpose()? else { return Ok(false) };
    // Certificates that the folder has already may be of a CA that is replaced now.
    for name in ["apiserver.crt", "admin.crt", "front-proxy-client.crt"] {
        files::remove(&api.certificates.join(name))?;
    }
    for name in AUTHORITY_FILES {
        let content = parcel.files.get(name).ok_or_else(|| {
            StartError::new(
                format!("the cluster's answer lacks {name}"),
                "join with the release that the servers run",
            )
        })?;
        files::write(&api.certificates.join(name), content)?;
    }
    files::write(&api.certificates.join("peer.key"), key.pem())?;
    files::write(&api.certificates.join("peer.crt"), &certificate)?;
    folder.save(record)?;
    Identity::new(parcel.cluster, parcel.member).save(&folder.0).map_err(|error| {
        StartError::new("write the member's identity", "check the folder's permissions and free space")
            .caused_by(error)
    })?;
    let member = format!("{:x}", parcel.member);
    tracing::info!(name = record.name, member, peer_url = record.peer_url, "joined the cluster");
    Ok(true)
}

/// Refuses settings that differ from those which the cluster has published.
pub(crate) fn check_settings(api: &ApiServer, info: &ClusterInfo) -> Result<(), StartError> {
    let settings = [
        ("service-cluster-ip-range", api.services.to_string(), info.service_range.as_str()),
        ("cluster-cidr", api.network.cluster_cidr(), &info.cluster_cidr),
        ("cluster-domain", api.network.domain.clone(), info.cluster_domain.as_deref().unwrap_or(DOMAIN)),
    ];
    let differing = settings.iter().filter(|(_, here, there)| here != there);
    let (problems, flags): (Vec<_>, Vec<_>) = differing
        .map(|(flag, here, there)| {
            (format!("--{flag} is {here} here, and {there} in the cluster"), format!("--{flag}={there}"))
        })
        .unzip();
    if problems.is_empty() {
        Ok(())
    } else {
        Err(StartError::new(problems.join("; "), format!("give {}", flags.join(" "))))
    }
}

async fn ask(api: &ApiServer, record: &Record, joining: &Joining) -> Result<(Admitted, Key), StartError> {
    let (token, clock) = (&joining.token, super::clock());
    let deadline = clock.uptime().saturating_add(joining.timeout);
    let found = keelson_join::discover(token, deadline, &clock).await?;
    check_settings(api, &found.info)?;
    let key = Key::load_or_create(&api.certificates.join(JOIN_KEY))?;
    let applicant =
        Applicant { name: record.name.clone(), peer_url: record.peer_url.clone(), names: peer_names(api) };
    let admitted = request_admission(&found.client, token, (&applicant, &key), deadline, &*clock).await?;
    Ok((admitted, key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Flavor, Request, resolve};

    const SERVER: Flavor = Flavor::Server { terminal: false };

    fn prepared(
        folder: &tempfile::TempDir,
        flavor: Flavor,
        flags: &[&str],
    ) -> Result<EffectiveConfig, String> {
        let mut arguments = vec![format!("--data-dir={}", folder.path().display())];
        arguments.extend(flags.iter().map(|&flag| flag.to_owned()));
        let Request::Run(mut resolved) =
            resolve(&arguments, &[], flavor).map_err(|error| error.to_string())?
        else {
            panic!("only settings are given");
        };
        prepare(&mut resolved.config, None).map_err(|error| error.to_string())?;
        Ok(resolved.config)
    }

    fn is_generated(config: &EffectiveConfig) -> bool {
        config.api_server.as_ref().unwrap().join.member.is_some()
    }

    #[test]
    fn only_a_new_server_that_others_can_reach_opens_its_peer_port_unasked() {
        for (flags, has_data, expected) in [
            (&["--secure-port=0"][..], false, true),
            (&[], true, false),
            (&["--peer-port=0"], true, true),
            (&["--bind-address=127.0.0.1"], false, false),
            (&["--bind-address=127.0.0.1", "--peer-port=0"], false, true),
            (&["--disable-join"], false, false),
            (&["--client-ca-file=ca.crt"], false, false),
            (&["--listen-peer-urls=http://localhost:2380"], false, false),
            (&["--etcd-servers=http://127.0.0.1:2379"], false, false),
        ] {
            let folder = tempfile::tempdir().unwrap();
            if has_data {
                Identity::new(1, 2).save(folder.path()).unwrap();
            }
            assert_eq!(is_generated(&prepared(&folder, SERVER, flags).unwrap()), expected, "{flags:?}");
            assert_eq!(folder.path().join("cluster.json").exists(), expected, "{flags:?}");
        }
        let folder = tempfile::tempdir().unwrap();
        assert!(!is_generated(&prepared(&folder, Flavor::Up { terminal: false }, &[]).unwrap()));
        Identity::new(1, 2).save(folder.path()).unwrap();
        certificates::ensure_peer(&folder.path().join("certificates"), &[], clock::unix_now()).unwrap();
        assert!(is_generated(&prepared(&folder, SERVER, &[]).unwrap()), "restored, with its certificates");
        let both = ["--peer-port=1", "--initial-cluster=default=http://localhost:2380"];
        assert!(prepared(&folder, SERVER, &both).unwrap_err().contains("--initial-cluster is set"));
    }

    #[test]
    fn name_and_port_are_kept_and_the_address_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let first =
            prepared(&folder, SERVER, &["--name=m1", "--peer-port=12380", "--advertise-address=192.0.2.1"])
                .unwrap();
        // As of a server that has joined, which keeps its port even while another program has it.
        let (stored, servers) = (Folder(folder.path().to_owned()), vec!["192.0.2.9:6443".to_owned()]);
        stored.save(&Record { servers, ..stored.record().unwrap().unwrap() }).unwrap();
        let api = first.api_server.as_ref().unwrap();
        assert!(api.auth.bootstrap && api.admission.enabled == ["NodeRestriction"]);
        assert!(first.peer_tls.demands_client_cert() && !server::is_initialised(&first));
        first.check_bootstrap().unwrap();

        let flags = [
            "--advertise-address=192.0.2.2",
            "--disable-admission-plugins=NodeRestriction",
            "--enable-bootstrap-token-auth=false",
        ];
        let second = prepared(&folder, SERVER, &flags).unwrap();
        assert_eq!(second.member.name, "m1");
        assert_eq!(second.listen.peer_urls[0].to_string(), "https://0.0.0.0:12380");
        assert_eq!(second.cluster.advertise_peer_urls[0].to_string(), "https://192.0.2.2:12380");
        let api = second.api_server.unwrap();
        assert!(!api.auth.bootstrap && api.admission.enabled.is_empty());
    }

    #[test]
    fn a_port_in_use_is_left_to_its_owner_unless_it_was_asked_for() {
        let folder = tempfile::tempdir().unwrap();
        let port = |flags: &[&str]| prepared(&folder, SERVER, flags).unwrap().listen.peer_urls[0].port();
        let other = TcpListener::bind("127.0.0.1:0").unwrap();
        let taken = other.local_addr().unwrap().port();
        assert!(![2379, 2380].contains(&port(&[])), "etcd's");
        assert_eq!(port(&[&format!("--peer-port={taken}")]), taken);
        assert_ne!(port(&[]), taken);
        let kept = port(&[]);
        assert_ne!(port(&[&format!("--secure-port={kept}")]), kept);
    }

    #[test]
    fn a_server_starts_although_it_cannot_write_what_joining_needs() {
        let top = tempfile::tempdir().unwrap();
        // Not even root can write below a file.
        std::fs::write(top.path().join("file"), "").unwrap();
        let (folder, record) = (Folder(top.path().join("file/data")), Record::default());
        let moved = Record { peer_port: 1, ..Record::default() };
        keep(&folder, Some(&record), &moved).unwrap();
        assert!(keep(&folder, None, &moved).is_err());

        let flag = format!("--cert-dir={}", folder.0.display());
        assert!(!is_generated(&prepared(&top, SERVER, &[&flag]).unwrap()));
        assert!(!top.path().join("cluster.json").exists());
        assert!(prepared(&top, SERVER, &[&flag, "--peer-port=0"]).is_err());
    }

    #[test]
    fn a_part_of_a_join_or_of_a_server_founds_no_cluster() {
        for (file, content, words) in [
            ("certificates/join.key", "", "not completed"),
            ("cluster.json", r#"{"name":"m1"}"#, "none of its data"),
            ("left", "", "has left its cluster"),
        ] {
            let folder = tempfile::tempdir().unwrap();
            files::write(&folder.path().join(file), content).unwrap();
            for flags in [&["--peer-port=0"][..], &["--bind-address=127.0.0.1"]] {
                let error = prepared(&folder, SERVER, flags).unwrap_err();
                assert!(error.contains(words), "{file}: {error}");
            }
        }
    }
}
