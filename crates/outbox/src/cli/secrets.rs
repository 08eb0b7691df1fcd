//! The files with the administrative token, the cluster's secret, and the certificates.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig, crypto};

use super::failure::{Context, Failure};

/// Reads a whole file. `what` names it in errors.
pub(super) fn read(what: &str, path: &Path) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.context(format_args!("cannot read {what} {}", path.display()))? as u64 > FILE_BYTES_MAX {
        return Err(Failure(format!(
            "{what} {} exceeds the limit of {FILE_BYTES_MAX} bytes",
            path.display()
        )));
    }
    Ok(bytes)
}

/// Reads the administrative token, without the white space around it.
pub(super) fn read_token(path: &Path) -> Result<String, Failure> {
    let bytes = read("the token file", path)?;
    let token = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).trim_ascii();
    if !(16..=4096).contains(&token.len()) || !token.iter().all(u8::is_ascii_graphic) {
        return Err(Failure(format!(
            "the token file {} must have one word of 16 to 4096 ASCII characters; make one with `head -c 24 /dev/urandom \
             | base64`",
            path.display()
        )));
    }
    Ok(String::from_utf8_lossy(token).into())
}

/// Reads the settings for connections to peers and from them.
pub(super) fn read_tls(
    certificate: &Path,
    key: &Path,
    authority: &Path,
) -> Result<(Arc<ClientConfig>, Arc<ServerConfig>), Failure> {
    let mut roots = RootCertStore::empty();
    for root in read_certificates(authority)? {
        roots.add(root).context(format_args!("cannot trust {}", authority.display()))?;
    }
    let private_key = PrivateKeyDer::from_pem_slice(&read("the key", key)?)
        .context(format_args!("{} has no unencrypted private key in PEM format", key.display()))?;
    #[allow(
        deprecated,
        reason = "ring has no post-quantum key exchange, but builds quickly with any C compiler"
    )]
    let provider = Arc::new(crypto::ring::default_provider());
    let client = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    // The secret authenticates the side that connects.
    let server = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(read_certificates(certificate)?, private_key)
        .context(format_args!("cannot use {} with {}", certificate.display(), key.display()))?;
    Ok((client.into(), server.into()))
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read("the certificate", path)?).collect();
    let certificates = parsed.ok().filter(|certificates| !certificates.is_empty());
    certificates.ok_or_else(|| Failure(format!("{} has no certificate in PEM format", path.display())))
}

const FILE_BYTES_MAX: u64 = 1 << 20;
