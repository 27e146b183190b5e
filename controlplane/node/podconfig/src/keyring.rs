//! Credentials for registries, from pull secrets and from Docker's configuration files.
//!
//! # Invariants
//! - Credentials go only to a registry whose host and port match their key.
//! - No error quotes the content of a file or Secret.
//!
//! Source: kubernetes `pkg/credentialprovider`.

use std::collections::BTreeMap;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use keelson_cri::v1;
use keelson_go::quoted;
use keelson_go::url::Url;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::{Data, Error, ImageReference};

/// The key under which `docker login` files the credentials of Docker Hub.
const DOCKER_HUB: &str = "index.docker.io";

/// Credentials by registry and path.
#[derive(Clone, Debug, Default)]
pub struct Keyring {
    /// By `host[:port][/path]`; the host's labels may have `*`.
    entries: BTreeMap<String, Vec<v1::AuthConfig>>,
}

#[derive(Deserialize)]
struct ConfigJson {
    #[serde(alias = "Auths")]
    auths: Option<BTreeMap<String, Entry>>,
}

#[derive(Deserialize)]
struct Entry {
    #[serde(alias = "Username")]
    username: Option<String>,
    #[serde(alias = "Password")]
    password: Option<String>,
    #[serde(alias = "Auth")]
    auth: Option<String>,
}

impl Keyring {
    /// The node's credentials: the first readable `config.json` in the root directory, `<home>/.docker` and `/.docker`,
    /// or else the first `.dockercfg` in the root directory, `home` and `/`.
    pub fn of_node(root_dir: &Path, home: Option<&Path>, read: impl Fn(&Path) -> Option<Vec<u8>>) -> Keyring {
        let files = |in_root: &str, in_home: &'static str| {
            let homes = home.into_iter().chain([Path::new("/")]).map(move |home| home.join(in_home));
            std::iter::once(root_dir.join(in_root)).chain(homes).filter_map(|path| read(&path))
        };
        let mut keyring = Keyring::default();
        if !files("config.json", ".docker/config.json").any(|file| keyring.add_config_json(&file).is_ok()) {
            files(".dockercfg", ".dockercfg").any(|file| keyring.add_dockercfg(&file).is_ok());
        }
        keyring
    }

    /// Adds a pull secret. A Secret of another type adds nothing.
    ///
    /// # Errors
    /// The content is malformed; nothing is added.
    pub fn add_secret(&mut self, secret_type: &str, data: &Data) -> Result<(), Error> {
        let file = |key: &str| data.get(key).filter(|file| !file.is_empty());
        match (secret_type, file(".dockerconfigjson"), file(".dockercfg")) {
            ("kubernetes.io/dockerconfigjson", Some(file), _) => self.add_config_json(file),
            ("kubernetes.io/dockercfg", _, Some(file)) => self.add_dockercfg(file),
            _ => Ok(()),
        }
    }

    /// Adds a file in the format of `config.json`.
    ///
    /// # Errors
    /// The content is malformed; nothing is added.
    pub fn add_config_json(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.add(decode::<ConfigJson>(bytes)?.auths.unwrap_or_default())
    }

    /// Adds a file in the older format of `.dockercfg`.
    ///
    /// # Errors
    /// The content is malformed; nothing is added.
    pub fn add_dockercfg(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.add(decode(bytes)?)
    }

    /// The credentials to try for an image, those of the longest path first.
    pub fn lookup(&self, image: &str) -> Vec<v1::AuthConfig> {
        let Ok(ImageReference { repository, .. }) = ImageReference::parse(image) else { return Vec::new() };
        // In reverse order a key comes before its prefixes, and a letter before `*`.
        let matching = self.entries.iter().rev().filter(|(key, _)| covers(key, &repository));
        let found: Vec<_> = matching.flat_map(|(_, credentials)| credentials).cloned().collect();
        match self.entries.get(DOCKER_HUB) {
            Some(of_hub) if found.is_empty() && repository.starts_with("docker.io/") => of_hub.clone(),
            _ => found,
        }
    }

    fn add(&mut self, entries: BTreeMap<String, Entry>) -> Result<(), Error> {
        let mut decoded = Vec::new();
        for (registry, entry) in entries {
            let credentials = entry.credentials().ok_or_else(|| {
                Error(format!(
                    "registry {}: unable to parse auth field, must be formatted as base64(username:password)",
                    quoted(&registry)
                ))
            })?;
            decoded.extend(key(&registry).map(|key| (key, credentials)));
        }
        for (key, credentials) in decoded {
            self.entries.entry(key).or_default().push(credentials);
        }
        Ok(())
    }
}

impl Entry {
    /// `auth` wins over the two plain fields.
    fn credentials(self) -> Option<v1::AuthConfig> {
        let (username, password) = match self.auth.filter(|auth| !auth.is_empty()) {
            Some(auth) => {
                // The program base64 wraps long lines.
                let pair =
                    STANDARD_NO_PAD.decode(auth.replace(['\r', '\n'], "").trim_end_matches('=')).ok()?;
                let (username, password) = str::from_utf8(&pair).ok()?.split_once(':')?;
                (username.to_owned(), password.to_owned())
            }
            None => (self.username.unwrap_or_default(), self.password.unwrap_or_default()),
        };
        Some(v1::AuthConfig { username, password, ..Default::default() })
    }
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(bytes).map_err(|error| {
        Error(format!(
            "not a Docker configuration: unexpected JSON at line {}, column {}",
            error.line(),
            error.column()
        ))
    })
}

/// A registry's address without scheme and without the version of its API.
fn key(registry: &str) -> Option<String> {
    let has_scheme = registry.starts_with("https://") || registry.starts_with("http://");
    let url =
        Url::parse(&if has_scheme { registry.to_owned() } else { format!("https://{registry}") }).ok()?;
    let versioned = url.path.starts_with("/v1/") || url.path.starts_with("/v2/");
    let path = &url.path[if versioned { 3 } else { 0 }..];
    Some(format!("{}{}", url.host, if path == "/" { "" } else { path }))
}

/// Whether a key applies to a repository: equal ports, hosts that match label by label, and a path that is a prefix.
fn covers(key: &str, repository: &str) -> bool {
    let ((key_host, key_port, key_path), (host, port, path)) = (parts(key), parts(repository));
    key_port == port
        && path.starts_with(key_path)
        && key_host.split('.').count() == host.split('.').count()
        && key_host.split('.').zip(host.split('.')).all(|(pattern, label)| matches_glob(pattern, label))
}

/// Host, port and path.
fn parts(address: &str) -> (&str, &str, &str) {
    let (authority, path) = address.split_once('/').unwrap_or((address, ""));
    let with_port = authority.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
    let (host, port) = with_port.unwrap_or((authority, ""));
    (host, port, path)
}

fn matches_glob(pattern: &str, label: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == label };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let between = label.strip_prefix(first).and_then(|label| label.strip_suffix(last));
    between
        .and_then(|text| middle.split('*').try_fold(text, |text, piece| Some(text.split_once(piece)?.1)))
        .is_some()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn users(keyring: &Keyring, image: &str) -> Vec<String> {
        keyring.lookup(image).into_iter().map(|credentials| credentials.username).collect()
    }

    #[test]
    fn keys_match_by_host_port_and_path() {
        let keys =
            ["r.example", "r.example/team", "http://r.example:5000/v2/", "*.example", "a*-*z.b.example"];
        let mut keyring = Keyring::default();
        for key in keys.into_iter().chain(["https://index.docker.io/v1/", "[::1]:5000", "bad host"]) {
            keyring.add_dockercfg(json!({key: {"username": key}}).to_string().as_bytes()).unwrap();
        }
        for (image, expected) in [
            ("r.example/team/app:1", &["r.example/team", "r.example", "*.example"][..]),
            ("r.example/app", &["r.example", "*.example"]),
            ("r.example:5000/app", &["http://r.example:5000/v2/"]),
            ("ab-yz.b.example/app", &["a*-*z.b.example"]),
            ("az.b.example/app", &[]),
            ("r.example.org/app", &[]),
            ("busybox", &["https://index.docker.io/v1/"]),
            ("localhost/app", &[]),
            ("[::1]:5000/app", &["[::1]:5000"]),
        ] {
            assert_eq!(users(&keyring, image), expected, "{image}");
        }
    }

    #[test]
    fn secrets_of_both_types_are_tried_in_their_order() {
        let data = |key: &str, file: &str| Data::from([(key.to_owned(), file.as_bytes().to_vec())]);
        let current =
            data(".dockerconfigjson", r#"{"auths": {"r.example": {"username": "x", "auth": "YTpi\nOmM="}}}"#);
        let old = data(".dockercfg", r#"{"r.example": {"Username": "old", "email": null}}"#);
        let mut keyring = Keyring::default();
        keyring.add_secret("Opaque", &current).unwrap();
        keyring.add_secret("kubernetes.io/dockerconfigjson", &current).unwrap();
        keyring.add_secret("kubernetes.io/dockercfg", &old).unwrap();
        assert_eq!(users(&keyring, "r.example/a"), ["a", "old"]);
        assert_eq!(keyring.lookup("r.example/a")[0].password, "b:c");
    }

    #[test]
    fn an_error_shows_no_content_and_adds_nothing() {
        let mut keyring = Keyring::default();
        for file in [r#"{"a.example": "hunter2"}"#, r#"{"a.example": {}, "b.example": {"auth": "hunter2"}}"#]
        {
            assert!(!keyring.add_dockercfg(file.as_bytes()).unwrap_err().to_string().contains("hunter2"));
        }
        assert!(keyring.entries.is_empty());
    }

    #[test]
    fn the_node_has_its_first_sound_file() {
        let mut files = BTreeMap::from([
            ("/kubelet/config.json", "{"),
            ("/user/.docker/config.json", r#"{"auths": {"r.example": {"username": "home"}}}"#),
            ("/.docker/config.json", r#"{"auths": {"r.example": {"username": "top"}}}"#),
            ("/kubelet/.dockercfg", r#"{"r.example": {"username": "old"}}"#),
        ]);
        let of_node = |files: &BTreeMap<&str, &str>| {
            let read = |path: &Path| files.get(path.to_str()?).map(|file| file.as_bytes().to_vec());
            users(&Keyring::of_node(Path::new("/kubelet"), Some(Path::new("/user")), read), "r.example/a")
        };
        assert_eq!(of_node(&files), ["home"]);
        files.retain(|path, _| path.starts_with("/kubelet"));
        assert_eq!(of_node(&files), ["old"]);
    }

    proptest! {
        #![proptest_config(crate::testing::seeded())]
        #[test]
        fn any_key_and_any_bytes_are_survived(key in "(https://|/v1/|[a*.:/%é\\[\\]]){0,8}", bytes in any::<Vec<u8>>()) {
            let mut keyring = Keyring::default();
            let _ = keyring.add_config_json(&bytes);
            keyring.add_dockercfg(json!({key.clone(): {}}).to_string().as_bytes()).unwrap();
            prop_assert!(keyring.lookup("b.example/app").is_empty() || key.contains('*'));
        }
    }
}
