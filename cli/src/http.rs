//! The HTTP ports of a node: `--metrics` and `--http`.
//!
//! Both listen before the node is started: an error then leaves nothing behind, and `/healthz` answers during a long start.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use netchan::{Error, ErrorKind, Node};
use netchan_http::{MetricsServer, Server, Service};
use rustix::process::{Resource, getrlimit};

use crate::args::{Http, Listen};
use crate::settings::pipes::is_pipe;
use crate::settings::tokens::{self, jwt_keys};
use crate::terminal::status::Status;

/// The server of `--metrics`, if there is one. It stops when this is dropped.
#[derive(Debug)]
pub(crate) struct MetricsPort(Option<MetricsServer>);

impl MetricsPort {
    pub(crate) async fn bind(listen: &Listen) -> Result<MetricsPort> {
        let Some(address) = &listen.metrics else { return Ok(MetricsPort(None)) };
        let server = MetricsServer::bind(address, listen.insecure).await;
        Ok(MetricsPort(Some(
            server.map_err(advise("To allow that, add --insecure; else use a loopback address"))?,
        )))
    }

    pub(crate) fn serve(self, node: &Node, status: Status) -> MetricsPort {
        if let Some(server) = &self.0 {
            server.serve(node);
            status.tell(format_args!("metrics are at http://{}/metrics", server.local_addr()));
        }
        self
    }
}

/// The server of `--http`, if there is one.
#[derive(Debug, Default)]
pub(crate) struct HttpPort {
    server: Option<Server>,
    service: Option<Service>,
}

impl HttpPort {
    pub(crate) async fn bind(args: &Http, listen: &Listen) -> Result<HttpPort> {
        let Some(address) = &args.http else { return Ok(HttpPort::default()) };
        let mut builder = Server::builder(address).insecure(listen.insecure);
        match (&args.http_cert, &args.http_key) {
            (Some(chain), Some(key)) => builder = builder.certificate(chain, key),
            (None, None) => {}
            _ => bail!("--http-cert and --http-key must be given together"),
        }
        if let Some(count) = args.http_connections {
            // The rest is for the files of channels, and for other peers.
            let needed = u64::from(count) * 3 / 2;
            if getrlimit(Resource::Nofile).current.is_some_and(|limit| limit < needed) {
                bail!(
                    "--http-connections {count} needs a limit of {needed} open files; raise it with `ulimit -n` or LimitNOFILE"
                );
            }
            builder = builder.max_connections(count as usize);
        }
        let advice = "Add --http-cert and --http-key, or --insecure behind a proxy that provides TLS";
        Ok(HttpPort { server: Some(builder.bind().await.map_err(advise(advice))?), service: None })
    }

    pub(crate) fn serve(
        &mut self,
        args: &Http,
        node: &Node,
        metrics: &MetricsPort,
        status: Status,
    ) -> Result<()> {
        let Some(server) = &self.server else {
            if *args != Http::default() {
                status.warn("the options for HTTP have no effect without --http");
            }
            return Ok(());
        };
        let mut builder = args
            .http_origin
            .iter()
            .fold(Service::builder(node), |builder, origin| builder.allow_origin(origin));
        if let Some(time) = args.http_long_poll {
            builder = builder.long_poll(time);
        }
        let service = self.service.insert(builder.open()?);
        read_keys(args, service)?;
        service.set_public(&args.http_public)?;
        metrics.0.iter().for_each(|metrics| service.report_to(metrics));
        server
            .serve(service.clone())
            .map_err(advise("Add --token-file, or --insecure to let everybody read and write"))?;
        status.tell(format_args!("the node's page is at {}/", server.url()));
        Ok(())
    }

    pub(crate) fn reload(&self, cause: &str, args: &Http, status: Status) {
        if let Some(Err(error)) = self.service.as_ref().map(|service| reload_keys(args, service, status)) {
            status.warn(format_args!("{cause}: the keys from before remain valid: {error:#}"));
        }
        if [&args.http_cert, &args.http_key].into_iter().flatten().any(|file| is_pipe(file)) {
            return;
        }
        if let Some(Err(error)) = self.server.as_ref().map(Server::reload_certificate) {
            status.warn(format_args!("{cause}: the certificate of --http remains as before: {error}"));
        }
    }

    pub(crate) async fn shutdown(self, deadline: Duration) {
        if let Some(server) = self.server {
            server.shutdown(deadline).await;
        }
    }
}

fn reload_keys(args: &Http, service: &Service, status: Status) -> Result<()> {
    if !args.http_jwt_file.as_deref().is_some_and(tokens::is_revoked) {
        return read_keys(args, service);
    }
    status.warn("no signed token is valid: the file of --http-jwt-file is missing or empty");
    // Without any key, requests would need no token.
    Ok(service.set_jwt_keys([tokens::make()?])?)
}

fn read_keys(args: &Http, service: &Service) -> Result<()> {
    let Some(path) = &args.http_jwt_file else { return Ok(()) };
    // The error omits the path, where a user may have typed the key itself.
    jwt_keys(path)
        .and_then(|keys| Ok(service.set_jwt_keys(keys)?))
        .context("cannot use the file of --http-jwt-file")
}

/// Adds the options that help to the refusal of an address. A port in use is no failure of the disk, so the kind is dropped.
fn advise(advice: &str) -> impl Fn(Error) -> anyhow::Error {
    move |error| {
        if error.kind() == ErrorKind::Denied { anyhow!("{error}. {advice}") } else { anyhow!("{error}") }
    }
}
