//! Tests of the configuration file's reader.

use std::io::Write;

use super::*;
use crate::config::table;
use crate::config::value::Value;

fn read_text(text: impl AsRef<[u8]>) -> Result<(Given, Vec<String>), ConfigError> {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(text.as_ref()).unwrap();
    read(file.path(), table::STORE)
}

#[test]
fn reads_a_file_as_etcd_ships_it() {
    let (given, remarks) = read_text(
        "# This is a comment\n\
         name: 'default'\n\
         data-dir:\n\
         wal-dir: ''\n\
         heartbeat-interval: 100\n\
         quota-backend-bytes: 0\n\
         listen-peer-urls: http://localhost:2380\n\
         listen-client-urls: \"http://10.0.0.1:2379,http://127.0.0.1:2379\"\n\
         cors:\n\
         discovery:\n\
         discovery-fallback: 'proxy'\n\
         proxy: 'off'\n\
         strict-reconfig-check: false\n\
         client-transport-security:\n\
         \x20 cert-file: /c.pem\n\
         \x20 client-cert-auth: true\n\
         \x20 auto-tls: false\n\
         peer-transport-security:\n\
         \x20 allowed-cn: [a, b]\n\
         log-outputs: [stderr]\n\
         watch-progress-notify-interval: 600000000000\n\
         grpc-keepalive-timeout: 30s\n\
         auto-compaction-retention: \"1\"\n",
    )
    .unwrap();
    assert_eq!(given.value("listen-client-urls").text(), "http://10.0.0.1:2379,http://127.0.0.1:2379");
    assert!(!given.is_set("data-dir"));
    assert_eq!(given.value("cert-file"), Value::Text("/c.pem".into()));
    assert_eq!(given.value("client-cert-auth"), Value::Switch(true));
    assert_eq!(given.value("peer-cert-allowed-cn").text(), "a,b");
    assert_eq!(given.value("strict-reconfig-check"), Value::Switch(false));
    assert_eq!(given.value("watch-progress-notify-interval").text(), "10m");
    assert_eq!(given.value("grpc-keepalive-timeout").text(), "30s");
    assert_eq!(given.source("name"), Source::File);
    assert_eq!(remarks.len(), 2, "{remarks:?}");
}

#[test]
fn yaml_is_read_as_etcd_reads_it() {
    let text =
        "\u{feff}max-txn-ops: 010\r\nlog-outputs: [a:]\r\nname: 'one\r\ntwo'\r\ndata-dir: |\r\n  /data";
    let in_utf_16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), &in_utf_16] {
        let (given, _) = read_text(bytes).unwrap();
        let found = ["max-txn-ops", "log-outputs", "name", "data-dir"].map(|name| given.value(name).text());
        assert_eq!(found, ["8", "a:", "one two", "/data"]);
    }
}

#[test]
fn yaml_1_2_and_overridden_merges_are_read() {
    let (given, _) = read_text(
        "%YAML 1.2\n---\n\
         pre-vote: fAlse\n\t\n\
         client-transport-security: &tls {cert-file: /c.pem, key-file: /k.pem}\n\
         peer-transport-security: {<<: *tls, cert-file: /p.pem}\n---\n",
    )
    .unwrap();
    let found = ["pre-vote", "peer-cert-file", "peer-key-file"].map(|name| given.value(name).text());
    assert_eq!(found, ["false", "/p.pem", "/k.pem"]);
}

#[test]
fn reads_json_and_empty_files() {
    let (given, _) = read_text("{\"name\": \"a\", \"pre-vote\": false, \"max-txn-ops\": 7}").unwrap();
    assert_eq!(given.value("max-txn-ops"), Value::Unsigned(7));
    for text in ["", "# nothing\n", "---\n", "null\n", "{}"] {
        assert_eq!(read_text(text).unwrap().0.names().count(), 0, "{text:?}");
    }
}

#[test]
fn a_discovery_service_is_read_as_etcd_writes_it() {
    let (given, _) = read_text(
        "discovery-config:\n\
         \x20 token: t\n\
         \x20 client:\n\
         \x20   endpoints: [http://a:1, http://b:2]\n\
         \x20   dial-timeout: 3000000000\n\
         \x20   secure:\n\
         \x20     insecure-transport: false\n\
         \x20   auth:\n\
         \x20     username: root\n",
    )
    .unwrap();
    let read = |name: &str| given.value(name).text();
    assert_eq!(read("discovery-token"), "t");
    assert_eq!(read("discovery-endpoints"), "http://a:1,http://b:2");
    assert_eq!(read("discovery-dial-timeout"), "3s");
    assert_eq!(given.value("discovery-insecure-transport"), Value::Switch(false));
    assert_eq!(read("discovery-user"), "root");
}

#[test]
fn faults_name_the_key_and_the_remedy() {
    let check = |text: &str, problem: &str, remedy: &str| {
        let error = read_text(text).unwrap_err();
        assert!(error.to_string().contains(problem), "{error}");
        assert!(error.remedy().contains(remedy), "{}", error.remedy());
        assert_eq!(error.exit_code(), 1);
    };
    check(
        "name: a\nlisten-client-url: http://a:1\n",
        "unknown key \"listen-client-url\"",
        "\"listen-client-urls\"",
    );
    check("name: a\nlisten-client-url: http://a:1\n", "line 2", "");
    check("cert-file: /c.pem\n", "unknown key \"cert-file\"", "\"client-transport-security.cert-file\"");
    check(
        "peer-transport-security:\n  cert-fle: x\n",
        "unknown key \"peer-transport-security.cert-fle\"",
        "peer-transport-security.cert-file",
    );
    check(
        "experimental-corrupt-check-time: 1\n",
        "experimental-corrupt-check-time",
        "write corrupt-check-time",
    );
    check("discovery-config:\n  tokn: x\n", "unknown key \"discovery-config.tokn\"", "");
    check("discovery-config:\n  client: x\n", "unknown key \"discovery-config.client\"", "");
    check(
        "client-transport-security:\n  allowed-cn: [x]\n",
        "allowed-cn is not supported",
        "allowed-hostname",
    );
    check(
        "heartbeat-interval: often\n",
        "heartbeat-interval: \"often\" is not a whole number",
        "whole number",
    );
    check("name: [a, b]\n", "name wants a single value", "");
    check("- a\n", "not a map", "");
    check("name: a\nname: b\n", "parse the configuration file", "");
    check("name: a\n---\nname: b\n", "several YAML documents", "");
    check("  name: a\ndata-dir: b\n", "several YAML documents", "");
    check("name: 'a\n", "parse the configuration file", "");
}
