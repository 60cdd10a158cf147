//! Checks the addresses on which a node would listen.

use std::net::{SocketAddr, TcpListener, ToSocketAddrs};

use netchan_store::Standby;

use super::Finding;
use super::nodes::LocalNode;
use crate::args::{self, DEFAULT_LISTEN};
use crate::connect::holder::{Holder, holder, listener};

/// Checks the addresses of `--listen` and `--metrics`. `own` is the running node of this machine.
pub(crate) fn check(args: &args::Doctor, own: Option<LocalNode>) -> Vec<Finding> {
    let listen = &args.listen;
    let has_token = args.home.token.is_some() || args.home.token_file.is_some();
    let has_standby = Standby::of(args.home.data_dir().ok().as_deref()).is_waiting();
    // A standby may have taken the directory during the earlier checks.
    let own = match args.home.data_dir().map(|dir| holder(&dir)) {
        Ok(Holder::Some(program @ Some(_))) => Some(LocalNode { program }),
        _ => own,
    };
    let check_address = |address, is_required, is_allowed| {
        check_address(address, is_required, is_allowed, own.as_ref(), has_standby)
    };
    let mut all = Vec::new();
    match listen.listen.as_deref() {
        Some("none") => all.push(Finding::ok("port", "not needed: --listen none")),
        Some(address) => all.push(check_address(address, true, has_token || listen.insecure)),
        None => all.push(check_address(DEFAULT_LISTEN, false, true)),
    }
    if let Some(address) = &listen.metrics {
        all.push(check_address(address, true, listen.insecure));
    }
    all
}

fn check_address(
    address: &str,
    is_required: bool,
    is_allowed: bool,
    own: Option<&LocalNode>,
    has_standby: bool,
) -> Finding {
    let addresses: Vec<SocketAddr> = match address.to_socket_addrs() {
        Ok(addresses) => addresses.collect(),
        Err(error) => {
            return Finding::problem(
                "port",
                format!("{address}: {error}"),
                "use ADDRESS:PORT, such as 0.0.0.0:4747",
            );
        }
    };
    if let (false, Some(beyond)) = (is_allowed, addresses.iter().find(|address| !address.ip().is_loopback()))
    {
        let help = "set a token (NETCHAN_TOKEN or --token-file); for metrics use --insecure";
        return Finding::problem(
            "port",
            format!("{beyond} is beyond loopback, where a node requires a token"),
            help,
        );
    }
    let error = match TcpListener::bind(&addresses[..]) {
        Ok(_) if is_required && own.is_some() => {
            let what = format!("nothing listens on {address}, though this machine's channels are open");
            return Finding::warning("port", what, "start `netchan serve`");
        }
        Ok(_) => return Finding::ok("port", format!("{address} is free")),
        Err(error) => error,
    };
    if error.kind() != std::io::ErrorKind::AddrInUse {
        let help = "use an address of this machine (`ip address` lists them) and a port above 1023";
        return Finding::problem("port", format!("cannot listen on {address}: {error}"), help);
    }
    let program = addresses.iter().find_map(listener);
    let by = program.as_ref().map_or_else(|| "another program".to_owned(), ToString::to_string);
    if let (Some(own), Some(program)) = (own, &program)
        && own.program.as_ref() == Some(program)
    {
        return Finding::ok("port", format!("{address} belongs to this machine's node, {by}"));
    }
    if has_standby && by.starts_with("netchan") {
        return Finding::ok(
            "port",
            format!("{address} belongs to {by}, which serves through this machine's node"),
        );
    }
    let what = format!("{by} uses {address}");
    if is_required {
        Finding::problem("port", what, "stop it, or choose another --listen (or --metrics)")
    } else {
        Finding::warning(
            "port",
            what,
            "a node will run without a port, and only this machine can reach it: choose another --listen",
        )
    }
}
