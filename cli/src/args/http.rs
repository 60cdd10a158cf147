//! The options of `netchan serve` for HTTP.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::options::address;
use super::units::duration;

#[derive(Clone, Debug, Default, PartialEq, Args)]
pub(crate) struct Http {
    /// Serve channels over HTTP, and a web page at http://ADDR/
    ///
    /// An address beyond loopback requires a token and --http-cert, or --insecure. See docs/http.md.
    #[arg(long, value_name = "ADDR", env = "NETCHAN_HTTP", value_parser = address)]
    pub(crate) http: Option<String>,
    /// Serve HTTPS with the certificates in this PEM file
    #[arg(long, value_name = "FILE", env = "NETCHAN_HTTP_CERT", hide_short_help = true)]
    pub(crate) http_cert: Option<PathBuf>,
    /// PEM file with the private key of --http-cert
    #[arg(long, value_name = "FILE", env = "NETCHAN_HTTP_KEY", hide_short_help = true)]
    pub(crate) http_key: Option<PathBuf>,
    /// Let the pages of this site use --http, as in https://app.example.com; can be repeated
    #[arg(
        long,
        value_name = "ORIGIN",
        env = "NETCHAN_HTTP_ORIGIN",
        value_delimiter = ',',
        hide_short_help = true
    )]
    pub(crate) http_origin: Vec<String>,
    /// Let anybody read the channels that match this pattern over --http; can be repeated
    ///
    /// Caches such as Varnish may then share the responses. See docs/caches.md.
    #[arg(
        long,
        value_name = "PATTERN",
        env = "NETCHAN_HTTP_PUBLIC",
        value_delimiter = ',',
        hide_short_help = true
    )]
    pub(crate) http_public: Vec<String>,
    /// Accept JSON Web Tokens that are signed with a key in this file
    ///
    /// `netchan token --file FILE` adds a key, and the node notices that. See docs/web-apps.md.
    #[arg(long, value_name = "FILE", env = "NETCHAN_HTTP_JWT_FILE", hide_short_help = true)]
    pub(crate) http_jwt_file: Option<PathBuf>,
    /// Most connections to --http: by default 16384, or a sixth of the limit of open files
    #[arg(long, value_name = "N", env = "NETCHAN_HTTP_CONNECTIONS", value_parser = clap::value_parser!(u32).range(8..), hide_short_help = true)]
    pub(crate) http_connections: Option<u32>,
    /// Time that a long poll waits for records or jobs: 100ms to 1h, by default 20s
    #[arg(long, value_name = "TIME", env = "NETCHAN_HTTP_LONG_POLL", value_parser = duration, hide_short_help = true)]
    pub(crate) http_long_poll: Option<Duration>,
}
