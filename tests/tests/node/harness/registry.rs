//! The image registries of a world, on loopback: `registry.test` and `docker.io` are open, `private.test` wants a password.
//!
//! Source: the pull half of the OCI distribution specification.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::{LazyLock, Mutex};
use std::thread;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::image::{Blob, Image, MANIFEST_TYPE};

pub(crate) const USER: &str = "tester";
pub(crate) const PASSWORD: &str = "open-sesame";
const PRIVATE: &str = "private.test";

/// Blobs and manifests by host and path.
static CONTENT: Mutex<BTreeMap<String, Blob>> = Mutex::new(BTreeMap::new());
static REQUESTS: Mutex<Vec<String>> = Mutex::new(Vec::new());
static PORTS: LazyLock<[(&str, u16); 3]> =
    LazyLock::new(|| ["registry.test", "docker.io", PRIVATE].map(|host| (host, listen(host))));

/// Serves an image as `host/repository:tag`, and returns the digest of its manifest.
pub(crate) fn push(name: &str, image: &Image) -> String {
    let (host, rest) = name.split_once('/').expect("a name with a host");
    let (repository, tag) = rest.split_once(':').expect("a name with a tag");
    let (manifest, blobs) = image.blobs(name);
    let mut content = CONTENT.lock().unwrap();
    for blob in blobs {
        content.insert(format!("{host}/v2/{repository}/blobs/{}", blob.digest), blob);
    }
    for reference in [tag, &manifest.digest] {
        content.insert(format!("{host}/v2/{repository}/manifests/{reference}"), manifest.clone());
    }
    manifest.digest
}

/// The requests for a repository so far, such as `HEAD /v2/app/manifests/1 200`.
pub(crate) fn requests(repository: &str) -> Vec<String> {
    let path = format!(" /v2/{repository}/");
    REQUESTS.lock().unwrap().iter().filter(|request| request.contains(&path)).cloned().collect()
}

/// Points a containerd to the registries, by the files of its `config_path`.
pub(crate) fn announce(folder: &Path) {
    for (host, port) in *PORTS {
        fs::create_dir_all(folder.join(host)).expect("a folder");
        let hosts = format!("server = \"http://127.0.0.1:{port}\"\n[host]\n");
        fs::write(folder.join(host).join("hosts.toml"), hosts).expect("a file");
    }
}

fn listen(host: &'static str) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("its number").port();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // A client that goes away is not the registry's failure.
            thread::spawn(move || answer(host, &stream).ok());
        }
    });
    port
}

fn answer(host: &str, mut stream: &TcpStream) -> io::Result<()> {
    let head: Vec<String> =
        BufReader::new(stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let mut words = head.first().map_or("", String::as_str).split([' ', '?']);
    let (method, path) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let credentials = format!(": Basic {}", BASE64_STANDARD.encode(format!("{USER}:{PASSWORD}")));
    let found = CONTENT.lock().unwrap().get(&format!("{host}{path}")).cloned();
    let (status, headers, body) = match &found {
        _ if host == PRIVATE && !head.iter().any(|line| line.ends_with(&credentials)) => {
            ("401 Unauthorized", "WWW-Authenticate: Basic realm=\"tests\"\r\n".to_owned(), &[][..])
        }
        None => ("404 Not Found", String::new(), &[][..]),
        Some(blob) => {
            let kind = if path.contains("/manifests/") { MANIFEST_TYPE } else { "application/octet-stream" };
            let headers = format!("Content-Type: {kind}\r\nDocker-Content-Digest: {}\r\n", blob.digest);
            ("200 OK", headers, &blob.bytes[..])
        }
    };
    REQUESTS.lock().unwrap().push(format!("{method} {path} {}", &status[..3]));
    write!(
        stream,
        "HTTP/1.1 {status}\r\n{headers}Content-Length: {}\r\nConnection: close\r\n\r\n",
        body.len()
    )?;
    stream.write_all(if method == "HEAD" { &[] } else { body })
}
