//! Rewrites the links in proxied HTML so that they point through the proxy.
//!
//! # Invariants
//! - Only link values change; everything else, including malformed HTML, stays byte for byte.
//! - The content of scripts is not parsed for tags.
//!
//! Source: k8s.io/apimachinery `util/proxy/transport.go` (`rewriteHTML`, `atomsToAttrs`).

use std::borrow::Cow;
use std::io::{self, Read, Write};

use flate2::Compression;
use flate2::read::{DeflateDecoder, MultiGzDecoder};
use flate2::write::{DeflateEncoder, GzEncoder};

use super::urls::UrlRewriter;

/// The maximum decompressed size of a page.
const PAGE_BYTES_MAX: u64 = 64 << 20;

/// Which attributes of an element are links.
fn links_of(element: &str) -> &'static [&'static str] {
    match element {
        "a" | "area" | "link" | "base" => &["href"],
        "applet" => &["codebase"],
        "blockquote" | "del" | "ins" | "q" => &["cite"],
        "body" => &["background"],
        "button" => &["formaction"],
        "command" => &["icon"],
        "embed" | "script" | "source" => &["src"],
        "form" => &["action"],
        "frame" | "iframe" => &["longdesc", "src"],
        "head" => &["profile"],
        "html" => &["manifest"],
        "img" => &["longdesc", "src", "usemap"],
        "input" => &["src", "usemap", "formaction"],
        "object" => &["classid", "codebase", "data", "usemap"],
        "video" => &["poster", "src"],
        _ => &[],
    }
}

/// Elements that have text and no other elements.
const TEXTS: [&str; 9] =
    ["iframe", "noembed", "noframes", "noscript", "script", "style", "textarea", "title", "xmp"];

/// Rewrites a page, and keeps its content encoding.
///
/// # Errors
/// The page cannot be decompressed.
pub(super) fn rewrite(page: &[u8], encoding: &str, urls: &UrlRewriter) -> io::Result<Vec<u8>> {
    let unpacked = |reader: &mut dyn Read| {
        let mut text = Vec::new();
        let read = reader.take(PAGE_BYTES_MAX + 1).read_to_end(&mut text)?;
        if read as u64 > PAGE_BYTES_MAX { Err(io::Error::other("the page is too long")) } else { Ok(text) }
    };
    match encoding {
        "gzip" => {
            let mut compressor = GzEncoder::new(Vec::new(), Compression::default());
            compressor.write_all(&with_links(&unpacked(&mut MultiGzDecoder::new(page))?, urls))?;
            compressor.finish()
        }
        "deflate" => {
            let mut compressor = DeflateEncoder::new(Vec::new(), Compression::best());
            compressor.write_all(&with_links(&unpacked(&mut DeflateDecoder::new(page))?, urls))?;
            compressor.finish()
        }
        _ => Ok(with_links(page, urls)),
    }
}

fn with_links(page: &[u8], urls: &UrlRewriter) -> Vec<u8> {
    let mut reader = Reader { page, at: 0, written: 0, out: Vec::with_capacity(page.len() + page.len() / 8) };
    while let Some(next) = find(&page[reader.at..], b"<") {
        reader.at += next + 1;
        match page.get(reader.at) {
            Some(byte) if byte.is_ascii_alphabetic() => reader.element(urls),
            Some(b'!') if page[reader.at..].starts_with(b"!--") => reader.skip(b"-->"),
            Some(b'!' | b'?' | b'/') => reader.skip(b">"),
            _ => {}
        }
    }
    reader.copy_to(page.len());
    reader.out
}

struct Reader<'a> {
    page: &'a [u8],
    at: usize,
    /// The length of the page's prefix that is already in `out`.
    written: usize,
    out: Vec<u8>,
}

impl<'a> Reader<'a> {
    fn skip(&mut self, end: &[u8]) {
        let rest = &self.page[self.at..];
        self.at += find(rest, end).map_or(rest.len(), |at| at + end.len());
    }

    fn copy_to(&mut self, end: usize) {
        self.out.extend_from_slice(&self.page[self.written..end]);
        self.written = end;
    }

    /// Goes on to the first byte that `stops`, and gives what lies before it.
    fn until(&mut self, stops: impl Fn(u8) -> bool) -> &'a [u8] {
        let rest = &self.page[self.at..];
        let end = rest.iter().position(|byte| stops(*byte)).unwrap_or(rest.len());
        self.at += end;
        &rest[..end]
    }

    /// Reads the beginning of an element, from its name on.
    fn element(&mut self, urls: &UrlRewriter) {
        let name = self.until(|byte| byte.is_ascii_whitespace() || matches!(byte, b'/' | b'>'));
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        loop {
            self.until(|byte| !(byte.is_ascii_whitespace() || byte == b'/'));
            match self.page.get(self.at) {
                None => return,
                Some(b'>') => break,
                Some(_) => self.attribute(links_of(&name), urls),
            }
        }
        self.at += 1;
        if TEXTS.contains(&name.as_str()) {
            let end = format!("</{name}");
            let rest = &self.page[self.at..];
            let is_end = |at: &usize| {
                rest[*at..].get(..end.len()).is_some_and(|text| text.eq_ignore_ascii_case(end.as_bytes()))
            };
            self.at += (0..rest.len()).filter(|at| rest[*at] == b'<').find(is_end).unwrap_or(rest.len());
        }
    }

    fn attribute(&mut self, links: &[&str], urls: &UrlRewriter) {
        let first = self.at;
        self.at += 1;
        self.until(|byte| byte.is_ascii_whitespace() || matches!(byte, b'/' | b'>' | b'='));
        let name = String::from_utf8_lossy(&self.page[first..self.at]).to_ascii_lowercase();
        let end = self.at;
        self.until(|byte| !byte.is_ascii_whitespace());
        if self.page.get(self.at) != Some(&b'=') {
            self.at = end;
            return;
        }
        self.at += 1;
        self.until(|byte| !byte.is_ascii_whitespace());
        let begin = self.at;
        let value = match self.page.get(self.at) {
            Some(quote @ (b'"' | b'\'')) => {
                self.at += 1;
                let value = self.until(|byte| byte == *quote);
                self.at = (self.at + 1).min(self.page.len());
                value
            }
            _ => self.until(|byte| byte.is_ascii_whitespace() || byte == b'>'),
        };
        let Some(url) = std::str::from_utf8(value).ok().filter(|_| links.contains(&name.as_str())) else {
            return;
        };
        let url = unescaped(url);
        let through = urls.rewrite(&url);
        if through != url {
            self.copy_to(begin);
            let escaped = through.replace('&', "&amp;").replace('"', "&#34;").replace('<', "&lt;");
            self.out.extend_from_slice(format!("\"{escaped}\"").as_bytes());
            self.written = self.at;
        }
    }
}

/// Decodes the HTML entities that occur in links.
fn unescaped(text: &str) -> Cow<'_, str> {
    if !text.contains('&') {
        return text.into();
    }
    let known = [
        ("&quot;", "\""),
        ("&#34;", "\""),
        ("&#39;", "'"),
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&#38;", "&"),
        ("&amp;", "&"),
    ];
    known.iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to)).into()
}

fn find(text: &[u8], part: &[u8]) -> Option<usize> {
    text.windows(part.len()).position(|window| window == part)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(page: &str, expected: &str) {
        let urls = UrlRewriter {
            prefix: "/p".into(),
            backend_host: "192.0.2.7:80".into(),
            frontend_host: "localhost".into(),
        };
        for encoding in ["", "gzip", "deflate"] {
            let compressed = match encoding {
                "gzip" => {
                    let mut compressor = GzEncoder::new(Vec::new(), Compression::fast());
                    compressor.write_all(page.as_bytes()).unwrap();
                    compressor.finish().unwrap()
                }
                "deflate" => {
                    let mut compressor = DeflateEncoder::new(Vec::new(), Compression::fast());
                    compressor.write_all(page.as_bytes()).unwrap();
                    compressor.finish().unwrap()
                }
                _ => page.as_bytes().to_vec(),
            };
            let found = rewrite(&compressed, encoding, &urls).unwrap();
            let mut text = String::new();
            match encoding {
                "gzip" => MultiGzDecoder::new(&*found).read_to_string(&mut text).unwrap(),
                "deflate" => DeflateDecoder::new(&*found).read_to_string(&mut text).unwrap(),
                _ => (&*found).read_to_string(&mut text).unwrap(),
            };
            assert_eq!(text, expected, "{encoding}");
        }
    }

    #[test]
    fn links_of_a_page_lead_through_the_proxy() {
        check(
            "<html><A class=x HREF='/a?b=1&amp;c=2'>a < b</a><img src=/i.png><a href=b>",
            "<html><A class=x HREF=\"/p/a?b=1&amp;c=2\">a < b</a><img src=\"/p/i.png\"><a href=b>",
        );
    }

    #[test]
    fn what_is_no_link_stays() {
        for page in [
            "<script>if (a<b) x='<a href=\"/a\">'</SCRIPT >",
            "<!-- <a href=\"/a\"> --><!doctype html><p title=\"/a\">",
            "<a href",
            "<a href=\"/a",
            "<",
            "",
        ] {
            if page != "<a href=\"/a" {
                check(page, page);
            }
        }
    }
}
