//! The handshake: protocol version, roles, and authentication (spec/04-handshake.md).
//!
//! Until it is complete, a frame has at most 4 KiB, and the peer learns nothing about this node except
//! whether a token is required.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::event::{ConnectionError, Event, Peer};
use super::phase::Phase;
use super::{Connection, Outbound, Side, Transport};
use crate::conn::auth::{Hash, Token, payload_hash};
use crate::error_code::ErrorCode;
use crate::permissions::Permissions;
use crate::rights::Rights;
use crate::types::NodeId;
use crate::wire::{
    Auth, AuthMethod, FRAME_HEADER_LEN, FrameHeader, FrameType, Hello, Message, PREFACE, Reject, Relayed,
    RelayedToken, Roles, StreamId, VERSION, Welcome,
};

impl Connection {
    /// Both sides send the preface, and the dialler the first frame.
    pub(super) fn start_handshake(&mut self) {
        self.out.copy(&PREFACE);
        let hello = (self.config.side == Side::Dialler).then(|| {
            let hello = Hello {
                versions: vec![VERSION],
                roles: self.config.roles.and(self.transport_roles()),
                node: self.config.node,
                nonce: self.config.nonce,
            };
            self.send_hashed(&Message::Hello(hello))
        });
        self.phase = Phase::Preface { hello };
    }

    /// Replaces a HELLO that is not written yet, since its roles depend on the transport.
    pub(super) fn restart_handshake(&mut self) {
        if self.config.side == Side::Dialler && self.traffic().bytes_out == 0 {
            (self.out, self.traffic.frames_out) = (Outbound::default(), 0);
            self.start_handshake();
        }
    }

    /// The bits in HELLO that describe the transport.
    fn transport_roles(&self) -> Roles {
        if self.lacks_exporter() { Roles::BINDS_CERTIFICATE } else { Roles::NONE }
    }

    fn lacks_exporter(&self) -> bool {
        self.end_point.is_some() && self.transport.binding().is_none()
    }

    /// The channel binding that WELCOME has chosen. It is empty without TLS.
    fn binding(&self) -> &[u8] {
        self.end_point.as_deref().or(self.transport.binding().map(Hash::as_slice)).unwrap_or_default()
    }

    /// Chooses the listener's channel binding, and returns its bit for WELCOME (NC-TLS-014).
    fn choose_binding(&mut self, hello: Roles) -> Roles {
        if !hello.has(Roles::BINDS_CERTIFICATE) && !self.lacks_exporter() {
            self.end_point = None;
        }
        if self.end_point.is_some() { Roles::BINDS_CERTIFICATE } else { Roles::NONE }
    }

    /// Adopts the listener's choice. A proof without a binding never goes over TLS, since it could be passed on (NC-TLS-016).
    fn adopt_binding(&mut self, welcome: Roles) -> Result<(), ConnectionError> {
        let missing = if welcome.has(Roles::BINDS_CERTIFICATE) {
            (self.end_point.is_none() && self.transport.binding().is_some()).then_some("tls-server-end-point")
        } else {
            let missing = self.lacks_exporter().then_some("tls-exporter");
            self.end_point = None;
            missing
        };
        let Some(missing) = missing else { return Ok(()) };
        let text = format!("the listener needs the channel binding {missing}, which the dialler lacks");
        Err(self.fail(ErrorCode::UNSUPPORTED, &text))
    }

    /// Sends a handshake frame and returns the hash of its payload.
    fn send_hashed(&mut self, message: &Message) -> Hash {
        self.send(StreamId::CONNECTION, message);
        payload_hash(&self.scratch[FRAME_HEADER_LEN..])
    }

    /// Consumes the peer's preface; returns false until it is complete.
    pub(super) fn take_preface(&mut self, hello: Option<Hash>) -> Result<bool, ConnectionError> {
        let seen = self.input.bytes().len().min(PREFACE.len());
        let first = &self.input.bytes()[..seen];
        if first != &PREFACE[..seen] {
            let what = match first {
                [0x16, 0x03, ..] => "the peer uses TLS, which this port does not",
                bytes if bytes.iter().all(|byte| byte.is_ascii_graphic() || *byte == b' ') => {
                    "the peer sends text, perhaps HTTP, instead of the netchan protocol"
                }
                _ => "the peer does not use the netchan protocol",
            };
            return Err(self.fail(ErrorCode::PREFACE, what));
        }
        if seen < PREFACE.len() {
            return Ok(false);
        }
        self.input.skip(seen);
        self.phase = hello.map_or(Phase::Hello, |hello| Phase::Welcome { hello });
        Ok(true)
    }

    pub(super) fn on_handshake(
        &mut self,
        header: FrameHeader,
        payload: Bytes,
    ) -> Result<Option<Event>, ConnectionError> {
        let hash = payload_hash(&payload);
        if header.stream != StreamId::CONNECTION {
            return Err(self.fail(ErrorCode::PROTOCOL, "a stream was opened before the handshake"));
        }
        let message = match header.kind {
            FrameType::HELLO
            | FrameType::WELCOME
            | FrameType::REJECT
            | FrameType::AUTH
            | FrameType::RELAYED
            | FrameType::ERROR => self.decode(&header, payload)?,
            _ if matches!(self.phase, Phase::Serves { .. }) => self.decode(&header, payload)?,
            kind => {
                return Err(
                    self.fail(ErrorCode::PROTOCOL, &format!("{kind} before the end of the handshake"))
                );
            }
        };
        match (self.phase, message) {
            (_, Message::Error(error)) => {
                Err(self.close(ConnectionError::Theirs { code: error.code, text: error.text }))
            }
            (Phase::Hello, Message::Hello(hello)) => self.on_hello(&hello, hash),
            (Phase::Hello, Message::Relayed(relayed)) if self.config.trusted => self.on_relayed(&relayed),
            (Phase::Welcome { hello }, Message::Welcome(welcome)) => self.on_welcome(&welcome, hello, hash),
            (Phase::Welcome { .. }, Message::Reject(reject)) => {
                let text = format!("the peer supports versions {:?}, this side {VERSION}", reject.versions);
                Err(self.close(ConnectionError::Theirs { code: reject.code, text }))
            }
            (Phase::Auth { hello, welcome, peer }, Message::Auth(auth)) => {
                self.on_auth(&auth, &hello, &welcome, peer)
            }
            (Phase::Serves { peer }, Message::Serves(serves)) => {
                self.streams.set_max_watched(self.config.side, serves.channels);
                let peer = Peer { node: serves.node, ..peer };
                self.peer_serves = serves;
                Ok(Some(self.ready(peer)))
            }
            (Phase::Serves { .. }, Message::Ignorable { .. } | Message::GoAway(_)) => Ok(None),
            (_, message) => {
                let kind = message.kind();
                Err(self.fail(ErrorCode::PROTOCOL, &format!("unexpected {kind} in the handshake")))
            }
        }
    }

    /// The trusted program passes on the connection of a peer, which is not trusted. The peer's bytes begin with a preface.
    fn on_relayed(&mut self, relayed: &Relayed) -> Result<Option<Event>, ConnectionError> {
        let mut tokens = Vec::with_capacity(relayed.tokens.len());
        for (RelayedToken { key, .. }, rights) in relayed.tokens.iter().zip(relayed.rights()) {
            match Token::new(key) {
                Ok(token) => tokens.push((token, rights)),
                Err(error) => return Err(self.fail(ErrorCode::MALFORMED, &error.to_string())),
            }
        }
        (self.config.token, self.config.grants, self.config.trusted) = (None, Arc::default(), false);
        self.tokens = tokens.into();
        self.transport = relayed.binding.map_or(Transport::Plain, Transport::Tls);
        self.end_point = None;
        self.relayed_address.clone_from(&relayed.address);
        self.phase = Phase::Preface { hello: None };
        Ok(None)
    }

    fn on_hello(&mut self, hello: &Hello, hello_hash: Hash) -> Result<Option<Event>, ConnectionError> {
        if self.transport == Transport::Declined && hello.roles.has(Roles::FELL_BACK) {
            let text = "this node speaks TLS, but something between it and the peer answered that it does not; connect again";
            return Err(self.fail(ErrorCode::PREFACE, text));
        }
        if !hello.versions.contains(&VERSION) {
            let reject =
                Reject { code: ErrorCode::VERSION, versions: vec![VERSION], retry_after: Duration::ZERO };
            self.send(StreamId::CONNECTION, &Message::Reject(reject));
            let text = format!("the peer supports versions {:?}, this side {VERSION}", hello.versions);
            return Err(self.close(ConnectionError::Ours { code: ErrorCode::VERSION, text }));
        }
        let asks = (self.config.token.is_some() || self.has_grants()) && !self.config.trusted;
        let welcome = Welcome {
            version: VERSION,
            roles: self.choose_binding(hello.roles).and(self.config.roles),
            node: if asks { NodeId::NONE } else { self.config.node },
            nonce: self.config.nonce,
            auth: if asks { AuthMethod::Token } else { AuthMethod::None },
            hello: hello_hash,
        };
        let welcome = self.send_hashed(&Message::Welcome(welcome));
        let peer = Peer { node: hello.node, roles: hello.roles, may: Permissions::ALL };
        if asks {
            self.phase = Phase::Auth { hello: hello_hash, welcome, peer };
            return Ok(None);
        }
        Ok(self.admit(peer, Permissions::ALL.into()))
    }

    /// Whether this side accepts tokens that it does not use itself.
    fn has_grants(&self) -> bool {
        !self.config.grants.is_empty() || !self.tokens.is_empty()
    }

    fn on_welcome(
        &mut self,
        welcome: &Welcome,
        hello: Hash,
        welcome_hash: Hash,
    ) -> Result<Option<Event>, ConnectionError> {
        if welcome.version != VERSION || welcome.hello != hello {
            return Err(self.fail(ErrorCode::PROTOCOL, "WELCOME does not match the HELLO"));
        }
        let peer = Peer { node: welcome.node, roles: welcome.roles, may: Permissions::ALL };
        match (welcome.auth, self.config.token.clone()) {
            // Without a proof, the listener could be anyone. A side with a token does not accept that.
            (AuthMethod::None, Some(_)) if !self.config.trusted => Err(self.fail(
                ErrorCode::AUTH_REQUIRED,
                "this side has a token, but the peer has none: leave the token out",
            )),
            (AuthMethod::None, _) => {
                // This side grants permissions by token, and the peer has not shown one.
                let is_known = self.config.trusted || !self.has_grants();
                let may = if is_known { Permissions::ALL } else { Permissions::NONE };
                Ok(self.admit(peer, may.into()))
            }
            (AuthMethod::Token, Some(token)) => {
                self.adopt_binding(welcome.roles)?;
                let proof = token.prove(Side::Dialler, &hello, &welcome_hash, self.binding());
                self.send(StreamId::CONNECTION, &Message::Auth(Auth { side: Side::Dialler, proof }));
                self.phase = Phase::Auth { hello, welcome: welcome_hash, peer };
                Ok(None)
            }
            _ => {
                Err(self.fail(ErrorCode::AUTH_REQUIRED, "the peer requires a token, and this side has none"))
            }
        }
    }

    fn on_auth(
        &mut self,
        auth: &Auth,
        hello: &Hash,
        welcome: &Hash,
        peer: Peer,
    ) -> Result<Option<Event>, ConnectionError> {
        let theirs = self.config.side.other();
        let ours = self.config.side;
        // A dialler only accepts a proof of the token that it used itself.
        let is_listener = ours == Side::Listener;
        let own = self.config.token.iter().map(|token| (token, Rights::from(Permissions::ALL)));
        let grants = self.config.grants.iter().map(|(token, may)| (token, Rights::from(*may)));
        let by_channel = self.tokens.iter().map(|(token, rights)| (token, rights.clone()));
        let mut found = None;
        // All tokens are tried, so that the duration does not reveal which one matched.
        for (token, rights) in own.chain(grants.chain(by_channel).filter(|_| is_listener)) {
            let holds = token.is_proven(theirs, hello, welcome, self.binding(), &auth.proof);
            found = found.or(holds.then_some((token, rights)));
        }
        let Some((token, rights)) = found.filter(|_| auth.side == theirs) else {
            return Err(self.fail(ErrorCode::AUTH_FAILED, "wrong token"));
        };
        let token = token.clone();
        if is_listener {
            let proof = token.prove(Side::Listener, hello, welcome, self.binding());
            self.send(StreamId::CONNECTION, &Message::Auth(Auth { side: Side::Listener, proof }));
        }
        self.proven = Some(token);
        Ok(self.admit(peer, rights))
    }

    fn admit(&mut self, peer: Peer, rights: Rights) -> Option<Event> {
        let peer = Peer { may: rights.everywhere(), ..peer };
        self.rights = rights;
        // A frame with an unused type, so that every implementation learns to ignore unknown frames.
        let grease = Message::grease(&self.config.nonce);
        self.send(StreamId::CONNECTION, &grease);
        if self.config.roles.has(Roles::ANNOUNCES) && !self.stops_when_ready {
            self.announce(self.own_serves());
        }
        self.phase = Phase::Serves { peer };
        (!peer.roles.has(Roles::ANNOUNCES)).then(|| self.ready(peer))
    }

    fn ready(&mut self, peer: Peer) -> Event {
        self.phase = Phase::Ready;
        self.peer = Some(peer);
        Event::Ready(peer)
    }
}
