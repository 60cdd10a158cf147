//! Nodes for a command: their data directory, token and addresses.

use std::net::UdpSocket;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, anyhow};
use etcetera::BaseStrategy;
use netchan::{
    BucketOptions, Error, ErrorKind, Node, NodeBuilder, Remote, StoreOptions, Target, parse_names,
};
use netchan_proto::limits::MAX_MEMBER_NAME;

use crate::args::{Cluster, Command, DEFAULT_LISTEN, Grant, Home, Listen, Tls};
use crate::limits;
use crate::open_nodes;
use crate::settings::defaults;
use crate::settings::tokens::{self, Role};

static ONLY_READS: AtomicBool = AtomicBool::new(false);

/// Tells all nodes of this run whether its command leaves the data directory as it is. One that follows a channel does not: senders
/// must reach it, or it would wait for ever.
pub(crate) fn install(command: &Command) {
    let only_reads = match command {
        Command::Ls(_) | Command::Info(_) | Command::Get(_) | Command::Members(_) | Command::Find(_) => true,
        Command::Cursor(cursor) => cursor.only_reads(),
        Command::Recv(recv) => recv.no_follow && recv.cursor.is_none() && recv.wait.is_none(),
        Command::Copy(copy) => {
            let is_sent_away = parse_names(&copy.to).is_ok_and(|(remote, _)| remote.is_some());
            is_sent_away && !copy.follow && copy.cursor.is_none() && copy.wait.is_none()
        }
        _ => false,
    };
    ONLY_READS.store(only_reads, Ordering::Relaxed);
}

impl Home {
    /// The directory of this machine's channels.
    pub(crate) fn data_dir(&self) -> Result<PathBuf> {
        if let Some(dir) = &self.data_dir {
            return Ok(dir.clone());
        }
        let platform =
            etcetera::choose_base_strategy().context("there is no home directory: use --data-dir")?;
        Ok(platform.data_dir().join("netchan"))
    }

    pub(crate) fn store_options(&self) -> StoreOptions {
        let default = StoreOptions::default();
        StoreOptions {
            min_free_percent: self.min_free_percent.unwrap_or(default.min_free_percent),
            ..default
        }
    }

    /// A node without a data directory, with the settings for connections to others.
    fn builder(&self, role: Role, grants: &[Grant]) -> Result<NodeBuilder> {
        let Tls { tls, tls_cert, tls_key, tls_ca } = &self.tls;
        let mut builder = Node::builder().tls(tls.map(Into::into).unwrap_or_default());
        if let Some((certificate, key)) = tls_cert.as_ref().zip(tls_key.as_ref()) {
            builder = builder.tls_certificate(certificate, key);
        }
        if let Some(authorities) = tls_ca {
            builder = builder.tls_authorities(authorities);
        }
        if let Some(time) = self.heartbeat {
            builder = builder.heartbeat(time);
        }
        if let Some(bytes) = self.max_window {
            builder = builder.max_window(bytes);
        }
        if self.compress_uploads {
            // A build without it takes LZ4.
            builder = builder.upload_compression(netchan::Compression::Zstd);
        }
        if let Some(time) = self.peer_timeout {
            builder = builder.peer_timeout(time);
        }
        Ok(builder.tokens(tokens::of(role, self, grants)?))
    }

    /// A node for channels of this machine. A `shared` one connects to the node that already uses the directory, if there is one.
    pub(crate) fn here(&self, shared: bool) -> Result<NodeBuilder> {
        self.here_with(shared, &[])
    }

    /// Like [`here`](Self::here), with the tokens of `--grant`.
    fn here_with(&self, shared: bool, grants: &[Grant]) -> Result<NodeBuilder> {
        limits::raise_descriptors();
        Ok(defaults::apply_to(self.builder(Role::Node, grants)?)
            .data_dir(self.data_dir()?)
            .store(self.store_options())
            .shared(shared)
            .only_reads(ONLY_READS.load(Ordering::Relaxed)))
    }

    /// A node for channels of this machine, or of the cluster. See [`here`](Self::here).
    pub(crate) fn here_or_in(&self, cluster: &Cluster) -> Result<NodeBuilder> {
        let seeds = cluster.join.iter().map(Remote::to_string);
        Ok(self.here(true)?.find_through(seeds).find_through_lan(cluster.lan))
    }

    /// A node for channels of other machines.
    pub(crate) fn away(&self) -> Result<NodeBuilder> {
        self.builder(Role::Client, &[])
    }

    /// Starts a node that can open `target`.
    pub(crate) async fn reach(&self, target: &Target) -> Result<Node> {
        let builder = if target.remote.is_some() { self.away()? } else { self.here(true)? };
        Ok(open_nodes::start(builder).await?)
    }
}

/// A node that connects through a command's pipes. It needs no token, because a user who can start the command is trusted.
pub(crate) async fn via() -> Result<Node> {
    Ok(Node::builder().start().await?)
}

/// Starts a node for channels of this machine.
///
/// # Errors
/// The directory cannot be opened, or the address of `--listen` is not free. The default address may be in use.
pub(crate) async fn start(home: &Home, listen: &Listen, cluster: &Cluster) -> Result<Node> {
    start_with(home, listen, cluster, false, None).await
}

/// Like [`start`]. The node of `serve` is a standby, which succeeds the program that holds the directory.
pub(crate) async fn start_with(
    home: &Home,
    listen: &Listen,
    cluster: &Cluster,
    is_standby: bool,
    bucket: Option<BucketOptions>,
) -> Result<Node> {
    let builder =
        home.here_with(true, &listen.grant)?.insecure(listen.insecure).require_tls(listen.require_tls);
    let builder = builder.standby(is_standby);
    let builder = listen.peers.apply_to(builder);
    let builder = bucket.into_iter().fold(builder, NodeBuilder::bucket);
    let builder = match listen.listen.as_deref() {
        Some("none") => builder,
        Some(address) if listen.is_shared => builder.listen_if_free(address),
        Some(address) => builder.listen(address),
        None if cluster.is_given() => builder.listen(listen_in_cluster(cluster)),
        None => builder.listen_if_free(DEFAULT_LISTEN),
    };
    // A node that joins none is a member too if others can reach it, so that they can join it.
    let is_member = cluster.is_given() || listen.address().is_some() && !listen.is_shared;
    let builder = if is_member {
        let name = listen.name.clone().unwrap_or_else(host_name);
        builder.name(name).join(cluster.join.iter().map(Remote::to_string)).lan(cluster.lan)
    } else {
        builder
    };
    let builder =
        listen.advertise.iter().fold(builder, |builder, address| builder.advertise(address.to_string()));
    // Others could not reach a node that only goes through another program's, and leaving takes time.
    open_nodes::start(builder.join_as_holder(true)).await.map_err(listen_error)
}

/// As much of the host's name as members can be told. On Linux that is all of it.
fn host_name() -> String {
    let mut name = rustix::system::uname().nodename().to_string_lossy().replace(char::is_control, "");
    while name.len() > MAX_MEMBER_NAME {
        name.pop();
    }
    name
}

/// Where a node listens that joins others, which must reach it: for IPv6 too if they may have nothing else.
fn listen_in_cluster(cluster: &Cluster) -> &'static str {
    let needs_ipv6 = cluster.lan || cluster.join.iter().any(|seed| seed.host.contains(':'));
    // The system has IPv6, and its sockets serve IPv4 as well.
    let has_both =
        || ["[::1]:0", "[::ffff:127.0.0.1]:0"].iter().all(|address| UdpSocket::bind(address).is_ok());
    if needs_ipv6 && has_both() { "[::]:4747" } else { "0.0.0.0:4747" }
}

/// An error of starting to listen, with what the user can do. A starting node connects to nothing, so what cannot be reached is
/// the address to listen on.
pub(crate) fn listen_error(error: Error) -> anyhow::Error {
    match error.kind() {
        ErrorKind::Unreachable => anyhow!("{error}; choose another address with --listen, or --listen none"),
        _ => error.into(),
    }
}
