//! The files of TLS: certificates, keys, CA bundles, revocation lists, one of them damaged.
//!
//! Holds: loading gives a configuration or an error that names the file; no error shows a piece of the key. A list that panics
//! the program (GHSA-82j2) would show here. The keys are new in every process, so an input replays its damage, not its bytes.

use std::path::PathBuf;
use std::sync::OnceLock;

use keelson_edge::tls::{ServerTls, TlsSettings};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams, SerialNumber,
};

use crate::input::{Input, noises, patch};
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "certificates",
    rule: "a damaged file of TLS is refused by its name, without a piece of the key",
    seeds,
    run,
    input_bytes_max: 1024,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

/// Certificates of one process, for this target and for handshakes.
pub(super) struct Files {
    folder: tempfile::TempDir,
    /// Server certificate, its key, CA, revocation list in DER, as PEM.
    whole: [(&'static str, Vec<u8>); 5],
    /// The bodies of the PEM files, to damage what is in them.
    der: [Vec<u8>; 4],
    /// A client's certificate and key.
    pub(super) client: (Vec<u8>, Vec<u8>),
    pub(super) authority: Vec<u8>,
}

impl Files {
    pub(super) fn settings(&self) -> TlsSettings {
        let path = |name: &str| Some(self.folder.path().join(name));
        TlsSettings {
            cert_file: path("server.pem"),
            key_file: path("server.key"),
            trusted_ca_file: path("ca.pem"),
            crl_file: path("list.der"),
            client_cert_auth: true,
            ..TlsSettings::default()
        }
    }
}

pub(super) fn files() -> &'static Files {
    static FILES: OnceLock<Files> = OnceLock::new();
    FILES.get_or_init(|| {
        let key = || KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "ca");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let issuer = CertifiedIssuer::self_signed(params, key()).expect("a CA");
        let leaf = |name: &str, usage, key: &KeyPair| {
            let mut params = CertificateParams::new(vec!["localhost".to_owned()]).expect("a name");
            params.distinguished_name.push(DnType::CommonName, name);
            params.extended_key_usages = vec![usage];
            params.signed_by(key, &issuer).expect("a certificate")
        };
        let (server_key, client_key) = (key(), key());
        let server = leaf("server", ExtendedKeyUsagePurpose::ServerAuth, &server_key);
        let client = leaf("client", ExtendedKeyUsagePurpose::ClientAuth, &client_key);
        let revoked = |serial: &[u8]| RevokedCertParams {
            serial_number: SerialNumber::from_slice(serial),
            revocation_time: rcgen::date_time_ymd(2026, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: rcgen::date_time_ymd(2026, 1, 1),
            next_update: rcgen::date_time_ymd(2096, 1, 1),
            crl_number: SerialNumber::from(1u64),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked(&[1, 2, 3]), revoked(&[0x7f; 20])],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = list.signed_by(&issuer).expect("a list");
        let folder = tempfile::tempdir().expect("a folder");
        let whole = [
            ("server.pem", server.pem().into_bytes()),
            ("server.key", server_key.serialize_pem().into_bytes()),
            ("ca.pem", issuer.pem().into_bytes()),
            ("list.der", list.der().to_vec()),
            ("list.der", list.pem().expect("PEM").into_bytes()),
        ];
        let files = Files {
            folder,
            der: [
                server.der().to_vec(),
                server_key.serialize_der(),
                issuer.der().to_vec(),
                list.der().to_vec(),
            ],
            whole,
            client: (client.der().to_vec(), client_key.serialize_der()),
            authority: issuer.der().to_vec(),
        };
        files.whole.iter().take(4).for_each(|(name, content)| drop(files.write(name, content)));
        files
    })
}

impl Files {
    fn write(&self, name: &str, content: &[u8]) -> PathBuf {
        let path = self.folder.path().join(name);
        std::fs::write(&path, content).expect("a scratch file can be written");
        path
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let mut seeds: Vec<Vec<u8>> = (0..12).map(|mode| vec![mode, 0, 1, 0]).collect();
    seeds.extend(noises());
    seeds
}

fn run(bytes: &[u8]) {
    let files = files();
    let mut input = Input::new(bytes);
    let which = input.below(5);
    let (name, content) = &files.whole[which];
    let mut damaged = content.clone();
    match input.below(3) {
        // Anything at all.
        0 => damaged = input.rest().to_vec(),
        1 => drop(patch(&mut damaged, &mut input)),
        // What stands in the armour.
        _ => {
            let label = ["CERTIFICATE", "PRIVATE KEY", "CERTIFICATE", "X509 CRL", "X509 CRL"][which];
            let mut der = files.der[which.min(3)].clone();
            patch(&mut der, &mut input);
            damaged = match which {
                3 => der,
                _ => armoured(label, &der),
            };
        }
    }
    let path = files.write(name, &damaged);
    let loaded = ServerTls::load(files.settings());
    files.write(name, if which == 4 { &files.whole[3].1 } else { content });
    if let Err(error) = loaded {
        let text = format!("{error} {error:?}");
        let named = text.contains(path.to_str().expect("a path"));
        assert!(named || text.contains("server."), "{text}");
        let key = std::str::from_utf8(&files.whole[1].1).expect("PEM is ASCII");
        for line in key.lines().filter(|line| !line.starts_with('-')) {
            assert!(!text.contains(&line[..line.len().min(16)]), "a piece of the key: {text}");
        }
    }
}

fn armoured(label: &str, der: &[u8]) -> Vec<u8> {
    use base64::Engine;
    let body = base64::engine::general_purpose::STANDARD.encode(der);
    let lines: Vec<&str> =
        body.as_bytes().chunks(64).map(|line| std::str::from_utf8(line).expect("base64 is ASCII")).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n")).into_bytes()
}
