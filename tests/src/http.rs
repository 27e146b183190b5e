//! The smallest HTTP/1.1 client that the tests need: one request, one connection, the whole answer as text.

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::cluster::READY_WAIT;

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The status code.
    pub status: u16,
    /// Header lines, as sent.
    pub headers: String,
    /// The body, with chunks joined.
    pub body: String,
}

/// Sends raw bytes and reads until the server ends the connection.
///
/// # Errors
/// Of the connection, or if it does not end.
pub async fn raw(address: &str, bytes: &[u8]) -> io::Result<Vec<u8>> {
    raw_until(address, bytes, |_| false).await
}

/// Sends raw bytes and reads until the answer `is_whole`, or the server ends the connection.
///
/// # Errors
/// Of the connection, or if neither happens.
pub async fn raw_until(address: &str, bytes: &[u8], is_whole: impl Fn(&[u8]) -> bool) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(bytes).await?;
    let mut answer = Vec::new();
    let read = async {
        while !is_whole(&answer) {
            match stream.read_buf(&mut answer).await {
                Ok(0) => break,
                Ok(_) => {}
                // A server that ends a connection without having read everything resets it, behind its answer.
                Err(_) if !answer.is_empty() => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    };
    let ended = tokio::time::timeout(READY_WAIT, read).await;
    let silent = |_| {
        let seen = String::from_utf8_lossy(&answer);
        io::Error::new(io::ErrorKind::TimedOut, format!("an answer without end: {seen:?}"))
    };
    ended.map_err(silent)??;
    Ok(answer)
}

/// The sum of all series of a family whose line has this text; nothing if there is none.
pub fn sum(metrics: &str, family: &str, text: &str) -> Option<f64> {
    let of_family = |line: &&str| line.starts_with(family) && line[family.len()..].starts_with(['{', ' ']);
    let lines = metrics.lines().filter(of_family).filter(|line| line.contains(text));
    lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).reduce(|sum, value| sum + value)
}

/// One request.
///
/// # Errors
/// Of the connection, or if the answer is not HTTP.
pub async fn request(address: &str, method: &str, path: &str, body: &str) -> io::Result<Answer> {
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let bytes = raw(address, head.as_bytes()).await?;
    parse(&String::from_utf8_lossy(&bytes))
}

/// A GET request.
///
/// # Errors
/// As [`request`].
pub async fn get(address: &str, path: &str) -> io::Result<Answer> {
    request(address, "GET", path, "").await
}

/// An answer from its bytes as text.
///
/// # Errors
/// If it is not HTTP.
pub fn parse(text: &str) -> io::Result<Answer> {
    let bad = || io::Error::new(io::ErrorKind::InvalidData, format!("not an HTTP answer: {text:?}"));
    let (headers, body) = text.split_once("\r\n\r\n").ok_or_else(bad)?;
    let status = headers.split(' ').nth(1).and_then(|code| code.parse().ok()).ok_or_else(bad)?;
    let chunked = headers.to_ascii_lowercase().contains("transfer-encoding: chunked");
    let body = if chunked { join_chunks(body) } else { body.to_owned() };
    Ok(Answer { status, headers: headers.to_owned(), body })
}

fn join_chunks(body: &str) -> String {
    let mut joined = String::new();
    let mut rest = body;
    while let Some((size, tail)) = rest.split_once("\r\n") {
        let Ok(size) = usize::from_str_radix(size.trim(), 16) else { break };
        if size == 0 || size > tail.len() {
            break;
        }
        joined.push_str(&tail[..size]);
        rest = tail[size..].trim_start_matches("\r\n");
    }
    joined
}
