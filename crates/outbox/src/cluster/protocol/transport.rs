//! The byte stream under a channel: TCP, or TLS with the feature `rustls`.

use std::io;
use std::panic::{RefUnwindSafe, UnwindSafe};

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
#[cfg(feature = "rustls")]
use tokio_rustls::{TlsAcceptor, TlsConnector, rustls::pki_types::ServerName};

pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

#[derive(Clone, Default)]
pub(crate) struct Transport {
    #[cfg(feature = "rustls")]
    pub(crate) tls: Option<(TlsConnector, TlsAcceptor)>,
}

// `Cluster` and `Options` have these traits with all features. The settings of TLS are immutable.
impl UnwindSafe for Transport {}
impl RefUnwindSafe for Transport {}

impl Transport {
    /// `address` is `host:port`.
    pub(crate) async fn connect(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        #[cfg(feature = "rustls")]
        if let Some((connector, _)) = &self.tls {
            let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
            let name = ServerName::try_from(host.to_owned())
                .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
            return Ok(Box::new(connector.connect(name, stream).await?));
        }
        Ok(Box::new(stream))
    }

    #[cfg_attr(not(feature = "rustls"), expect(clippy::unused_async, reason = "only TLS has a handshake"))]
    pub(crate) async fn accept(&self, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        stream.set_nodelay(true)?;
        #[cfg(feature = "rustls")]
        if let Some((_, acceptor)) = &self.tls {
            return Ok(Box::new(acceptor.accept(stream).await?));
        }
        Ok(Box::new(stream))
    }
}
