//! Addresses of nodes and channels are read back as they are printed, and their parsers agree with each other and with `std`.

use std::net::{IpAddr, SocketAddr};

use netchan_node::{
    Remote, Target, host_without_port, parse_channels, parse_names, parse_node, parse_pattern, parse_prefix,
};

/// The text of an address.
pub fn address(data: &[u8]) {
    let text = &*String::from_utf8_lossy(data);
    if let Ok(target) = Target::parse(text) {
        let printed = target.to_string();
        assert_eq!(Target::parse(&printed).ok().as_ref(), Some(&target));
        assert_eq!(host_without_port(&printed), None, "{printed} is ambiguous");
        assert_eq!(parse_channels(text).ok(), Some((target.remote, Some(target.name))));
    }
    let node = parse_prefix(text).ok().map(|(node, _)| node);
    let others = [parse_node(text), parse_names(text).map(|it| it.0), parse_pattern(text).map(|it| it.0)];
    for other in others.into_iter().flatten() {
        assert_eq!(Some(other), node);
    }
    if let Some(remote) = node.flatten() {
        let listed: Vec<_> = remote.addresses().iter().map(Remote::to_string).collect();
        assert_eq!(listed.join(","), remote.to_string(), "other addresses would be dialled");
        assert_eq!(parse_node(&remote.to_string()).ok(), Some(Some(remote)));
    }
    if let Some(socket) = text.parse::<SocketAddr>().ok().filter(|socket| socket.port() != 0) {
        let Remote { host, port } = text.parse().expect("a socket's address");
        let ip = host.split('%').next().and_then(|ip| ip.parse::<IpAddr>().ok());
        assert_eq!((ip, port), (Some(socket.ip()), socket.port()));
    }
}
