//! A fake KMS plugin with minimal gRPC. It "encrypts" seeds by reversing them, like the one in `record/encryption`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use bytes::Bytes;
use http::{HeaderMap, Response};
use prost::Message;
use tokio::net::{UnixListener, UnixStream};

#[derive(Clone, PartialEq, Message)]
struct Status {
    #[prost(string, tag = "1")]
    version: String,
    #[prost(string, tag = "2")]
    healthz: String,
    #[prost(string, tag = "3")]
    key_id: String,
}

/// What is to be sealed or opened; both begin alike.
#[derive(Clone, PartialEq, Message)]
struct Given {
    #[prost(bytes = "vec", tag = "1")]
    text: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct Sealed {
    #[prost(bytes = "vec", tag = "1")]
    text: Vec<u8>,
    #[prost(string, tag = "2")]
    key_id: String,
    #[prost(btree_map = "string, bytes", tag = "3")]
    annotations: BTreeMap<String, Vec<u8>>,
}

/// A socket in a folder that goes with it.
pub(crate) struct Socket {
    path: PathBuf,
    _folder: tempfile::TempDir,
}

impl Socket {
    pub(crate) fn path(&self) -> &str {
        self.path.to_str().unwrap()
    }
}

/// Starts the service.
pub(crate) fn serve() -> Socket {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("kms.sock");
    let listener = UnixListener::bind(&path).unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(connection(stream));
        }
    });
    Socket { path, _folder: folder }
}

async fn connection(stream: UnixStream) {
    let mut connection = h2::server::handshake(stream).await.unwrap();
    while let Some(Ok((request, mut respond))) = connection.accept().await {
        tokio::spawn(async move {
            let (head, mut body) = request.into_parts();
            let mut sent = Vec::new();
            while let Some(Ok(piece)) = body.data().await {
                let _ = body.flow_control().release_capacity(piece.len());
                sent.extend_from_slice(&piece);
            }
            // A message stands behind a byte and its length.
            let answer = answer(head.uri.path(), &sent[5..]);
            let length = u32::try_from(answer.len()).unwrap().to_be_bytes();
            let message = [&[0][..], &length, &answer].concat();
            let response = Response::builder().header("content-type", "application/grpc").body(()).unwrap();
            let mut stream = respond.send_response(response, false).unwrap();
            stream.send_data(Bytes::from(message), false).unwrap();
            let mut trailers = HeaderMap::new();
            trailers.insert("grpc-status", "0".parse().unwrap());
            stream.send_trailers(trailers).unwrap();
        });
    }
}

fn answer(path: &str, sent: &[u8]) -> Vec<u8> {
    let turned = || Given::decode(sent).unwrap().text.into_iter().rev().collect();
    match path.rsplit('/').next().unwrap() {
        "Status" => {
            Status { version: "v2".into(), healthz: "ok".into(), key_id: "one".into() }.encode_to_vec()
        }
        "Encrypt" => {
            let annotations = BTreeMap::from([("turned.example.com".to_owned(), b"yes".to_vec())]);
            Sealed { text: turned(), key_id: "one".into(), annotations }.encode_to_vec()
        }
        "Decrypt" => Given { text: turned() }.encode_to_vec(),
        method => panic!("{method} is not asked for"),
    }
}
