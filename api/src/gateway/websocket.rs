//! The gateway over WebSockets: a message from the client is a piece of the request's body, a line of the answer is a
//! message to the client.
//!
//! # Invariants
//! - The request that is answered is an ordinary POST of the gateway, so nothing is known here of methods or rights.
//! - What waits in either direction is bounded, by one message and the bytes of a line.
//!
//! Source: the module grpc-websocket-proxy, which etcd puts around its gateway: method POST whatever the client says, the token
//! from the protocols offered (`Bearer, TOKEN`) or from a cookie, the end without a closing handshake.

use std::convert::Infallible;

use axum::body::Body;
use axum::response::Response;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::{Bytes, BytesMut};
use futures::{SinkExt, Stream, StreamExt, stream};
use http::header::{
    AUTHORIZATION, CONNECTION, COOKIE, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY,
    SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{HeaderMap, Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use sha1::{Digest, Sha1};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Message, Role, WebSocketConfig};

/// Appended to the client's key before it is hashed (RFC 6455, section 1.3).
const ACCEPT_SALT: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

type Socket = WebSocketStream<TokioIo<hyper::upgrade::Upgraded>>;

/// Whether a request asks for a WebSocket.
pub(super) fn is_asked(headers: &HeaderMap) -> bool {
    has_word(headers, &CONNECTION, "upgrade") && has_word(headers, &UPGRADE, "websocket")
}

fn has_word(headers: &HeaderMap, name: &http::HeaderName, word: &str) -> bool {
    let values = headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|found| found.trim().eq_ignore_ascii_case(word))
}

/// Accepts the upgrade; `answer` is the gateway, and `message_bytes_max` what one message of the client may have.
pub(super) fn accept<A>(
    mut request: Request<Body>,
    message_bytes_max: usize,
    answer: impl FnOnce(Request<Body>) -> A + Send + 'static,
) -> Response
where
    A: Future<Output = Response> + Send + 'static,
{
    let headers = request.headers();
    let key = headers.get(SEC_WEBSOCKET_KEY).filter(|key| is_key(key));
    let version = headers.get(SEC_WEBSOCKET_VERSION).is_some_and(|version| version == "13");
    if request.method() != Method::GET {
        return refused(StatusCode::METHOD_NOT_ALLOWED);
    }
    let (Some(key), true) = (key, version) else { return refused(StatusCode::BAD_REQUEST) };
    let accepted = BASE64_STANDARD.encode(Sha1::new().chain_update(key).chain_update(ACCEPT_SALT).finalize());
    let bearer = headers.get(SEC_WEBSOCKET_PROTOCOL).is_some_and(|it| it.as_bytes().starts_with(b"Bearer"));
    let inner = forwarded(&request);
    let upgrade = hyper::upgrade::on(&mut request);
    tokio::spawn(async move {
        let upgraded = match upgrade.await {
            Ok(upgraded) => TokioIo::new(upgraded),
            Err(error) => return tracing::debug!(%error, "a WebSocket was not opened"),
        };
        let config = WebSocketConfig::default()
            .max_message_size(Some(message_bytes_max))
            .max_frame_size(Some(message_bytes_max));
        let socket = WebSocketStream::from_raw_socket(upgraded, Role::Server, Some(config)).await;
        carry(socket, inner, answer).await;
    });
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    if let Ok(accepted) = HeaderValue::from_str(&accepted) {
        headers.insert(SEC_WEBSOCKET_ACCEPT, accepted);
    }
    if bearer {
        headers.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static("Bearer"));
    }
    response
}

/// 16 bytes in base64.
fn is_key(key: &HeaderValue) -> bool {
    BASE64_STANDARD.decode(key.as_bytes()).is_ok_and(|bytes| bytes.len() == 16)
}

fn refused(status: StatusCode) -> Response {
    let mut response =
        Response::new(Body::from(format!("{}\n", status.canonical_reason().unwrap_or_default())));
    *response.status_mut() = status;
    response.headers_mut().insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
    response
}

/// The request behind the upgrade: a POST with the client's token, still without a body.
fn forwarded(request: &Request<Body>) -> Request<()> {
    let mut inner = Request::new(());
    *inner.method_mut() = Method::POST;
    *inner.uri_mut() = request.uri().clone();
    if let Some(token) = token(request.headers())
        && let Ok(token) = HeaderValue::from_str(&format!("Bearer {token}"))
    {
        inner.headers_mut().insert(AUTHORIZATION, token);
    }
    // Who is connected, for the services.
    *inner.extensions_mut() = request.extensions().clone();
    inner
}

/// From a cookie, or from the protocols, where browsers can put it: they cannot set headers.
fn token(headers: &HeaderMap) -> Option<String> {
    let text = |name| headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
    let cookies = text(COOKIE).into_iter().flat_map(|cookies| cookies.split(';'));
    let cookie = cookies.filter_map(|cookie| cookie.trim().strip_prefix("token=")).next();
    let protocol = || text(SEC_WEBSOCKET_PROTOCOL)?.split_once("Bearer,").map(|(_, token)| token.trim());
    cookie.or_else(protocol).map(str::to_owned)
}

/// Carries messages both ways until the answer or the client ends.
async fn carry<A>(socket: Socket, request: Request<()>, answer: impl FnOnce(Request<Body>) -> A)
where
    A: Future<Output = Response>,
{
    let (mut sink, source) = socket.split();
    let (gone, mut is_gone) = tokio::sync::oneshot::channel();
    let (sender, receiver) = tokio::sync::mpsc::channel::<Bytes>(1);
    let reading = tokio::spawn(read(source, sender, gone));
    let pieces = stream::unfold(receiver, |mut receiver| async move {
        Some((Ok::<_, Infallible>(receiver.recv().await?), receiver))
    });
    let body = Body::from_stream(pieces);
    let respond = async {
        let mut lines = Box::pin(lines(answer(request.map(|()| body)).await));
        while let Some(line) = lines.next().await {
            if sink.send(line).await.is_err() {
                break;
            }
        }
        // Everything is on its way before the connection ends.
        drop(sink.flush().await);
    };
    tokio::select! {
        () = respond => {}
        _ = &mut is_gone => {}
    }
    // Both halves have to go for the connection to end.
    reading.abort();
}

/// The client's messages, each with an end of line. Read on even where nobody wants them any more: the client's leave is
/// told that way, and so are its pings.
async fn read(
    mut source: stream::SplitStream<Socket>,
    sender: tokio::sync::mpsc::Sender<Bytes>,
    gone: tokio::sync::oneshot::Sender<()>,
) {
    let mut wanted = Some(sender);
    while let Some(Ok(message)) = source.next().await {
        if !matches!(message, Message::Text(_) | Message::Binary(_)) {
            continue;
        }
        let mut piece = BytesMut::from(&message.into_data()[..]);
        piece.extend_from_slice(b"\n");
        if let Some(sender) = &wanted
            && sender.send(piece.freeze()).await.is_err()
        {
            wanted = None;
        }
    }
    // The error is that everything has ended already.
    gone.send(()).ok();
}

/// The lines of an answer, each a message; empty ones are none.
fn lines(response: Response) -> impl Stream<Item = Message> {
    let state = (response.into_body().into_data_stream(), BytesMut::new(), false);
    stream::unfold(state, |(mut body, mut buffer, mut ended)| async move {
        loop {
            if let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
                let line = buffer.split_to(end + 1);
                match text(&line[..end]) {
                    Some(message) => return Some((message, (body, buffer, ended))),
                    None => continue,
                }
            }
            if ended {
                let rest = buffer.split();
                return text(&rest).map(|message| (message, (body, buffer, ended)));
            }
            match body.next().await {
                Some(Ok(piece)) => buffer.extend_from_slice(&piece),
                Some(Err(_)) | None => ended = true,
            }
        }
    })
}

fn text(line: &[u8]) -> Option<Message> {
    let line = str::from_utf8(line).ok().map(|line| line.trim_end_matches('\r'))?;
    (!line.is_empty()).then(|| Message::text(line))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(http::HeaderName, &'static str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.clone(), HeaderValue::from_static(value))).collect()
    }

    #[test]
    fn the_token_comes_from_the_protocols_or_a_cookie() {
        let of = |pairs: &[(http::HeaderName, &'static str)]| token(&headers(pairs));
        assert_eq!(of(&[(SEC_WEBSOCKET_PROTOCOL, "Bearer, t.1")]).as_deref(), Some("t.1"));
        assert_eq!(of(&[(SEC_WEBSOCKET_PROTOCOL, "Bearer,t.1")]).as_deref(), Some("t.1"));
        assert_eq!(of(&[(SEC_WEBSOCKET_PROTOCOL, "chat")]), None);
        assert_eq!(
            of(&[(COOKIE, "a=b; token=t.2"), (SEC_WEBSOCKET_PROTOCOL, "Bearer,t.1")]).as_deref(),
            Some("t.2")
        );
        assert_eq!(of(&[]), None);
    }

    #[test]
    fn only_whole_words_ask_for_a_websocket() {
        let asked = |connection, upgrade| is_asked(&headers(&[(CONNECTION, connection), (UPGRADE, upgrade)]));
        assert!(asked("keep-alive, Upgrade", "WebSocket"));
        assert!(!asked("keep-alive", "websocket"));
        assert!(!asked("Upgrade", "h2c"));
    }
}
