//! Tests of the API server's settings, and of what it asks of the store beside it.

use std::time::Duration;

use keelson_apiserver::audit::{BatchConfig, Mode};

use super::*;
use crate::config::{Flavor, Request, resolve};

fn config(flavor: Flavor, arguments: &[&str]) -> Result<EffectiveConfig, ConfigError> {
    let arguments: Vec<String> = arguments.iter().map(|argument| (*argument).to_owned()).collect();
    match resolve(&arguments, &[], flavor)? {
        Request::Run(resolved) => Ok(resolved.config),
        other => panic!("{arguments:?} asks for {other:?}"),
    }
}

const SERVER: Flavor = Flavor::Server { terminal: false };
const UP: Flavor = Flavor::Up { terminal: true };

fn urls(urls: &[Url]) -> String {
    crate::config::url::join(urls)
}

#[test]
fn the_store_of_a_cluster_is_a_file_of_its_user() {
    for flavor in [SERVER, UP] {
        let config = config(flavor, &["--data-dir=/data"]).unwrap();
        assert_eq!(urls(&config.listen.client_urls), "unix:///data/store.sock");
        assert_eq!(urls(&config.cluster.advertise_client_urls), "unix:///data/store.sock");
        assert_eq!(urls(&config.listen.peer_urls), "unix:///data/peers.sock");
        assert_eq!(config.cluster.initial_members[0].1, config.listen.peer_urls);
    }
    let alone = config(Flavor::Keelson { terminal: false }, &[]).unwrap();
    assert_eq!((urls(&alone.listen.client_urls).as_str(), alone.api_server), ("http://localhost:2379", None));
}

#[test]
fn a_store_that_everybody_could_read_is_refused() {
    let open = ["--listen-client-urls=http://10.0.0.1:2379", "--advertise-client-urls=http://10.0.0.1:2379"];
    let error = config(SERVER, &open).unwrap_err();
    assert!(error.to_string().contains("every Secret"), "{error}");
    let secure = "--listen-client-urls=https://10.0.0.1:2379 --advertise-client-urls=https://10.0.0.1:2379 \
                  --cert-file=c --key-file=k";
    let mut flags: Vec<&str> = secure.split_whitespace().collect();
    assert!(config(SERVER, &flags).is_err(), "a certificate of the server keeps nobody out");
    flags.push("--trusted-ca-file=ca");
    config(SERVER, &flags).unwrap();
}

#[test]
fn the_first_cluster_stays_on_this_machine_and_finds_a_port() {
    let api = |flavor, flags: &[&str]| config(flavor, flags).unwrap().api_server.unwrap();
    let up = api(UP, &[]);
    assert_eq!((up.address.to_string().as_str(), up.port, up.port_may_differ), ("127.0.0.1", 6443, true));
    assert_eq!(up.up, Some(UpOptions { kubeconfig: true, servers: 1 }));
    assert_eq!((up.nodes, up.schedules), (1, true));
    assert_eq!(up.certificates, Path::new("keelson.data/certificates"));
    let asked = api(UP, &["--secure-port=7000", "--no-kubeconfig", "--bind-address=::", "--nodes=3"]);
    assert_eq!((asked.address.to_string().as_str(), asked.port, asked.port_may_differ), ("::", 7000, false));
    assert_eq!(asked.up, Some(UpOptions { kubeconfig: false, servers: 1 }));
    assert_eq!(asked.nodes, 3);
    let server = api(SERVER, &[]);
    assert_eq!((server.address.to_string().as_str(), server.port_may_differ), ("0.0.0.0", false));
    assert_eq!((server.up, server.nodes, server.schedules), (None, 0, true));
    assert!(!api(SERVER, &["--disable-scheduler"]).schedules);
    let flags = ["--controllers=*", "--controllers=", "--disable-metrics-api"];
    assert_eq!(flags.map(|flag| api(SERVER, &[flag]).serves_metrics), [true, false, false]);
    let error = config(UP, &["--nodes=20000"]).unwrap_err().to_string();
    assert!(error.contains("--nodes") && error.contains("16384"), "{error}");
}

#[test]
fn a_printed_configuration_starts_the_same_server() {
    let flags = ["--data-dir=/data", "--runtime-config=policy/v1beta1=true", "--advertise-address=192.0.2.7"];
    let resolved = |flavor, flags: &[&str]| {
        let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
        match resolve(&flags, &[], flavor).unwrap() {
            Request::Run(resolved) => *resolved,
            other => panic!("{flags:?} asks for {other:?}"),
        }
    };
    for flavor in [SERVER, UP] {
        let mut first = resolved(flavor, &flags);
        let printed = crate::config::print::yaml(&first, true);
        assert!(printed.contains("runtime-config: \"policy/v1beta1=true\" # flag"), "{printed}");
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), &printed).unwrap();
        let second = resolved(flavor, &[&format!("--config-file={}", file.path().display())]);
        // The port of a file is meant.
        first.config.api_server.as_mut().unwrap().port_may_differ = false;
        assert_eq!(second.config, first.config);
    }
}

#[test]
fn the_etcd_flags_of_kube_apiserver_are_read() {
    let read = |flags: &[&str]| {
        let flags = [&["--etcd-servers=http://a:1"], flags].concat();
        let api = config(Flavor::KubeApiserver, &flags).unwrap().api_server.unwrap();
        (api.external_store.unwrap(), api.store_checks)
    };
    let seconds = Duration::from_secs;
    let (store, checks) = read(&[]);
    assert_eq!((store.compaction_interval, store.event_servers), (seconds(300), Vec::new()));
    assert_eq!(
        checks,
        StoreChecks { health_timeout: seconds(2), ready_timeout: seconds(2), has_override: false }
    );
    let (store, checks) = read(&[
        "--etcd-compaction-interval=0",
        "--etcd-servers-overrides=/events#http://b:1;http://c:1",
        "--etcd-healthcheck-timeout=9s",
        "--etcd-readycheck-timeout=4s",
        "--etcd-count-metric-poll-period=0",
        "--etcd-db-metric-poll-interval=0",
    ]);
    assert_eq!(
        (store.compaction_interval, &*urls(&store.event_servers)),
        (seconds(0), "http://b:1,http://c:1")
    );
    assert_eq!(
        checks,
        StoreChecks { health_timeout: seconds(9), ready_timeout: seconds(4), has_override: true }
    );
}

#[test]
fn contradictions_are_named() {
    let check = |flags: &[&str], part: &str| {
        let error = config(SERVER, flags).unwrap_err().to_string();
        assert!(error.contains(part), "{flags:?}: {error}");
    };
    check(&["--tls-cert-file=a"], "--tls-private-key-file is not");
    check(&["--etcd-cafile=a"], "--etcd-servers is not");
    check(&["--etcd-servers=https://a:1"], "no CA to verify");
    check(&["--etcd-compaction-interval=1m"], "--etcd-servers is not");
    for (entry, why) in [
        ("/events", "must be of format"),
        ("events#http://b:1", "must be of format"),
        ("/events#http://b:1;", "--etcd-servers-overrides"),
        ("/pods#http://b:1", "only /events"),
        ("/events#https://b:1", "no CA to verify"),
    ] {
        check(&["--etcd-servers=http://a:1", &format!("--etcd-servers-overrides={entry}")], why);
    }
    check(&["--bind-address=here"], "not an address");
    check(&["--secure-port=70000"], "not a port");
    check(&["--controllers=*,-jobs-controller"], "there is no \"-jobs-controller\"");
    check(&["--service-cluster-ip-range=10.0.0.0"], "not a range of addresses");
    check(&["--service-node-port-range=32767-30000"], "not a range of ports such as 30000-32767");
    check(&["--runtime-config=policy/v7=true"], "of policy there are v1");
    check(&["--tls-cipher-suites=TLS_A"], "Cipher suite TLS_A not supported");
    check(&["--tls-curve-preferences=25"], "none of [25] is implemented");
    check(&["--tls-curve-preferences=29,29"], "duplicate curve preference 29");
    check(&["--tls-sni-cert-key=a.crt"], "not a certificate and a key");
    check(&["--goaway-chance=0.03"], "not a number from 0 to 0.02");
    check(&["--cors-allowed-origins=example.com"], "does not pin");
    check(&["--strict-transport-security-directives=always"], "is invalid");
    check(&["--request-timeout=0"], "every request would time out");
    check(&["--kubernetes-service-node-port=443"], "not in --service-node-port-range");
    check(&["--allow-metric-labels=a=b"], "is not METRIC,LABEL");
    check(
        &["--admission-control=AlwaysAdmit", "--enable-admission-plugins=AlwaysDeny"],
        "mutually exclusive",
    );
    check(&["--audit-webhook-config-file=a"], "--audit-policy-file is not");
    let audit = ["--audit-policy-file=p", "--audit-webhook-config-file=a"];
    for (flag, part) in [
        ("--audit-webhook-batch-max-size=0", "--audit-webhook-batch-max-size is 0"),
        ("--audit-webhook-batch-throttle-qps=fast", "\"fast\" is no positive number"),
        ("--audit-webhook-truncate-max-batch-size=5", "is less than --audit-webhook-truncate-max-event-size"),
    ] {
        check(&[audit[0], audit[1], flag], part);
    }
    check(&[&format!("--data-dir=/{}", "long/".repeat(30))], "too long for the socket");
}

#[test]
fn names_that_etcd_has_too_reach_both_halves() {
    let flags = [
        "--tls-min-version=VersionTLS13",
        "--feature-gates=LeaseCheckpoint=false",
        "--feature-gates=WatchListCompression=false",
    ];
    let both = config(SERVER, &flags).unwrap();
    assert_eq!(both.security.tls_min, crate::config::effective::TlsVersion::V13);
    assert!(!both.feature_gates.is_enabled("LeaseCheckpoint"));
    let serving = both.api_server.unwrap().serving;
    assert_eq!(
        (serving.tls_min, serving.policy.compresses_watch_lists),
        (keelson_edge::tls::TlsVersion::Tls13, false)
    );
    assert!(config(Flavor::Etcd, &flags[..1]).is_err() && config(Flavor::Etcd, &flags[2..]).is_err());
    let of_etcd = [("ETCD_FEATURE_GATES".to_owned(), "LeaseCheckpoint=true".to_owned())];
    assert!(resolve(&["--etcd-servers=http://a:1".to_owned()], &of_etcd, Flavor::KubeApiserver).is_ok());
}

#[test]
fn the_flags_of_klog_set_level_and_format() {
    let logging = config(SERVER, &["--v=4", "--logging-format=text"]).unwrap().logging;
    assert_eq!((logging.level.as_str(), logging.json), ("debug", false));
    assert_eq!(config(SERVER, &["--v=4", "--log-level=warn"]).unwrap().logging.level, "warn");
}

/// The defaults are those of `server/options/audit.go`.
#[test]
fn audit_events_go_to_a_file_to_somebody_else_or_to_both() {
    let auditing = |flags: &[&str]| {
        let config = config(SERVER, &[&["--audit-policy-file=p"], flags].concat()).unwrap();
        config.api_server.unwrap().protection.audit.unwrap()
    };
    let both = auditing(&["--audit-log-path=-", "--audit-webhook-config-file=a"]);
    assert!(both.log.is_some());
    let webhook = both.webhook.unwrap();
    assert_eq!((webhook.mode, webhook.event_bytes_max), (Mode::Batch(BatchConfig::default()), None));
    assert_eq!(webhook.initial_backoff, Duration::from_secs(10));
    let strict = auditing(&[
        "--audit-webhook-config-file=a",
        "--audit-webhook-mode=blocking-strict",
        "--audit-webhook-truncate-enabled",
        "--audit-webhook-batch-initial-backoff=3s",
    ]);
    let webhook = strict.webhook.unwrap();
    assert_eq!((webhook.mode, webhook.event_bytes_max), (Mode::BlockingStrict, Some(100 << 10)));
    assert_eq!((strict.log, webhook.initial_backoff), (None, Duration::from_secs(3)));
}
