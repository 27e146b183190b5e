//! An HTTP/2 client of single frames, for requests that no library sends and for connections that are never read.

use std::io;

use keelson_proto::{etcdserverpb as pb, v3electionpb};
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

pub const DATA: u8 = 0;
pub const HEADERS: u8 = 1;
pub const RST_STREAM: u8 = 3;
pub const SETTINGS: u8 = 4;
pub const PING: u8 = 6;
pub const WINDOW_UPDATE: u8 = 8;
/// END_STREAM, or ACK.
pub const LAST: u8 = 1;
const END_HEADERS: u8 = 4;

#[derive(Debug)]
pub struct Frame {
    pub kind: u8,
    pub flags: u8,
    pub payload: Vec<u8>,
}

/// A request with a small body.
#[derive(Clone, Debug)]
pub struct Call {
    fields: Vec<(&'static str, String)>,
    body: Vec<u8>,
}

impl Call {
    pub fn get(path: &str) -> Call {
        let call = Call { fields: Vec::new(), body: Vec::new() };
        call.with(":method", "GET")
            .with(":scheme", "http")
            .with(":authority", "localhost")
            .with(":path", path)
    }

    pub fn grpc(path: &str, message: &impl Message) -> Call {
        Call { body: framed(message), ..Call::get(path) }
            .with(":method", "POST")
            .with("content-type", "application/grpc")
    }

    /// The same with another value of a field, or a further field.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: &str) -> Call {
        match self.fields.iter_mut().find(|(known, _)| *known == name) {
            Some((_, old)) => value.clone_into(old),
            None => self.fields.push((name, value.to_owned())),
        }
        self
    }

    fn header_block(&self) -> Vec<u8> {
        let mut block = Vec::new();
        for (name, value) in &self.fields {
            block.push(0);
            for text in [name.as_bytes(), value.as_bytes()] {
                block.push(text.len().min(127) as u8);
                if let Some(rest) = text.len().checked_sub(127) {
                    prost::encoding::encode_varint(rest as u64, &mut block);
                }
                block.extend(text);
            }
        }
        block
    }
}

/// A message with gRPC's prefix.
pub fn framed(message: &impl Message) -> Vec<u8> {
    [&[0][..], &(message.encoded_len() as u32).to_be_bytes(), &message.encode_to_vec()].concat()
}

pub fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Begins a connection whose streams have this window, and sends a call `count` times.
///
/// # Errors
/// Those of the socket.
pub async fn begin(
    socket: &mut (impl AsyncWrite + Unpin),
    window_bytes: u32,
    call: &Call,
    count: u32,
) -> io::Result<()> {
    let mut out = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    out.extend(frame(SETTINGS, 0, 0, &[&[0, 4][..], &window_bytes.to_be_bytes()].concat()));
    out.extend(frame(WINDOW_UPDATE, 0, 0, &[0x40, 0, 0, 0]));
    for stream in (0..count).map(|number| 2 * number + 1) {
        out.extend(frame(HEADERS, END_HEADERS, stream, &call.header_block()));
        out.extend(frame(DATA, LAST, stream, &call.body));
    }
    socket.write_all(&out).await?;
    socket.flush().await
}

/// The next frame, which is acknowledged if it asks for that.
///
/// # Errors
/// Those of the socket, and its end.
pub async fn read(socket: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<Frame> {
    let mut head = [0; 9];
    socket.read_exact(&mut head).await?;
    let [high, middle, low, kind, flags, ..] = head;
    let mut payload = vec![0; u32::from_be_bytes([0, high, middle, low]) as usize];
    socket.read_exact(&mut payload).await?;
    if matches!((kind, flags), (SETTINGS | PING, 0)) {
        socket.write_all(&frame(kind, LAST, 0, if kind == PING { &payload } else { &[] })).await?;
    }
    Ok(Frame { kind, flags, payload })
}

/// Sends a call `count` times, and reads `bytes` of the responses. The connection is not read any further.
///
/// # Panics
/// A stream is reset, or the bytes do not come within a minute.
pub async fn read_part<S: AsyncRead + AsyncWrite + Unpin>(
    mut socket: S,
    call: &Call,
    count: u32,
    bytes: usize,
) -> S {
    begin(&mut socket, 1 << 30, call, count).await.expect("the requests are sent");
    let mut received = 0;
    while received < bytes {
        match tokio::time::timeout(std::time::Duration::from_secs(60), read(&mut socket)).await {
            Ok(Ok(Frame { kind: DATA, payload, .. })) => received += payload.len(),
            Ok(Ok(frame)) if frame.kind != RST_STREAM => {}
            other => panic!("{other:?} after {received} bytes of {call:?}"),
        }
    }
    socket
}

/// The store's calls whose responses are as large as the keys in a folder, such as `a` for `a/1`, or go on for ever.
pub fn large_store_calls(folder: &str) -> Vec<Call> {
    let range = pb::RangeRequest {
        key: format!("{folder}/").into(),
        range_end: format!("{folder}0").into(),
        ..Default::default()
    };
    let read = pb::RequestOp { request: Some(pb::request_op::Request::RequestRange(range.clone())) };
    let history = pb::watch_request::RequestUnion::CreateRequest(pb::WatchCreateRequest {
        key: range.key.clone(),
        range_end: range.range_end.clone(),
        start_revision: 1,
        ..Default::default()
    });
    vec![
        Call::grpc("/etcdserverpb.KV/RangeStream", &range),
        Call::grpc("/etcdserverpb.KV/Range", &range),
        Call::grpc("/etcdserverpb.KV/Range", &pb::RangeRequest { limit: 20, ..range }),
        Call::grpc("/etcdserverpb.KV/Txn", &pb::TxnRequest { success: vec![read], ..Default::default() }),
        Call::grpc("/etcdserverpb.Watch/Watch", &pb::WatchRequest { request_union: Some(history) }),
        Call::grpc("/etcdserverpb.Maintenance/Snapshot", &pb::SnapshotRequest {}),
        Call::grpc(
            "/v3electionpb.Election/Observe",
            &v3electionpb::LeaderRequest { name: folder.to_owned().into() },
        ),
    ]
}
