//! TLS between machines, without certificates to buy, copy or renew (spec/24-tls.md).
//!
//! rustls does no IO: [`TlsStream`] stands between a runtime's stream and the connection, and costs plain streams a branch. A
//! node's own certificate proves nothing. The token's proof does, which covers the TLS connection that it is sent on.
//!
//! | file | owns |
//! |---|---|
//! | `stream` | a byte stream with or without TLS; telling them apart |
//! | `session` | one TLS connection: its buffers |
//! | `handshake` | the dialler's side: TLS, or an answer without it |
//! | `config`, `flaws` | configurations for rustls; what is wrong with a certificate |
//! | `identity` | the node's key and certificate; authorities |
//! | `private_file` | writing the file with the key |

mod config;
mod flaws;
mod handshake;
mod identity;
mod private_file;
mod session;
mod stream;

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use rustls::ClientConfig;
use rustls::pki_types::ServerName;

use self::config::Certificates;
use self::flaws::Flaw;
pub(crate) use self::handshake::NO_TLS;
use self::session::Session;
pub(crate) use self::session::refusal;
pub(crate) use self::stream::{Accepting, Caller, News, Security, TlsStream};
use crate::driver::Runtime;
use crate::error::{Error, ErrorKind};
use crate::machine::DisconnectReason;
use crate::sync::Mutex;
use crate::target::Remote;
use crate::wake::lock;

/// The protocol within TLS, so that no server of another one takes part (RFC 7301).
const ALPN: &[u8] = b"netchan/1";

/// Which connections to other nodes use TLS. Connections within a machine, through the socket in the data directory, never do.
///
/// A connection that is to use TLS is never made without it, whatever the other side answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum TlsMode {
    /// All beyond loopback.
    #[default]
    Auto,
    /// All, also on loopback.
    Always,
    /// None. The node still accepts TLS from others.
    Never,
}

/// The settings for TLS.
#[derive(Clone, Debug, Default)]
pub(crate) struct TlsSettings {
    pub(crate) mode: TlsMode,
    /// Peers beyond this machine must use TLS.
    pub(crate) is_required: bool,
    /// A certificate from an authority, and its key.
    pub(crate) certificate: Option<(PathBuf, PathBuf)>,
    /// Peers must have a certificate from one of these authorities.
    pub(crate) authorities: Option<PathBuf>,
}

impl TlsSettings {
    fn explain(&self, flaw: Option<Flaw>) -> Option<String> {
        Some(flaw?.in_file(&self.certificate.as_ref()?.0))
    }

    /// A flaw is no error at the start: local channels work, and so do peers that rely on the token.
    fn warn_of(&self, flaw: Option<Flaw>) {
        if let Some(text) = self.explain(flaw) {
            tracing::warn!("{text}. Until then, peers that check certificates refuse it");
        }
    }
}

/// What the connections of a node need for TLS.
#[derive(Debug)]
pub(crate) struct Tls {
    settings: TlsSettings,
    data_dir: Option<PathBuf>,
    certificates: Mutex<Certificates>,
    /// Held while files are read, so that older contents never replace newer ones.
    loading: Mutex<()>,
    accepting: OnceLock<Arc<Accepting>>,
}

impl Tls {
    /// Reads the files that the settings name.
    ///
    /// # Errors
    /// A file cannot be read, or does not have what it should.
    pub(crate) fn new(settings: TlsSettings, data_dir: Option<&Path>) -> Result<Tls, Error> {
        let certificates = Certificates::read(&settings)?;
        settings.warn_of(certificates.flaw(false));
        Ok(Tls {
            settings,
            data_dir: data_dir.map(Path::to_owned),
            certificates: Mutex::new(certificates),
            loading: Mutex::new(()),
            accepting: OnceLock::new(),
        })
    }

    /// Whether connections to this address use TLS.
    pub(crate) fn is_wanted(&self, address: IpAddr) -> bool {
        match self.settings.mode {
            TlsMode::Auto => !address.to_canonical().is_loopback(),
            TlsMode::Always => true,
            TlsMode::Never => false,
        }
    }

    /// Whether only peers with a certificate from an authority can connect.
    pub(crate) fn has_authorities(&self) -> bool {
        self.settings.authorities.is_some()
    }

    /// Begins TLS on a stream that was just connected to `remote`.
    ///
    /// # Errors
    /// The stream is lost, the peer has no valid certificate, or it answers without TLS.
    pub(crate) async fn dial<Rt: Runtime>(
        &self,
        stream: &mut Rt::Stream,
        remote: &Remote,
    ) -> Result<Box<Session>, DisconnectReason> {
        // Names that no certificate can have are only valid for this machine's resolver.
        let name =
            ServerName::try_from(remote.host.clone()).or_else(|error| match self.has_authorities() {
                true => Err(io::Error::new(io::ErrorKind::InvalidInput, format!("{}: {error}", remote.host))),
                false => Ok(ServerName::from(IpAddr::from(Ipv4Addr::UNSPECIFIED))),
            })?;
        handshake::shake_hands::<Rt>(stream, self.unexpired_client::<Rt>().await, name).await
    }

    /// What a listener needs. Reads or makes the node's key at the first call, and blocks for it.
    ///
    /// # Errors
    /// The key cannot be read.
    pub(crate) fn accepting(&self) -> Result<Arc<Accepting>, Error> {
        if let Some(accepting) = self.accepting.get() {
            return Ok(Arc::clone(accepting));
        }
        let _loading = lock(&self.loading);
        let certificates = lock(&self.certificates).clone();
        self.settings.warn_of(certificates.flaw(true).filter(|flaw| flaw.is_of_listener()));
        let accepting = Accepting {
            config: Mutex::new(certificates.server(self.data_dir.as_deref())?),
            is_required: self.settings.is_required || self.has_authorities(),
            warned: Mutex::default(),
        };
        Ok(Arc::clone(self.accepting.get_or_init(|| accepting.into())))
    }

    /// Reads the files again, for new connections. Blocks.
    ///
    /// # Errors
    /// They cannot be used, or the certificate has a flaw that the current one has not. Nothing changes then.
    pub(crate) fn reload(&self) -> Result<(), Error> {
        let _loading = lock(&self.loading);
        let (renewed, accepting) = (Certificates::read(&self.settings)?, self.accepting.get());
        let flaw = renewed.flaw(accepting.is_some());
        if flaw != lock(&self.certificates).flaw(accepting.is_some())
            && let Some(text) = self.settings.explain(flaw)
        {
            return Err(Error::new(ErrorKind::Config, text));
        }
        if let Some(accepting) = accepting {
            let config = renewed.server(self.data_dir.as_deref())?;
            *lock(&accepting.config) = config;
        }
        self.settings.warn_of(flaw);
        *lock(&self.certificates) = renewed;
        Ok(())
    }

    fn client(&self) -> Arc<ClientConfig> {
        Arc::clone(&lock(&self.certificates).client)
    }

    /// The configuration for a new connection. Nobody tells a receiver to reload, so it looks for the successor of an expired
    /// certificate itself.
    async fn unexpired_client<Rt: Runtime>(&self) -> Arc<ClientConfig> {
        let flaw = lock(&self.certificates).flaw(false);
        if let Some(Flaw::Expired(_)) = flaw {
            let settings = self.settings.clone();
            if let Ok(Ok(renewed)) = Rt::spawn_blocking(move || Certificates::read(&settings)).await {
                return renewed.client;
            }
        }
        self.client()
    }
}
