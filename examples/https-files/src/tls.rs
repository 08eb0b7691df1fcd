//! The TLS configuration.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::crypto::ring;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// Reads a certificate chain and its private key from PEM files.
pub(crate) fn config(certificate: &Path, key: &Path) -> Result<Arc<ServerConfig>, Box<dyn Error>> {
    let chain = read(certificate)
        .and_then(|pem| CertificateDer::pem_slice_iter(&pem).collect())
        .map_err(|error| format!("certificate {}: {error}", certificate.display()))?;
    let key = read(key)
        .and_then(|pem| PrivateKeyDer::from_pem_slice(&pem))
        .map_err(|error| format!("key {}: {error}", key.display()))?;
    #[allow(
        deprecated,
        reason = "ring has no post-quantum key exchange; aws-lc-rs has, and builds for a minute"
    )]
    let provider = ring::default_provider();
    let mut config = ServerConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, key)?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

/// Reads a PEM file. It is ASCII, so dropping all other bytes also removes byte-order marks and decodes UTF-16.
fn read(path: &Path) -> Result<Vec<u8>, pem::Error> {
    let mut bytes = std::fs::read(path).map_err(pem::Error::Io)?;
    bytes.retain(|byte| (1..0x80).contains(byte));
    Ok(bytes)
}
