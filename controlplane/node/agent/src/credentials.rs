//! The agent's connection to the API server, which follows its kubeconfig.
//!
//! # Invariants
//! - An expired client certificate is named as such, with its date: the server would only answer "Unauthorized".
//! - A renewed kubeconfig or certificate file is used within a minute, without a restart.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use keelson_client::{Api, ApiError, Body, Clock, Https, Timestamp};
use keelson_kubeconfig::Connection;
use parking_lot::RwLock;
use x509_parser::pem::Pem;

use crate::Error;
use crate::error::chain;

/// A certificate of the shortest lifetime is renewed 90 seconds before its end.
const CHECK_INTERVAL: Duration = Duration::from_secs(20);
/// The agent does not renew its certificate, so the operator is warned in time, once a day.
const WARNED_BEFORE: Duration = Duration::from_secs(14 * 24 * 3600);
const WARNING_INTERVAL: Duration = Duration::from_secs(24 * 3600);
const RENEW: &str = "replace the certificate or the kubeconfig (kubeadm kubeconfig user --org=system:nodes \
                     --client-name=system:node:NAME prints one); if the date is wrong, set this machine's clock";

/// The transport to the API server of a kubeconfig.
pub(crate) struct Credentials {
    path: PathBuf,
    current: RwLock<(Connection, Arc<Https>)>,
}

impl Credentials {
    /// Reads a kubeconfig, and refuses one whose only credential has expired.
    pub(crate) fn load(path: &Path, now: Timestamp) -> Result<Credentials, Error> {
        let connection = read(path)?;
        check_expiry(path, &connection, now)?;
        Ok(Credentials { path: path.to_owned(), current: RwLock::new(connect(connection)?) })
    }

    /// The CA bundle of the API server, PEM; empty for the system's roots.
    pub(crate) fn authority(&self) -> Vec<u8> {
        self.current.read().0.ca.clone()
    }

    /// The server and credentials that the kubeconfig has now.
    pub(crate) fn connection(&self) -> Connection {
        self.current.read().0.clone()
    }

    /// Follows the kubeconfig and reports its expiry; never returns.
    pub(crate) async fn follow(&self, clock: &dyn Clock) {
        let mut next_warning = clock.uptime();
        loop {
            let now = clock.now();
            let end = expiry(&self.current.read().0);
            if let Some(end) = end.filter(|end| *end > now && end.since(now) < WARNED_BEFORE)
                && clock.uptime() >= next_warning
            {
                tracing::warn!(expires = %end, remedy = RENEW, "the client certificate expires soon");
                next_warning = clock.uptime() + WARNING_INTERVAL;
            }
            clock.sleep(CHECK_INTERVAL).await;
            if let Err(error) = self.refresh(clock.now()) {
                tracing::error!(%error, remedy = error.remedy(), "the kubeconfig is unusable; containers keep running");
            }
        }
    }

    fn refresh(&self, now: Timestamp) -> Result<(), Error> {
        let connection = read(&self.path)?;
        check_expiry(&self.path, &connection, now)?;
        if self.current.read().0 != connection {
            *self.current.write() = connect(connection)?;
            tracing::info!(path = %self.path.display(), "using the new credentials of the kubeconfig");
        }
        Ok(())
    }
}

#[async_trait]
impl Api for Credentials {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let transport = Arc::clone(&self.current.read().1);
        transport.round_trip(request).await
    }
}

fn read(path: &Path) -> Result<Connection, Error> {
    Connection::read(path, None).map_err(|error| Error::new(chain(&error), "give another --kubeconfig"))
}

fn connect(connection: Connection) -> Result<(Connection, Arc<Https>), Error> {
    let transport = Https::new(connection.clone());
    Ok((
        connection,
        Arc::new(transport.map_err(|error| Error::new(chain(&error), "correct the kubeconfig"))?),
    ))
}

/// The end of the client certificate's validity; none if there is no certificate, or a token as well.
fn expiry(connection: &Connection) -> Option<Timestamp> {
    let (chain, _) = connection.certificate.as_ref().filter(|_| connection.token.is_none())?;
    let first =
        Pem::iter_from_buffer(chain).map_while(Result::ok).find(|block| block.label == "CERTIFICATE")?;
    let seconds = first.parse_x509().ok()?.validity().not_after.timestamp();
    Some(Timestamp::from_seconds(seconds))
}

fn check_expiry(path: &Path, connection: &Connection, now: Timestamp) -> Result<(), Error> {
    match expiry(connection) {
        Some(end) if end < now => Err(Error::new(
            format!("the client certificate of {} expired at {end}, and it is now {now}", path.display()),
            RENEW,
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes a kubeconfig as kubeadm's, whose one file has a certificate that ends with a year, and its key.
    fn write(folder: &Path, year: i32) -> PathBuf {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = rcgen::CertificateParams::default();
        params.not_after = rcgen::date_time_ymd(year, 12, 31);
        let certificate = params.self_signed(&key).unwrap().pem();
        std::fs::write(folder.join("ca.crt"), &certificate).unwrap();
        std::fs::write(folder.join("current.pem"), certificate + &key.serialize_pem()).unwrap();
        let text = "current-context: c\ncontexts: [{name: c, context: {cluster: k, user: u}}]\n\
                    clusters: [{name: k, cluster: {server: 'https://127.0.0.1:1', certificate-authority: ca.crt}}]\n\
                    users: [{name: u, user: {client-certificate: current.pem, client-key: current.pem}}]\n";
        std::fs::write(folder.join("kubelet.conf"), text).unwrap();
        folder.join("kubelet.conf")
    }

    #[test]
    fn trap_21_an_expired_certificate_is_named_and_a_new_one_is_taken() {
        let folder = tempfile::tempdir().unwrap();
        let [before, after] =
            ["2030-06-01T00:00:00Z", "2031-06-01T00:00:00Z"].map(|at| Timestamp::parse(at).unwrap());
        let path = write(folder.path(), 2030);
        let refusal = Credentials::load(&path, after).err().expect("a refusal").to_string();
        assert!(refusal.contains("kubelet.conf expired at 2030-12-31T00:00:00Z"), "{refusal}");

        let credentials = Credentials::load(&path, before).unwrap();
        credentials.refresh(before).unwrap();
        assert_eq!(credentials.refresh(after).unwrap_err().to_string(), refusal, "after a long sleep");
        write(folder.path(), 2031);
        credentials.refresh(after).unwrap();
        assert!(expiry(&credentials.current.read().0).unwrap() > after);
    }
}
