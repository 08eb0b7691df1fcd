//! The Noise handshake `NNpsk0`, by snow on the primitives of ring.

use std::io;
use std::sync::Mutex;

use ring::agreement::{EphemeralPrivateKey, UnparsedPublicKey, X25519, agree_ephemeral};
use ring::digest::{SHA256, digest};
use ring::rand::SystemRandom;
use samestep_provider_traits::{TcpStream, simulator};
use snow::params::{CipherChoice, DHChoice, HashChoice};
use snow::resolvers::{CryptoResolver, RingResolver};
use snow::types::{Cipher, Dh, Hash, Random};
use snow::{Builder, HandshakeState, StatelessTransportState};

use super::channel::invalid;
use crate::intake::lock;

/// Returns `None` if the peer does not accept `secret`.
pub(super) async fn connect(
    stream: &impl TcpStream,
    secret: &[u8],
) -> io::Result<Option<StatelessTransportState>> {
    let mut noise = start(secret, true).map_err(io::Error::other)?;
    write(stream, Some(&mut noise)).await?;
    if noise.read_message(&read(stream).await?, &mut []).is_err() {
        return Ok(None);
    }
    noise.into_stateless_transport_mode().map(Some).map_err(io::Error::other)
}

/// Returns the offset of the caller's secret in `secrets`.
pub(super) async fn accept<'a>(
    stream: &impl TcpStream,
    secrets: impl Iterator<Item = &'a Vec<u8>>,
) -> io::Result<(StatelessTransportState, usize)> {
    let message = match read(stream).await {
        Ok(message) => message,
        Err(error) => return write(stream, None).await.and(Err(error)),
    };
    for (offset, secret) in secrets.enumerate() {
        let mut noise = start(secret, false).map_err(io::Error::other)?;
        if noise.read_message(&message, &mut []).is_ok() {
            write(stream, Some(&mut noise)).await?;
            return Ok((noise.into_stateless_transport_mode().map_err(io::Error::other)?, offset));
        }
    }
    write(stream, None).await?;
    Err(io::ErrorKind::PermissionDenied.into())
}

fn start(secret: &[u8], is_caller: bool) -> Result<HandshakeState, snow::Error> {
    let key = digest(&SHA256, secret).as_ref().try_into().expect("SHA-256 must have 32 bytes");
    let builder = Builder::with_resolver("Noise_NNpsk0_25519_AESGCM_SHA256".parse()?, Box::new(Resolver));
    let builder = builder.prologue(MAGIC)?.psk(0, &key)?;
    if is_caller { builder.build_initiator() } else { builder.build_responder() }
}

/// Without `noise`, the message has only zeros, which refuses the caller.
async fn write(stream: &impl TcpStream, noise: Option<&mut HandshakeState>) -> io::Result<()> {
    let mut bytes = [MAGIC, &[0; MESSAGE_BYTES]].concat();
    if let Some(noise) = noise {
        noise.write_message(&[], &mut bytes[MAGIC.len()..]).map_err(io::Error::other)?;
    }
    stream.write_all(bytes).await.0
}

async fn read(stream: &impl TcpStream) -> io::Result<Vec<u8>> {
    let (read, magic) = stream.read_exact(Vec::with_capacity(MAGIC.len())).await;
    read?;
    if magic == b"samestep replica 1\n" {
        return Err(invalid(
            "the peer runs samestep-replica 0.2.0, whose protocol is not encrypted: stop all nodes and watchers, and \
             start them with this release",
        ));
    } else if magic != MAGIC {
        return Err(io::Error::other("the peer is not a samestep-replica node"));
    }
    let (read, message) = stream.read_exact(Vec::with_capacity(MESSAGE_BYTES)).await;
    read.map(|()| message)
}

/// Adds ring's X25519 to snow's resolver for ring, which lacks it because ring has only keys for a single use.
struct Resolver;

impl CryptoResolver for Resolver {
    fn resolve_rng(&self) -> Option<Box<dyn Random>> {
        RingResolver.resolve_rng()
    }

    fn resolve_dh(&self, _: &DHChoice) -> Option<Box<dyn Dh>> {
        Some(Box::new(Ephemeral::default()))
    }

    fn resolve_hash(&self, choice: &HashChoice) -> Option<Box<dyn Hash>> {
        RingResolver.resolve_hash(choice)
    }

    fn resolve_cipher(&self, choice: &CipherChoice) -> Option<Box<dyn Cipher>> {
        RingResolver.resolve_cipher(choice)
    }
}

/// A key from the operating system's entropy. In a task of the simulator, the private key is 1 instead, so that runs
/// repeat. Its public key is the base point, and its shared secret is the peer's public key.
#[derive(Default)]
struct Ephemeral {
    private: Mutex<Option<EphemeralPrivateKey>>,
    public: [u8; KEY_BYTES],
    is_simulated: bool,
}

impl Dh for Ephemeral {
    fn name(&self) -> &'static str {
        "25519"
    }

    fn pub_len(&self) -> usize {
        KEY_BYTES
    }

    fn priv_len(&self) -> usize {
        KEY_BYTES
    }

    fn set(&mut self, _: &[u8]) {
        unreachable!("the pattern NN must have no static key")
    }

    fn generate(&mut self, _: &mut dyn Random) -> Result<(), snow::Error> {
        self.is_simulated = simulator::current().is_some();
        if self.is_simulated {
            self.public[0] = 9;
            return Ok(());
        }
        let private =
            EphemeralPrivateKey::generate(&X25519, &SystemRandom::new()).map_err(|_| snow::Error::Rng)?;
        self.public.copy_from_slice(private.compute_public_key().map_err(|_| snow::Error::Dh)?.as_ref());
        self.private = Mutex::new(Some(private));
        Ok(())
    }

    fn pubkey(&self) -> &[u8] {
        &self.public
    }

    fn privkey(&self) -> &[u8] {
        unreachable!("a handshake must not export its key")
    }

    fn dh(&self, public: &[u8], out: &mut [u8]) -> Result<(), snow::Error> {
        let (public, out) = (&public[..KEY_BYTES], &mut out[..KEY_BYTES]);
        if self.is_simulated {
            out.copy_from_slice(public);
            return Ok(());
        }
        let private = lock(&self.private).take().ok_or(snow::Error::Dh)?;
        agree_ephemeral(private, &UnparsedPublicKey::new(&X25519, public), |shared| {
            out.copy_from_slice(shared);
        })
        .map_err(|_| snow::Error::Dh)
    }
}

const MAGIC: &[u8] = b"samestep replica 2\n";
const KEY_BYTES: usize = 32;
/// A public key and a tag.
const MESSAGE_BYTES: usize = KEY_BYTES + 16;
