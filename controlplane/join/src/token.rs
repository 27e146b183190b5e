//! The text that `keelson join` takes: `keelson1.ROLE.ID.SECRET.DATA`.
//!
//! `ID.SECRET` is a bootstrap token. `DATA` is base64url of these fields:
//!
//! | bytes | field |
//! |---|---|
//! | 4 | the head of a SHA-256 over the text before `DATA` and the fields below, against faults in copying |
//! | 32 | the [`Pin`] of the cluster's CA |
//! | 8 | the expiry in seconds since 1970, big-endian; 0 for none |
//! | rest | the servers as `host:port`, separated by commas |
//!
//! # Invariants
//! - Role and expiry only guide the new machine and its messages. The cluster decides by the token's Secret.
//! - Neither `Debug` nor an error shows the secret.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use http::uri::Authority;
use keelson_client::Timestamp;
use sha2::{Digest as _, Sha256};

use crate::{Error, Pin};

const FORMAT: &str = "keelson1";
pub(crate) const ID_BYTES: usize = 6;
pub(crate) const SECRET_BYTES: usize = 16;
/// The end of the year 9999, the last time that RFC 3339 can write.
pub(crate) const EXPIRY_MAX: i64 = 253_402_300_799;

/// The kind of machine that a token admits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A member of the store, which gets the cluster's CA keys.
    Server,
    /// A node.
    Worker,
}

impl Role {
    /// Both roles.
    pub const ALL: [Role; 2] = [Role::Server, Role::Worker];

    /// The word in a token.
    pub fn name(self) -> &'static str {
        match self {
            Role::Server => "server",
            Role::Worker => "worker",
        }
    }

    /// The group that a token of this role authenticates into.
    pub fn group(self) -> &'static str {
        match self {
            Role::Server => "system:bootstrappers:keelson:server",
            Role::Worker => "system:bootstrappers:keelson:worker",
        }
    }
}

/// All that a machine needs to join.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    /// The kind of machine.
    pub role: Role,
    /// The public half of the bootstrap token.
    pub id: String,
    pub(crate) secret: String,
    /// The cluster's CA.
    pub pin: Pin,
    /// The end of its life, if it has one.
    pub expires: Option<Timestamp>,
    /// The API servers as `host:port`; at least one.
    pub servers: Vec<String>,
}

impl Token {
    /// The bootstrap token, `ID.SECRET`.
    pub(crate) fn bearer(&self) -> String {
        format!("{}.{}", self.id, self.secret)
    }

    /// The whole text, with the secret.
    pub fn reveal(&self) -> String {
        let head = format!("{FORMAT}.{}.{}.", self.role.name(), self.bearer());
        let expiry = self.expires.map_or(0, Timestamp::seconds).to_be_bytes();
        let fields = [&self.pin.0[..], &expiry, self.servers.join(",").as_bytes()].concat();
        let data = BASE64_URL_SAFE_NO_PAD.encode([&checksum(&head, &fields)[..], &fields].concat());
        head + &data
    }
}

impl FromStr for Token {
    type Err = Error;

    fn from_str(text: &str) -> Result<Token, Error> {
        const CREATE: &str = "give the output of keelson token create, run on a server";
        let text = text.trim();
        match text.split('.').collect::<Vec<_>>()[..] {
            [FORMAT, role, id, secret, data] => {
                decode(&text[..text.len() - data.len()], [role, id, secret, data]).ok_or_else(damaged)
            }
            [FORMAT, ..] => Err(damaged()),
            [id, secret] if is_part(id, ID_BYTES) && is_part(secret, SECRET_BYTES) => Err(Error::new(
                "this is a bare bootstrap token, without the cluster's addresses and CA",
                CREATE,
            )),
            [format, _, ..]
                if format.strip_prefix("keelson").is_some_and(|rest| rest.parse::<u8>().is_ok()) =>
            {
                let problem = format!("the token has the format {format}; this release knows {FORMAT}");
                Err(Error::new(problem, "join with the release that the servers run"))
            }
            _ => Err(Error::new(format!("this is not a join token, which begins with {FORMAT}"), CREATE)),
        }
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Token { role, id, servers, .. } = self;
        out.debug_struct("Token")
            .field("role", role)
            .field("id", id)
            .field("servers", servers)
            .finish_non_exhaustive()
    }
}

/// Checks the address of an API server.
///
/// # Errors
/// The expected form.
pub fn check_address(text: &str) -> Result<String, String> {
    let is_whole =
        |parsed: &Authority| !parsed.host().is_empty() && parsed.port_u16().is_some_and(|port| port != 0);
    match text.parse::<Authority>() {
        Ok(parsed) if is_whole(&parsed) && !text.contains(['@', ',']) => Ok(text.to_owned()),
        _ => Err("expected HOST:PORT, such as 10.0.0.1:6443 or [2001:db8::1]:6443".to_owned()),
    }
}

/// Whether a text is one half of a bootstrap token.
pub(crate) fn is_part(text: &str, bytes: usize) -> bool {
    text.len() == bytes && text.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_lowercase())
}

fn decode(head: &str, [role, id, secret, data]: [&str; 4]) -> Option<Token> {
    let data = BASE64_URL_SAFE_NO_PAD.decode(data).ok()?;
    let (sum, fields) = data.split_first_chunk::<4>()?;
    let (pin, rest) = fields.split_first_chunk::<32>()?;
    let (expiry, servers) = rest.split_first_chunk::<8>()?;
    let expiry = i64::from_be_bytes(*expiry);
    let is_sound = *sum == checksum(head, fields)
        && is_part(id, ID_BYTES)
        && is_part(secret, SECRET_BYTES)
        && (0..=EXPIRY_MAX).contains(&expiry);
    if !is_sound {
        return None;
    }
    let servers = std::str::from_utf8(servers).ok()?.split(',').map(check_address);
    Some(Token {
        role: Role::ALL.into_iter().find(|known| known.name() == role)?,
        id: id.to_owned(),
        secret: secret.to_owned(),
        pin: Pin(*pin),
        expires: (expiry != 0).then(|| Timestamp::from_seconds(expiry)),
        servers: servers.collect::<Result<_, _>>().ok()?,
    })
}

fn checksum(head: &str, fields: &[u8]) -> [u8; 4] {
    let digest = Sha256::new().chain_update(head).chain_update(fields).finalize();
    [digest[0], digest[1], digest[2], digest[3]]
}

fn damaged() -> Error {
    Error::new("the token is incomplete or has a wrong character", "copy it again, as one line")
}

#[cfg(test)]
mod tests {
    use keelson_client::Clock as _;
    use keelson_simulation::World;

    use super::*;

    const SECRET: &str = "0123456789abcdef";

    fn token() -> Token {
        Token {
            role: Role::Worker,
            id: "abc123".to_owned(),
            secret: SECRET.to_owned(),
            pin: Pin([7; 32]),
            expires: Some(Timestamp::from_seconds(1_800_000_000)),
            servers: vec![
                "192.0.2.1:6443".to_owned(),
                "[2001:db8::1]:443".to_owned(),
                "a.example:1".to_owned(),
            ],
        }
    }

    #[test]
    fn a_token_is_read_as_it_was_written() {
        for token in [token(), Token { role: Role::Server, expires: None, ..token() }] {
            assert_eq!(format!(" {}\n", token.reveal()).parse(), Ok(token.clone()));
            assert!(!format!("{token:?}").contains(SECRET));
        }
        assert!(token().reveal().starts_with("keelson1.worker.abc123.0123456789abcdef."));
    }

    #[test]
    fn every_cut_and_every_changed_character_is_noticed() {
        let text = token().reveal();
        for at in 0..text.len() {
            let other = if &text[at..=at] == "a" { "b" } else { "a" };
            for wrong in [text[..at].to_owned(), format!("{}{other}{}", &text[..at], &text[at + 1..])] {
                let error = wrong.parse::<Token>().expect_err(&wrong);
                assert!(!format!("{error:?}").contains(SECRET), "{error:?}");
            }
        }
        assert_eq!(text.replace("worker", "server").parse::<Token>(), Err(damaged()));
    }

    #[test]
    fn other_kinds_of_tokens_are_named() {
        for (text, part) in [
            ("abc123.0123456789abcdef", "bare bootstrap token"),
            ("keelson2.worker.a.b.c", "the format keelson2"),
            ("K10abc::server:password", "not a join token"),
            ("", "not a join token"),
        ] {
            assert!(text.parse::<Token>().unwrap_err().to_string().contains(part), "{text}");
        }
        for address in ["", "a.example", ":1", "a:0", "a:65536", "user@a:1", "a:1/path", "a,b:1"] {
            assert!(check_address(address).is_err(), "{address}");
        }
    }

    /// The checksum is right, so that the fields behind it are reached.
    #[test]
    fn arbitrary_fields_are_refused_or_written_back_unchanged() {
        const HEAD: &str = "keelson1.server.abc123.0123456789abcdef.";
        let (world, mut accepted) = (World::with_seed(23), 0);
        let draw = || {
            let mut bytes = [0; 8];
            world.random(&mut bytes);
            Sha256::digest(bytes)[0]
        };
        for _ in 0..5000 {
            let mut fields = [&[0; 40][..], b"a.example:1,[::1]:2"].concat();
            for _ in 0..draw() % 4 {
                let at = usize::from(draw()) % fields.len();
                fields[at] = draw();
            }
            fields.truncate(usize::from(draw()));
            let text = HEAD.to_owned()
                + &BASE64_URL_SAFE_NO_PAD.encode([&checksum(HEAD, &fields)[..], &fields].concat());
            if let Ok(token) = text.parse::<Token>() {
                assert_eq!(token.reveal(), text);
                accepted += 1;
            }
            assert!(String::from_utf8_lossy(&fields).parse::<Token>().is_err());
        }
        assert!((1000..4000).contains(&accepted), "{accepted}");
    }
}
