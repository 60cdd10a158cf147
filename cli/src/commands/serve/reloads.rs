//! Has `serve` read its tokens, keys and certificates again: when their files change, and at SIGHUP.

use anyhow::Result;
use netchan::Node;

use crate::args;
use crate::http::HttpPort;
use crate::settings::reload::{WatchedFiles, reload_certificates};
use crate::stop::Hangup;
use crate::terminal::status::Status;

pub(super) struct Reloads {
    hangup: Hangup,
    files: WatchedFiles,
}

impl Reloads {
    /// Call it before the files are read for the first time.
    pub(super) fn listen(args: &args::Serve) -> Result<Reloads> {
        let args::Http { http_cert, http_key, http_jwt_file, .. } = &args.http;
        let of_http = [http_cert, http_key, http_jwt_file].into_iter().flatten().cloned();
        Ok(Reloads { hangup: Hangup::listen(true)?, files: WatchedFiles::new(&args.home, of_http) })
    }

    /// Waits until a reload is due, and returns its cause for messages. Cancel safe.
    pub(super) async fn wait(&mut self) -> &'static str {
        tokio::select! {
            () = self.files.wait() => "a file has changed",
            () = self.hangup.wait() => {
                self.files.start_over();
                "SIGHUP"
            }
        }
    }

    /// Reads the certificates, the grants and the tokens again, and warns of those that cannot be used.
    pub(super) fn reload(
        &mut self,
        cause: &str,
        args: &args::Serve,
        node: &Node,
        http: &HttpPort,
        status: Status,
    ) {
        http.reload(cause, &args.http, status);
        if reload_certificates(node, &args.home, status) {
            status.tell(format_args!("{cause}: the certificates were read again; new connections use them"));
        }
        match self.files.reload(node, &args.home, |warning| status.warn(warning)) {
            Ok(()) => status.tell(format_args!(
                "{cause}: the tokens were read again; connections whose token is gone are closed"
            )),
            Err(error) => status.warn(format_args!("{cause}: no new token is accepted: {error:#}")),
        }
    }
}
