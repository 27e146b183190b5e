//! The options of `exec`, `attach`, `portforward` and `log`, and their translation to the kubelet's parameters.
//!
//! # Invariants
//! - Only parameters that were parsed here reach the kubelet.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/v1/zz_generated.conversion.go`, `pkg/registry/core/pod/strategy.go` (`streamParams`,
//! `LogLocation`).

use form_urlencoded::Serializer;
use keelson_schema::special::time::{self, Precision};

use crate::StatusError;
use crate::field::{ErrorType, FieldError};
use crate::request::Query;
use crate::request::query::unsigned;
use crate::status_error::Qualified;

/// The options of `exec` and `attach`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ExecOptions {
    pub(super) stdin: bool,
    pub(super) stdout: bool,
    pub(super) stderr: bool,
    pub(super) tty: bool,
    command: Vec<String>,
}

impl ExecOptions {
    pub(super) fn new(query: Query<'_>, is_exec: bool) -> ExecOptions {
        let flag = |name| query.flag(name) == Some(true);
        let command = if is_exec { query.all("command") } else { Vec::new() };
        ExecOptions {
            stdin: flag("stdin"),
            stdout: flag("stdout"),
            stderr: flag("stderr"),
            tty: flag("tty"),
            command,
        }
    }

    /// The query for the kubelet, in the order in which Go writes one.
    pub(super) fn to_query(&self) -> String {
        let mut query = Serializer::new(String::new());
        for word in &self.command {
            query.append_pair("command", word);
        }
        let flags =
            [("error", self.stderr), ("input", self.stdin), ("output", self.stdout), ("tty", self.tty)];
        for (name, _) in flags.into_iter().filter(|(_, wanted)| *wanted) {
            query.append_pair(name, "1");
        }
        query.finish()
    }
}

/// The kubelet's query for the ports to forward.
///
/// # Errors
/// An invalid port; the message is upstream's.
pub(super) fn ports(query: Query<'_>) -> Result<String, StatusError> {
    let all = query.all("ports");
    let mut ports = Vec::new();
    for text in all.iter().flat_map(|texts| texts.split(',')) {
        let refused = |why| StatusError::bad_request(format!("cannot convert to []int32: {why}"));
        let invalid = || unsigned("-").expect_err("no number").replace("\"-\"", "\"\"");
        let port = if text.is_empty() { Err(invalid()) } else { unsigned(text) }.map_err(refused)?;
        let text = keelson_schema::go::quoted(text);
        let range = || refused(format!("strconv.ParseUint: parsing {text}: value out of range"));
        ports.push(u16::try_from(port).map_err(|_| range())?.to_string());
    }
    let mut query = Serializer::new(String::new());
    if !ports.is_empty() {
        query.append_pair("port", &ports.join(","));
    }
    Ok(query.finish())
}

/// `PodLogOptions`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LogOptions {
    follow: bool,
    previous: bool,
    timestamps: bool,
    since_seconds: Option<i64>,
    since_time: Option<String>,
    tail_lines: Option<i64>,
    limit_bytes: Option<i64>,
    /// `insecureSkipTLSVerifyBackend`.
    pub(super) skip_tls_verify: bool,
}

impl LogOptions {
    /// Parses and validates the options.
    ///
    /// # Errors
    /// Malformed or invalid options.
    pub(super) fn new(query: Query<'_>, pod: &str) -> Result<LogOptions, StatusError> {
        let flag = |name| query.flag(name) == Some(true);
        let number = |name| query.number(name).map_err(StatusError::bad_request);
        let log = LogOptions {
            follow: flag("follow"),
            previous: flag("previous"),
            since_seconds: number("sinceSeconds")?,
            since_time: query
                .first("sinceTime")
                .map(timestamp)
                .transpose()
                .map_err(StatusError::bad_request)?,
            timestamps: flag("timestamps"),
            tail_lines: number("tailLines")?,
            limit_bytes: number("limitBytes")?,
            skip_tls_verify: flag("insecureSkipTLSVerifyBackend"),
        };
        let errors = log.validate(query.first("stream").is_some());
        let kind = Qualified { group: "", name: "PodLogOptions" };
        if errors.is_empty() { Ok(log) } else { Err(StatusError::invalid(kind, pod, &errors)) }
    }

    fn validate(&self, has_stream: bool) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let mut invalid = |name: &str, value: i64, why: &str| {
            errors.push(FieldError::of(ErrorType::Invalid, name, value, why));
        };
        match self.tail_lines {
            Some(lines) if lines < 0 => invalid("tailLines", lines, "must be greater than or equal to 0"),
            _ => {}
        }
        match self.limit_bytes {
            Some(bytes) if bytes < 1 => invalid("limitBytes", bytes, "must be greater than 0"),
            _ => {}
        }
        match self.since_seconds {
            Some(_) if self.since_time.is_some() => {
                let why = "at most one of `sinceTime` or `sinceSeconds` may be specified";
                errors.push(FieldError::new(ErrorType::Forbidden, "[]", why));
            }
            Some(seconds) if seconds < 1 => invalid("sinceSeconds", seconds, "must be greater than 0"),
            _ => {}
        }
        if has_stream {
            errors.push(FieldError::new(ErrorType::Forbidden, "stream", "may not be specified"));
        }
        errors
    }

    /// The query for the kubelet, in the order in which Go writes one.
    pub(super) fn to_query(&self) -> String {
        let mut query = Serializer::new(String::new());
        let number = |number: Option<i64>| number.map(|number| number.to_string());
        let flag = |wanted: bool| wanted.then(|| "true".to_owned());
        let all = [
            ("follow", flag(self.follow)),
            ("limitBytes", number(self.limit_bytes)),
            ("previous", flag(self.previous)),
            ("sinceSeconds", number(self.since_seconds)),
            ("sinceTime", self.since_time.clone()),
            ("tailLines", number(self.tail_lines)),
            ("timestamps", flag(self.timestamps)),
        ];
        for (name, value) in all {
            if let Some(value) = value {
                query.append_pair(name, &value);
            }
        }
        query.finish()
    }
}

/// A time as the kubelet reads it.
fn timestamp(text: &str) -> Result<String, String> {
    let instant = match text {
        // Older clients write a JSON value.
        "" | "null" => time::Instant::ZERO,
        text => time::parse(text, Precision::Second)?,
    };
    Ok(time::format(instant, Precision::Second))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with<T>(query: &str, then: impl Fn(Query<'_>) -> T) -> T {
        let pairs: Vec<_> = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        then(Query(&pairs))
    }

    #[test]
    fn options_become_the_kubelets_parameters() {
        let shell = |query, is_exec| with(query, |query| ExecOptions::new(query, is_exec).to_query());
        let asked = "container=c&command=sh&command=-c&command=a+b&stdin=true&stdout=1&stderr=false&tty";
        assert_eq!(shell(asked, true), "command=sh&command=-c&command=a+b&input=1&output=1&tty=1");
        assert_eq!(shell(asked, false), "input=1&output=1&tty=1");
        let log = |query| with(query, |query| LogOptions::new(query, "a").map(|log| log.to_query()));
        let asked = "follow=true&tailLines=5&sinceTime=2026-01-02T04:04:05%2B01:00&container=c";
        assert_eq!(log(asked).unwrap(), "follow=true&sinceTime=2026-01-02T03%3A04%3A05Z&tailLines=5");
        assert_eq!(with("ports=80,81&ports=82", |query| ports(query).unwrap()), "port=80%2C81%2C82");
        assert_eq!(with("", |query| ports(query).unwrap()), "");
    }
}
