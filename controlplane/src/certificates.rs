//! The certificates of a control plane: its authority, the server's and the first administrator's; and by which extension servers
//! know the server, from an authority that signs nothing else.
//!
//! Owns a folder with `ca`, `apiserver`, `admin`, `front-proxy-ca` and `front-proxy-client`, each as `.crt` and `.key`.
//!
//! # Invariants
//! - Files are readable by their owner alone and replaced as a whole, keys before certificates.
//! - What is good is kept.
//! - What nears its end, or does not name this machine as it is now, is made anew. A new authority stands before the old one in
//!   `ca.crt`, so that who was signed by the old one stays known.
//!
//! Source: the names and lifetimes of kubeadm (`cmd/kubeadm/app/phases/certs`).

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

const AUTHORITY_LIFE: Duration = Duration::from_secs(3650 * 24 * 3600);
/// Longer than a certificate it signs lives, so that none outlives it.
const AUTHORITY_RENEWED_BEFORE: Duration = Duration::from_secs(730 * 24 * 3600);
const LIFE: Duration = Duration::from_secs(365 * 24 * 3600);
/// A third of the life: a machine that is started once in a season never meets the end.
const RENEWED_BEFORE: Duration = Duration::from_secs(122 * 24 * 3600);
/// Clocks of machines differ; a new certificate must be valid on all of them.
const BACKDATED: Duration = Duration::from_secs(3600);

/// An authority: its files, and its subject, by which a certificate is known as one that this program can sign for.
#[derive(Clone, Copy)]
struct Role {
    name: &'static str,
    subject: &'static str,
}

const CLUSTER: Role = Role { name: "ca", subject: "keelson" };
/// Whoever has a certificate of it may speak for everybody at extension servers, so no user gets any.
const PROXIES: Role = Role { name: "front-proxy-ca", subject: "front-proxy-ca" };

/// The common name under which extension servers know this one.
pub const PROXY: &str = "front-proxy-client";

/// A certificate and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pair {
    /// The certificate, PEM.
    pub certificate: PathBuf,
    /// The key, PEM.
    pub key: PathBuf,
}

/// Where the certificates are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificates {
    /// The authority; its key is needed by this module alone.
    pub authority: PathBuf,
    /// Of the API's port.
    pub server: Pair,
    /// Of the first administrator.
    pub admin: Pair,
    /// Who signed what extension servers are shown.
    pub proxies: PathBuf,
    /// What they are shown.
    pub proxy: Pair,
    /// Whether any was made just now.
    pub renewed: bool,
}

/// What keeps certificates from being made or used.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    /// A file or folder cannot be read or written.
    #[error("cannot {doing} {}", path.display())]
    Io {
        /// `read`, `write`, ...
        doing: &'static str,
        /// Which.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The files of the authority are not a pair of ours.
    #[error("{} is no authority that can sign here: {problem}", path.display())]
    Authority {
        /// The certificate.
        path: PathBuf,
        /// What is wrong.
        problem: &'static str,
    },
    /// The library refused.
    #[error("cannot make the certificate {name}")]
    Make {
        /// Whose.
        name: &'static str,
        /// Why.
        #[source]
        source: rcgen::Error,
    },
}

/// Finds the certificates in a folder, and makes those that are missing or no longer good.
///
/// `names` are the names and addresses under which clients reach the server; `now` is the time since 1970.
///
/// # Errors
/// See [`CertificateError`]; what is in the folder stays usable.
pub fn ensure(folder: &Path, names: &[String], now: Duration) -> Result<Certificates, CertificateError> {
    let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(folder);
    made.map_err(|source| CertificateError::Io { doing: "create", path: folder.to_owned(), source })?;
    let mut new = Vec::new();
    let authority = Authority::ensure(CLUSTER, folder, now, &mut new)?;
    let proxies = Authority::ensure(PROXIES, folder, now, &mut new)?;
    let leaves = [
        Leaf { name: "apiserver", user: "kube-apiserver", group: None, names },
        // The user that kubeadm and kubectl's documentation know; the group is what gives the rights.
        Leaf { name: "admin", user: "kubernetes-admin", group: Some("system:masters"), names: &[] },
    ];
    let proxy = Leaf { name: PROXY, user: PROXY, group: None, names: &[] };
    for (leaf, authority) in leaves.iter().map(|leaf| (leaf, &authority)).chain([(&proxy, &proxies)]) {
        if authority.is_new || !leaf.is_good(folder, now) {
            leaf.make(folder, authority, now, &mut new)?;
        }
    }
    let renewed = !new.is_empty();
    write(folder, new)?;
    let pair = |name| {
        let [certificate, key] = files(folder, name);
        Pair { certificate, key }
    };
    let [authority, proxies] = [CLUSTER, PROXIES].map(|role| folder.join(format!("{}.crt", role.name)));
    let (server, admin, proxy) = (pair("apiserver"), pair("admin"), pair(PROXY));
    Ok(Certificates { authority, server, admin, proxies, proxy, renewed })
}

/// A file to be written.
pub(crate) type New = (PathBuf, String);

fn files(folder: &Path, name: &str) -> [PathBuf; 2] {
    [folder.join(format!("{name}.crt")), folder.join(format!("{name}.key"))]
}

struct Authority {
    issuer: Issuer<'static, KeyPair>,
    is_new: bool,
}

impl Authority {
    fn ensure(
        role: Role,
        folder: &Path,
        now: Duration,
        new: &mut Vec<New>,
    ) -> Result<Authority, CertificateError> {
        let Role { name, subject } = role;
        let [certificate, key] = files(folder, name);
        let held = match fs::read_to_string(&certificate) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            Err(source) => return Err(CertificateError::Io { doing: "read", path: certificate, source }),
        };
        if !held.is_empty() {
            let wrong = |problem| CertificateError::Authority { path: certificate.clone(), problem };
            let pair = key_of(&key).ok_or_else(|| wrong("its key cannot be read"))?;
            let seen = Seen::of(held.as_bytes()).ok_or_else(|| wrong("it cannot be read"))?;
            if seen.key != pair.public_key_raw() {
                return Err(wrong("its key is the key of another"));
            }
            if seen.subject != subject {
                return Err(wrong("it was made by another program"));
            }
            if seen.end > now + AUTHORITY_RENEWED_BEFORE {
                return Ok(Authority { issuer: Issuer::new(params(subject), pair), is_new: false });
            }
            tracing::warn!(file = %certificate.display(), "an authority of the cluster nears its end; a new one takes over");
        }
        let pair = new_key(name)?;
        let mut params = params(subject);
        validity(&mut params, now, AUTHORITY_LIFE);
        let made = params.self_signed(&pair).map_err(|source| CertificateError::Make { name, source })?;
        new.push((key, pair.serialize_pem()));
        new.push((certificate, made.pem() + &held));
        Ok(Authority { issuer: Issuer::new(params, pair), is_new: true })
    }
}

/// What all certificates of the authority have in common: the issuer of a certificate is found by it.
fn params(subject: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, subject);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages =
        vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign, KeyUsagePurpose::DigitalSignature];
    params
}

/// A certificate that the authority signs: for a server if it has names, else for a user.
struct Leaf<'a> {
    name: &'static str,
    user: &'static str,
    group: Option<&'static str>,
    names: &'a [String],
}

impl Leaf<'_> {
    fn is_good(&self, folder: &Path, now: Duration) -> bool {
        let [certificate, key] = files(folder, self.name);
        let seen = fs::read(certificate).ok().and_then(|text| Seen::of(&text));
        let (Some(seen), Some(key)) = (seen, key_of(&key)) else { return false };
        seen.key == key.public_key_raw()
            && seen.end > now + RENEWED_BEFORE
            && self.names.iter().all(|name| seen.names.contains(name))
    }

    fn make(
        &self,
        folder: &Path,
        authority: &Authority,
        now: Duration,
        new: &mut Vec<New>,
    ) -> Result<(), CertificateError> {
        let failed = |source| CertificateError::Make { name: self.name, source };
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        if let Some(group) = self.group {
            params.distinguished_name.push(DnType::OrganizationName, group);
        }
        params.distinguished_name.push(DnType::CommonName, self.user);
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = match self.names {
            [] => vec![ExtendedKeyUsagePurpose::ClientAuth],
            _ => vec![ExtendedKeyUsagePurpose::ServerAuth],
        };
        for name in self.names {
            params.subject_alt_names.push(match name.parse::<IpAddr>() {
                Ok(address) => SanType::IpAddress(address),
                Err(_) => SanType::DnsName(name.as_str().try_into().map_err(failed)?),
            });
        }
        validity(&mut params, now, LIFE);
        let pair = new_key(self.name)?;
        let made = params.signed_by(&pair, &authority.issuer).map_err(failed)?;
        let [certificate, key] = files(folder, self.name);
        new.push((key, pair.serialize_pem()));
        new.push((certificate, made.pem()));
        Ok(())
    }
}

fn new_key(name: &'static str) -> Result<KeyPair, CertificateError> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(|source| CertificateError::Make { name, source })
}

fn key_of(path: &Path) -> Option<KeyPair> {
    KeyPair::from_pem(&fs::read_to_string(path).ok()?).ok()
}

fn validity(params: &mut CertificateParams, now: Duration, life: Duration) {
    let date = |at: Duration| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(at.as_secs());
    params.not_before = date(now.saturating_sub(BACKDATED));
    params.not_after = date(now + life);
}

/// What matters of a certificate that was made earlier.
struct Seen {
    subject: String,
    key: Vec<u8>,
    /// Since 1970.
    end: Duration,
    names: Vec<String>,
}

impl Seen {
    /// The first certificate of a PEM text.
    fn of(text: &[u8]) -> Option<Seen> {
        let der = CertificateDer::from_pem_slice(text).ok()?;
        let (_, parsed) = X509Certificate::from_der(der.as_ref()).ok()?;
        let subject = parsed.subject().iter_common_name().next()?.as_str().ok()?.to_owned();
        let names = match parsed.subject_alternative_name() {
            Ok(Some(names)) => names.value.general_names.iter().filter_map(name).collect(),
            _ => Vec::new(),
        };
        Some(Seen {
            subject,
            key: parsed.public_key().subject_public_key.data.to_vec(),
            end: Duration::from_secs(u64::try_from(parsed.validity().not_after.timestamp()).unwrap_or(0)),
            names,
        })
    }
}

/// A name as it was asked for.
fn name(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => match **bytes {
            [a, b, c, d] => Some(IpAddr::from([a, b, c, d]).to_string()),
            _ => <[u8; 16]>::try_from(*bytes).ok().map(|bytes| IpAddr::from(bytes).to_string()),
        },
        _ => None,
    }
}

/// Writes all files beside their places, then makes them durable, then moves them there in their order.
pub(crate) fn write(folder: &Path, new: Vec<New>) -> Result<(), CertificateError> {
    let failed = |doing, path: &Path| {
        let path = path.to_owned();
        move |source| CertificateError::Io { doing, path, source }
    };
    if new.is_empty() {
        return Ok(());
    }
    let mut written = Vec::with_capacity(new.len());
    for (path, text) in new {
        let beside = match path.extension() {
            Some(kind) => path.with_extension(format!("{}.new", kind.to_string_lossy())),
            None => path.with_extension("new"),
        };
        // What a crash left may have other rights, and a mode is for new files only.
        match fs::remove_file(&beside) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(failed("replace", &beside)(error));
            }
            _ => {}
        }
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&beside);
        let mut file = file.map_err(failed("create", &beside))?;
        file.write_all(text.as_bytes()).map_err(failed("write", &beside))?;
        written.push((file, beside, path));
    }
    for (file, beside, _) in &written {
        file.sync_all().map_err(failed("sync", beside))?;
    }
    for (_, beside, path) in &written {
        fs::rename(beside, path).map_err(failed("replace", path))?;
    }
    File::open(folder).and_then(|folder| folder.sync_all()).map_err(failed("sync", folder))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    const NOW: Duration = Duration::from_secs(1_800_000_000);
    const DAY: Duration = Duration::from_secs(24 * 3600);

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    fn seen(path: &Path) -> Seen {
        Seen::of(&fs::read(path).unwrap()).unwrap()
    }

    #[test]
    fn they_are_private_made_once_and_name_the_server() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path().join("certificates");
        let wanted = names(&["localhost", "127.0.0.1", "::1", "10.96.0.1"]);
        let made = ensure(&folder, &wanted, NOW).unwrap();
        assert!(made.renewed);
        for entry in fs::read_dir(&folder).unwrap() {
            let entry = entry.unwrap();
            let mode = entry.metadata().unwrap().permissions().mode() & 0o777;
            assert_eq!(mode, 0o600, "{:?}", entry.file_name());
        }
        assert_eq!(fs::metadata(&folder).unwrap().permissions().mode() & 0o777, 0o700);
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 10);
        assert_eq!(seen(&made.server.certificate).names, wanted);
        let before = fs::read(&made.server.certificate).unwrap();
        let again = ensure(&folder, &wanted, NOW + DAY).unwrap();
        assert_eq!(again, Certificates { renewed: false, ..made.clone() });
        assert_eq!(fs::read(&made.server.certificate).unwrap(), before);
    }

    #[test]
    fn the_server_is_renamed_when_the_machine_is() {
        let folder = tempfile::tempdir().unwrap();
        let made = ensure(folder.path(), &names(&["localhost"]), NOW).unwrap();
        let (authority, admin) =
            (fs::read(&made.authority).unwrap(), fs::read(&made.admin.certificate).unwrap());
        ensure(folder.path(), &names(&["localhost", "192.0.2.7"]), NOW).unwrap();
        assert!(seen(&made.server.certificate).names.contains(&"192.0.2.7".to_owned()));
        assert_eq!(fs::read(&made.authority).unwrap(), authority);
        assert_eq!(fs::read(&made.admin.certificate).unwrap(), admin);
    }

    #[test]
    fn none_ends_before_it_is_renewed() {
        let folder = tempfile::tempdir().unwrap();
        let wanted = names(&["localhost"]);
        let mut now = NOW;
        let first = fs::read_to_string(ensure(folder.path(), &wanted, now).unwrap().authority).unwrap();
        // Started once in a season for thirteen years.
        for _ in 0..52 {
            now += DAY * 91;
            let found = ensure(folder.path(), &wanted, now).unwrap();
            for path in [&found.authority, &found.server.certificate, &found.admin.certificate] {
                assert!(seen(path).end > now + DAY * 91, "{}", path.display());
            }
            let known = fs::read_to_string(&found.authority).unwrap();
            assert!(known.ends_with(&first), "who the first authority signed is known no longer");
        }
    }

    #[test]
    fn an_authority_of_others_is_left_alone() {
        let folder = tempfile::tempdir().unwrap();
        let made = ensure(folder.path(), &[], NOW).unwrap();
        let key = folder.path().join("ca.key");
        fs::write(&key, new_key("ca").unwrap().serialize_pem()).unwrap();
        let error = ensure(folder.path(), &[], NOW).unwrap_err();
        assert!(error.to_string().contains("the key of another"), "{error}");
        fs::write(&made.authority, "garbage").unwrap();
        assert!(ensure(folder.path(), &[], NOW).is_err());
        assert_eq!(fs::read(&made.authority).unwrap(), b"garbage");
    }
}
