//! The certificates for connections between nodes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{self, CertificateError, ClientConfig, RootCertStore, ServerConfig, crypto};

use super::failure::{Context, Failure};
use super::secrets::read;
use crate::metrics::Gauge;

pub(super) struct Tls {
    /// For connections to peers.
    pub(super) client: Arc<ClientConfig>,
    /// For connections from peers.
    pub(super) server: Arc<ServerConfig>,
    /// This node's certificate, and then those of intermediate authorities.
    chain: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
}

impl Tls {
    pub(super) fn read(certificate: &Path, key: &Path, authority: &Path) -> Result<Self, Failure> {
        let mut roots = RootCertStore::empty();
        for root in read_certificates(authority)? {
            roots.add(root).context(format_args!("cannot trust {}", authority.display()))?;
        }
        let chain = read_certificates(certificate)?;
        let private_key = PrivateKeyDer::from_pem_slice(&read("the key", key)?)
            .context(format_args!("{} has no unencrypted private key in PEM format", key.display()))?;
        #[allow(
            deprecated,
            reason = "ring has no post-quantum key exchange, but builds quickly with any C compiler"
        )]
        let provider = Arc::new(crypto::ring::default_provider());
        let client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots.clone())
            .with_no_client_auth();
        // The secret authenticates the side that connects.
        let server = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain.clone(), private_key)
            .context(format_args!("cannot use {} with {}", certificate.display(), key.display()))?;
        Ok(Self { client: client.into(), server: server.into(), chain, roots })
    }

    /// Warns once a day if peers with the same authorities would refuse this node's certificate, now or soon.
    pub(super) async fn warn_of_expiry(self) {
        loop {
            if let Err(error) = self.verify_at(after(Duration::ZERO)) {
                tracing::warn!(%error, "this node's certificate is not valid, so its peers cannot connect");
            } else if self.verify_at(after(DAY * NOTICE_DAYS)).is_err() {
                tracing::warn!("this node's certificate expires within {NOTICE_DAYS} days: renew it");
            }
            sleep(DAY).await;
        }
    }

    /// The time at which the first certificate of this node's chain expires.
    pub(super) fn expiry_gauge(&self) -> Option<Gauge> {
        // The error of a verification names the end of a certificate. Another one of the chain may end even earlier.
        let expiry_before = |time: &UnixTime| match self.verify_at(*time) {
            Err(rustls::Error::InvalidCertificate(CertificateError::ExpiredContext {
                not_after, ..
            })) => Some(not_after),
            _ => None,
        };
        let expiry =
            std::iter::successors(expiry_before(&after(DAY * 10_000 * 366)), expiry_before).last()?;
        let help = "Unix time at which this node's certificate expires.";
        Some(("certificate_expiry_timestamp_seconds", help, expiry.as_secs()))
    }

    fn verify_at(&self, time: UnixTime) -> Result<(), rustls::Error> {
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(&self.chain[0])?,
            &self.roots,
            &self.chain[1..],
            time,
            self.client.crypto_provider().signature_verification_algorithms.all,
        )
    }
}

fn after(delay: Duration) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(UnixTime::now().as_secs()) + delay)
}

/// Returns at least one certificate.
fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read("the certificate", path)?).collect();
    let certificates = parsed.ok().filter(|certificates| !certificates.is_empty());
    certificates.ok_or_else(|| Failure(format!("{} has no certificate in PEM format", path.display())))
}

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const NOTICE_DAYS: u32 = 14;
