//! Options for TLS.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

/// How connections to other machines are encrypted.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Tls {
    /// Which connections to nodes use TLS: by default those to other machines
    ///
    /// This applies to outgoing connections only. For incoming ones, `netchan serve` has --require-tls.
    #[arg(long, value_name = "WHEN", value_enum, env = "NETCHAN_TLS", hide_short_help = true)]
    pub(crate) tls: Option<When>,
    /// This command's certificate, as PEM; needed only if the other side runs with --tls-ca
    ///
    /// With a shared token you need no certificate: the node generates one.
    #[arg(long, value_name = "FILE", env = "NETCHAN_TLS_CERT", requires = "tls_key", hide_short_help = true)]
    pub(crate) tls_cert: Option<PathBuf>,
    /// Key of the certificate, as PEM
    #[arg(long, value_name = "FILE", env = "NETCHAN_TLS_KEY", requires = "tls_cert", hide_short_help = true)]
    pub(crate) tls_key: Option<PathBuf>,
    /// Accept only nodes and peers that show a certificate from an authority in this PEM file
    ///
    /// A node's certificate must be valid for the name or address that it is reached by. If a node runs with --tls-ca and no token,
    /// even clients that connect to it on localhost need --tls-cert.
    #[arg(long, value_name = "FILE", env = "NETCHAN_TLS_CA", hide_short_help = true)]
    pub(crate) tls_ca: Option<PathBuf>,
}

/// Which connections to nodes use TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum When {
    /// Use TLS to other machines. If the node is too old for TLS, warn and connect unencrypted
    Auto,
    /// Use TLS even when connecting to localhost, as for an SSH tunnel; fail if the node has no TLS
    Always,
    /// Never use TLS, even to other machines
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
