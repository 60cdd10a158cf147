//! Options for TLS.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

/// How connections to other machines are encrypted.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Tls {
    /// Which outgoing connections use TLS, by default `auto`
    #[arg(long, value_name = "WHEN", value_enum, env = "NETCHAN_TLS", hide_short_help = true)]
    pub(crate) tls: Option<When>,
    /// Certificate, as PEM; needed only if the other side has --tls-ca
    #[arg(long, value_name = "FILE", env = "NETCHAN_TLS_CERT", requires = "tls_key", hide_short_help = true)]
    pub(crate) tls_cert: Option<PathBuf>,
    /// Key of the certificate, as PEM
    #[arg(long, value_name = "FILE", env = "NETCHAN_TLS_KEY", requires = "tls_cert", hide_short_help = true)]
    pub(crate) tls_key: Option<PathBuf>,
    /// Require a certificate from an authority in this PEM file. See docs/access.md
    #[arg(long, value_name = "FILE", env = "NETCHAN_TLS_CA", hide_short_help = true)]
    pub(crate) tls_ca: Option<PathBuf>,
}

/// Which connections to nodes use TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum When {
    /// Those to other machines, if their node has TLS
    Auto,
    /// All; fail if the node has no TLS
    Always,
    /// None
    Never,
}

impl From<When> for netchan::TlsMode {
    fn from(when: When) -> netchan::TlsMode {
        match when {
            When::Auto => netchan::TlsMode::Auto,
            When::Always => netchan::TlsMode::Always,
            When::Never => netchan::TlsMode::Never,
        }
    }
}
