//! The server address and credentials of a kubeconfig context.
//!
//! # Invariants
//! - Relative paths are resolved against the kubeconfig's directory.
//! - Unsupported fields are rejected by name, since running under an unintended identity is worse than failing.
//!
//! Source: k8s.io/client-go `tools/clientcmd`.

use std::fmt;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;

use crate::Error;
use crate::document::Document;

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Connection {
    /// E.g. `https://127.0.0.1:6443`, perhaps with a path.
    pub server: String,
    /// The CA bundle, PEM; empty for the system's roots.
    pub ca: Vec<u8>,
    /// `tls-server-name`: the name to verify instead of the URL's host.
    pub server_name: Option<String>,
    /// Certificate of the user and its key, PEM.
    pub certificate: Option<(Vec<u8>, Vec<u8>)>,
    /// The bearer token.
    pub token: Option<Token>,
}

/// A token of a user.
#[derive(Clone, PartialEq, Eq)]
pub enum Token {
    /// The token itself.
    Text(String),
    /// A token file, which may be rotated.
    File(PathBuf),
}

/// Omits the credentials.
impl fmt::Debug for Connection {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Connection").field("server", &self.server).finish_non_exhaustive()
    }
}

impl Connection {
    /// Reads a context of a file; the current one if none is named.
    ///
    /// # Errors
    /// An unreadable file, a missing context or an unsupported field.
    pub fn read(file: &Path, context: Option<&str>) -> Result<Connection, Error> {
        // `Document::read` would treat a missing file as empty.
        std::fs::metadata(file).map_err(|error| Error::Io { doing: "read", path: file.to_owned(), error })?;
        Ok(Connection::merged(&[Document::read(file)?], context)?.0)
    }

    /// Reads a context and its namespace from at least one file. Each item is that of the first file which has its name.
    pub(crate) fn merged(
        documents: &[Document],
        context: Option<&str>,
    ) -> Result<(Connection, Option<String>), Error> {
        let path = std::env::join_paths(documents.iter().map(Document::path));
        let path = path.map_or_else(|_| documents[0].path().to_owned(), PathBuf::from);
        let wrong = |why: String| Error::Malformed { path: path.clone(), why };
        let name = context.or_else(|| documents.iter().find_map(Document::current));
        let name = name.ok_or_else(|| wrong("it has no current context".to_owned()))?;
        let find = |list: &str, name: &str| {
            let found =
                documents.iter().find_map(|file| Some((file.find(list, name)?, file.path().parent()?)));
            found.ok_or_else(|| wrong(format!("there is no {name:?} among its {list}")))
        };
        let (context, _) = find("contexts", name)?;
        let of = |field: &str| context[field].as_str().unwrap_or_default();
        let ((cluster, cluster_folder), (user, folder)) =
            (find("clusters", of("cluster"))?, find("users", of("user"))?);
        let refused = [
            (cluster, "insecure-skip-tls-verify"),
            (cluster, "proxy-url"),
            (user, "exec"),
            (user, "auth-provider"),
            (user, "as"),
            (user, "username"),
        ];
        if let Some((_, field)) = refused.iter().find(|(object, field)| is_set(&object[*field])) {
            return Err(wrong(format!(
                "{field} is not supported: use a certificate-authority, and a client certificate or a token"
            )));
        }
        let of_user = |field: &str| content(user, field, folder).map_err(wrong);
        let text = |object: &Value, field: &str| {
            object[field].as_str().filter(|text| !text.is_empty()).map(str::to_owned)
        };
        let file = |user: &Value| text(user, "tokenFile").map(|file| Token::File(folder.join(file)));
        let connection = Connection {
            server: text(cluster, "server").ok_or_else(|| wrong("its cluster has no server".to_owned()))?,
            ca: content(cluster, "certificate-authority", cluster_folder).map_err(wrong)?.unwrap_or_default(),
            server_name: text(cluster, "tls-server-name"),
            certificate: of_user("client-certificate")?.zip(of_user("client-key")?),
            token: file(user).or_else(|| text(user, "token").map(Token::Text)),
        };
        Ok((connection, text(context, "namespace")))
    }
}

/// Whether a field has a non-default value.
fn is_set(value: &Value) -> bool {
    !matches!(value, Value::Null | Value::Bool(false)) && value != ""
}

/// The bytes of a field: inline in `FIELD-data`, or from the file that `FIELD` names.
fn content(object: &Value, field: &str, folder: &Path) -> Result<Option<Vec<u8>>, String> {
    if let Some(data) = object[format!("{field}-data")].as_str().filter(|data| !data.is_empty()) {
        return BASE64_STANDARD.decode(data).map(Some).map_err(|error| format!("{field}-data: {error}"));
    }
    let file = object[field].as_str().filter(|file| !file.is_empty()).map(|file| folder.join(file));
    let read =
        |file: PathBuf| std::fs::read(&file).map_err(|error| format!("{field}: {}: {error}", file.display()));
    file.map(read).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_names_its_server_and_credentials() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("ca.crt"), "CA").unwrap();
        let file = folder.path().join("config");
        let text = "current-context: c\ncontexts:\n- {name: c, context: {cluster: k, user: u}}\n- {name: d, context: {cluster: k, user: v}}\n\
                    clusters: [{name: k, cluster: {server: 'https://x:1', certificate-authority: ca.crt}}]\n\
                    users:\n- {name: u, user: {client-certificate-data: YQ==, client-key-data: Yg==}}\n- {name: v, user: {tokenFile: t}}\n\
                    - {name: w, user: {exec: {command: x}}}\n";
        std::fs::write(&file, text).unwrap();
        let one = Connection::read(&file, None).unwrap();
        assert_eq!((one.server.as_str(), &one.ca[..]), ("https://x:1", &b"CA"[..]));
        assert!(one.certificate == Some((b"a".to_vec(), b"b".to_vec())) && one.token.is_none());
        let other = Connection::read(&file, Some("d")).unwrap();
        assert!(other.token == Some(Token::File(folder.path().join("t"))));
        assert!(Connection::read(&file, Some("x")).unwrap_err().to_string().contains("contexts"));
        std::fs::write(&file, text.replace("user: v}", "user: w}")).unwrap();
        assert!(
            Connection::read(&file, Some("d")).unwrap_err().to_string().contains("exec is not supported")
        );
        let missing = Connection::read(&folder.path().join("none"), None).unwrap_err().to_string();
        assert!(missing.starts_with("cannot read ") && missing.contains("No such file"), "{missing}");
    }

    #[test]
    fn each_item_of_several_files_is_the_first_of_its_name_with_its_own_folder() {
        let [a, b] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let write = |folder: &Path, name: &str, text: &str| std::fs::write(folder.join(name), text).unwrap();
        write(a.path(), "config", "{current-context: x, users: [{name: u, user: {token: first}}]}");
        write(b.path(), "ca", "of b");
        write(
            b.path(),
            "config",
            "{current-context: other, users: [{name: u, user: {token: second}}], \
              contexts: [{name: x, context: {cluster: c, user: u, namespace: shop}}], \
              clusters: [{name: c, cluster: {server: 'https://b.test', certificate-authority: ca}}]}",
        );
        let files = [a.path().join("missing"), a.path().join("config"), b.path().join("config")];
        let environment =
            crate::Environment { kubeconfig: std::env::join_paths(files).ok(), home: None, sudo_user: None };
        let (connection, namespace) =
            crate::LoadingRules::new(environment).unwrap().connection(None).unwrap();
        assert_eq!((&*connection.ca, namespace.as_deref()), (&b"of b"[..], Some("shop")));
        assert!(connection.token == Some(Token::Text("first".to_owned())));
    }
}
