//! The files that make up the kubeconfig, and which of them each change is written to.
//!
//! # Invariants
//! - As client-go: the files of `$KUBECONFIG` in their order, each once.
//! - An existing item is updated in its file. A new one goes to the first file that exists, or else to the last of the list.
//!
//! Source: k8s.io/client-go `tools/clientcmd/config.go`, `loader.go`.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};

use crate::document::Document;
use crate::file::{self, Lock};
use crate::{AddedContext, Entry, Error};

/// The name of the cluster extension that records the CA file.
const EXTENSION: &str = "keelson";

/// How many numbered names are searched for the cluster's existing entry.
const NAME_CANDIDATES_MAX: usize = 100;

/// The owner of the files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// User.
    pub uid: u32,
    /// Group.
    pub gid: u32,
    /// Home directory.
    pub home: PathBuf,
}

/// The environment that determines the files.
#[derive(Clone, Debug, Default)]
pub struct Environment {
    /// `$KUBECONFIG`: a list of files.
    pub kubeconfig: Option<OsString>,
    /// `$HOME`.
    pub home: Option<PathBuf>,
    /// The user who ran `sudo`, and who owns the files instead of root.
    pub sudo_user: Option<Owner>,
}

#[derive(Clone, Debug)]
pub struct LoadingRules {
    files: Vec<PathBuf>,
    owner: Option<Owner>,
}

impl LoadingRules {
    /// The rules for an environment.
    ///
    /// # Errors
    /// Neither a list nor a home directory.
    pub fn new(environment: Environment) -> Result<LoadingRules, Error> {
        let owner = environment.sudo_user;
        let mut files: Vec<PathBuf> = Vec::new();
        let listed = environment.kubeconfig.unwrap_or_default();
        for path in std::env::split_paths(&listed).filter(|path| !path.as_os_str().is_empty()) {
            if !files.contains(&path) {
                files.push(path);
            }
        }
        if files.is_empty() {
            let home = owner.as_ref().map(|owner| owner.home.clone()).or(environment.home);
            let home = home.filter(|home| !home.as_os_str().is_empty()).ok_or(Error::NoHome)?;
            files.push(home.join(".kube").join("config"));
        }
        Ok(LoadingRules { files, owner })
    }

    /// The rules of `--kubeconfig`.
    pub fn of_file(file: PathBuf) -> LoadingRules {
        LoadingRules { files: vec![file], owner: None }
    }

    /// Reads a context of the merged files, with its namespace; the current one if none is named.
    ///
    /// # Errors
    /// As [`crate::Connection::read`].
    pub fn connection(&self, context: Option<&str>) -> Result<(crate::Connection, Option<String>), Error> {
        let path = self.default_file().to_owned();
        std::fs::metadata(&path).map_err(|error| Error::Io { doing: "read", path, error })?;
        let documents: Vec<Document> =
            self.files.iter().map(|file| Document::read(file)).collect::<Result<_, _>>()?;
        crate::Connection::merged(&documents, context)
    }

    /// The file that new items are written to.
    pub fn default_file(&self) -> &Path {
        let existing = self.files.iter().find(|path| path.exists());
        existing.or(self.files.last()).expect("there is at least one")
    }

    /// Adds a cluster, its user and a context, and makes that the current context.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn add_context(&self, entry: &Entry) -> Result<AddedContext, Error> {
        let mut sorted: Vec<&PathBuf> = self.files.iter().collect();
        sorted.sort();
        let _locks: Vec<Lock> =
            sorted.into_iter().map(|path| Lock::take(path, self.owner.as_ref())).collect::<Result<_, _>>()?;
        let default = self.default_file().to_owned();
        let mut documents: Vec<Document> =
            self.files.iter().map(|path| Document::read(path)).collect::<Result<_, _>>()?;
        let name = free_name(&documents, entry);
        let previous = documents.iter().find_map(Document::current).map(str::to_owned);

        let new =
            documents.iter().position(|document| document.path() == default).expect("it is one of them");
        let cluster = documents.iter().find_map(|document| document.find("clusters", &name));
        let replaces = cluster.is_some_and(|cluster| !is_same_cluster(cluster, entry));
        for (list, item, set, drop) in changes(&name, entry, replaces) {
            let holder = documents.iter().position(|document| document.find(list, &name).is_some());
            documents[holder.unwrap_or(new)].put(list, item, &name, set, drop);
        }
        // It is the first of those that exist, so it is the one that counts.
        documents[new].set_current(&name);

        let mut files = Vec::new();
        for document in documents.iter().filter(|document| document.is_changed()) {
            file::replace(document.path(), &document.text(), self.owner.as_ref())?;
            files.push(document.path().to_owned());
        }
        Ok(AddedContext { previous: previous.filter(|previous| *previous != name), name, files })
    }
}

/// A list, the name of what an item holds, the fields to set, the fields that would contradict them.
type Setting = (&'static str, &'static str, Map<String, Value>, &'static [&'static str]);

/// `replaces`: the name was that of a cluster that is gone, and so are its namespaces.
fn changes(name: &str, entry: &Entry, replaces: bool) -> [Setting; 3] {
    let data = |bytes: &[u8]| Value::from(STANDARD.encode(bytes));
    let fields = |fields: &[(&str, Value)]| {
        fields.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect::<Map<_, _>>()
    };
    let mut cluster = fields(&[
        ("server", Value::from(entry.server.as_str())),
        ("certificate-authority-data", data(&entry.ca)),
    ]);
    if let Some(origin) = &entry.ca_file {
        let origin = json!({ "certificate-authority": origin });
        cluster.insert("extensions".to_owned(), json!([{ "name": EXTENSION, "extension": origin }]));
    }
    let user = [("client-certificate-data", data(&entry.certificate)), ("client-key-data", data(&entry.key))];
    let context = [("cluster", Value::from(name)), ("user", Value::from(name))];
    [
        ("clusters", "cluster", cluster, &["certificate-authority", "insecure-skip-tls-verify"]),
        ("users", "user", fields(&user), &["client-certificate", "client-key", "token", "tokenFile", "exec"]),
        ("contexts", "context", fields(&context), if replaces { &["namespace"] } else { &[] }),
    ]
}

/// The cluster's existing name; otherwise the first of `NAME`, `NAME-2`, ... that no other cluster, user or context has.
fn free_name(documents: &[Document], entry: &Entry) -> String {
    let cluster = |name: &str| documents.iter().find_map(|document| document.find("clusters", name));
    let is_free = |name: &str| match cluster(name) {
        Some(cluster) => is_deleted(cluster),
        None => {
            let has = |list| documents.iter().any(|document| document.find(list, name).is_some());
            !has("users") && !has("contexts")
        }
    };
    let names = || {
        let numbered = (2..).map(|number| format!("{}-{number}", entry.name));
        std::iter::once(entry.name.clone()).chain(numbered)
    };
    let own = names()
        .take(NAME_CANDIDATES_MAX)
        .find(|name| cluster(name).is_some_and(|cluster| is_same_cluster(cluster, entry)));
    own.or_else(|| names().find(|name| is_free(name))).expect("numbers do not end")
}

/// Whether an item is the cluster being added. After a rotation, the new CA precedes the old ones in the bundle.
fn is_same_cluster(cluster: &Value, entry: &Entry) -> bool {
    authority(cluster).is_some_and(|known| entry.ca.ends_with(&known))
}

/// Whether a cluster was deleted: its CA file is missing, or holds another CA.
fn is_deleted(cluster: &Value) -> bool {
    let extensions = cluster["extensions"].as_array().map(Vec::as_slice).unwrap_or_default();
    let own = extensions.iter().find(|extension| extension["name"] == EXTENSION);
    let origin = own.and_then(|own| own["extension"]["certificate-authority"].as_str());
    let (Some(origin), Some(known)) = (origin, authority(cluster)) else { return false };
    match std::fs::read(origin) {
        Ok(held) => !held.ends_with(&known),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

fn authority(cluster: &Value) -> Option<Vec<u8>> {
    let text = cluster["certificate-authority-data"].as_str().filter(|text| !text.is_empty())?;
    STANDARD.decode(text).ok()
}
