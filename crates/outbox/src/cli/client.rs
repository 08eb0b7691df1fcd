//! Requests to a running server.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::{Method, Request, header};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::address::parse_address;
use super::failure::{Context, Failure};
use super::secrets;
use super::text::with_progress;

#[derive(clap::Args)]
#[command(next_help_heading = "Connection")]
pub(super) struct Server {
    /// The address at which the server listens for HTTP clients. Any node of a cluster will do
    #[arg(
        long = "server",
        value_name = "HOST:PORT",
        env = "SAMESTEP_OUTBOX_SERVER",
        default_value = "127.0.0.1:3000",
        value_parser = parse_server,
    )]
    pub(super) address: String,
    /// A file with the server's token for administrative requests
    #[arg(long, value_name = "FILE", env = "SAMESTEP_OUTBOX_ADMIN_TOKEN_FILE")]
    admin_token_file: Option<PathBuf>,
}

impl Server {
    /// Returns the JSON body of a successful response, or `null` if it is empty.
    pub(super) async fn call(&self, method: Method, path: &str) -> Result<Value, Failure> {
        let call = async { self.read(self.send(method, path, String::new()).await?).await };
        let progress = || format!("{} has not answered yet", self.address);
        let bytes = with_progress(self.in_time(call), progress).await?;
        if bytes.is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&bytes).map_err(|_| self.is_foreign())
    }

    /// Returns the items of a list.
    pub(super) async fn list(&self, path: &str) -> Result<Vec<Value>, Failure> {
        match self.call(Method::GET, path).await? {
            Value::Array(items) => Ok(items),
            _ => Err(self.is_foreign()),
        }
    }

    /// Fails unless the server is ready. This needs no token.
    pub(super) async fn check_ready(&self) -> Result<(), Failure> {
        let call = async { self.read(self.send_as(None, Method::GET, "/ready", String::new()).await?).await };
        if self.in_time(call).await? == "ready\n" { Ok(()) } else { Err(self.is_foreign()) }
    }

    /// Returns the body of a successful response, without a deadline.
    pub(super) async fn send(&self, method: Method, path: &str, body: String) -> Result<Incoming, Failure> {
        let advice = "the command needs the server's token: pass --admin-token-file, or set \
                      SAMESTEP_OUTBOX_ADMIN_TOKEN_FILE";
        let token = secrets::read_token(self.admin_token_file.as_ref().ok_or(Failure(advice.into()))?)?;
        self.send_as(Some(&token), method, path, body).await
    }

    /// Fails if `step` takes longer than a working server needs.
    pub(super) async fn in_time<T>(
        &self,
        step: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        timeout(ANSWER_TIMEOUT, step).await.unwrap_or_else(|_| {
            Err(Failure(format!(
                "{} has not answered in {ANSWER_TIMEOUT:?}: repeat the command; a change may have taken effect",
                self.address
            )))
        })
    }

    async fn send_as(
        &self,
        token: Option<&str>,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<Incoming, Failure> {
        let address = &self.address;
        let connect = async {
            TcpStream::connect(address).await.context(format_args!("cannot connect to {address} (--server)"))
        };
        let (mut sender, connection) = http1::handshake(TokioIo::new(self.in_time(connect).await?)).await?;
        tokio::spawn(connection);
        let mut request = Request::builder().method(method).uri(path).header(header::HOST, address);
        if let Some(token) = token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
        }
        let response = sender.send_request(request.body(Full::new(Bytes::from(body)))?).await;
        let response = response.context(format_args!(
            "{address} gave no HTTP response; it has stopped, or this is its port for peers"
        ))?;
        let status = response.status();
        if status.is_success() {
            return Ok(response.into_body());
        }
        let text = self.read(response.into_body()).await?;
        let text: String = String::from_utf8_lossy(&text).trim().chars().take(MESSAGE_CHARS_MAX).collect();
        Err(Failure(format!("{address} answered {}: {text}", status.as_u16())))
    }

    async fn read(&self, body: Incoming) -> Result<Bytes, Failure> {
        match Limited::new(body, ANSWER_BYTES_MAX).collect().await {
            Ok(body) => Ok(body.to_bytes()),
            Err(error) => Err(Failure(format!("cannot read the response of {}: {error}", self.address))),
        }
    }

    fn is_foreign(&self) -> Failure {
        Failure(format!("{} does not answer like an outbox: check --server", self.address))
    }
}

/// Also accepts the form of a URL.
fn parse_server(text: &str) -> Result<String, String> {
    parse_address(text.strip_prefix("http://").map_or(text, |rest| rest.trim_end_matches('/')))
}

const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// More than the longest list: that of all subscribers.
const ANSWER_BYTES_MAX: usize = 256 << 20;
const MESSAGE_CHARS_MAX: usize = 1000;
