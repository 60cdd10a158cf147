//! Decides who may make a request: by its token, and by the site of the page that a browser makes it for.
//!
//! Any page can make a browser send requests to loopback. The browser then names that page in `Origin` or `Sec-Fetch-Site`. A site can
//! also point its own name at loopback, so that both look harmless; `Host` shows that.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use hyper::header::{self, AsHeaderName};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use hyper::{Method, StatusCode, Uri};
use netchan::{ChannelName, Error, ErrorKind, Node, Permissions, Rights};
use netchan_proto::Token;

use crate::jwt::{Grant, Keys};
use crate::public::Public;
use crate::response::{Refusal, Response, WithHeaders, empty};
use crate::users::User;

/// The clients that can reach the server. The server puts this into the extensions of each request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Exposure {
    /// Only this machine. It is also assumed for a program's own server.
    #[default]
    Loopback,
    /// Other machines, which need a token.
    Network,
    /// Other machines, with `insecure`.
    Insecure,
}

/// The token in `Authorization`.
pub(crate) fn bearer(headers: &hyper::HeaderMap) -> Option<&[u8]> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.as_bytes().split_at_checked("bearer ".len())?;
    scheme.eq_ignore_ascii_case(b"bearer ").then(|| token.trim_ascii_start())
}

/// The value of a header. One that is not ASCII becomes U+FFFD, so that it counts as wrong and not as missing.
pub(crate) fn header(request: &Parts, name: impl AsHeaderName) -> Option<&str> {
    Some(request.headers.get(name)?.to_str().unwrap_or("\u{fffd}"))
}

/// Returns true if a request says that it has come through a proxy. Any client can say so.
pub(crate) fn is_proxied(headers: &hyper::HeaderMap) -> bool {
    ["x-forwarded-for", "forwarded", "via"].into_iter().any(|name| headers.contains_key(name))
}

/// The host and port to which the client believes to be connected.
pub(crate) fn host(request: &Parts) -> Option<&str> {
    header(request, header::HOST).or(request.uri.authority().map(Authority::as_str))
}

/// The other sites whose pages may make requests.
#[derive(Debug)]
pub(crate) struct Origins(Vec<String>);

impl Origins {
    pub(crate) fn new(origins: &[String]) -> Result<Origins, Error> {
        let checked = origins.iter().map(|origin| {
            as_browsers_write(origin).ok_or_else(|| {
                let what = format!(
                    "{origin:?} is not an origin; write it as in https://app.example.com, or * for all sites"
                );
                Error::new(ErrorKind::Config, what)
            })
        });
        checked.collect::<Result<_, _>>().map(Origins)
    }

    /// The request's origin, if it is one of these.
    pub(crate) fn allowed<'a>(&self, request: &'a Parts) -> Option<&'a str> {
        header(request, header::ORIGIN)
            .filter(|origin| origin.is_ascii() && self.0.iter().any(|known| known == "*" || known == origin))
    }

    /// Returns true if the origin is allowed by its name, and not only by `*`.
    pub(crate) fn names(&self, origin: &str) -> bool {
        origin != "*" && self.0.iter().any(|known| known == origin)
    }

    /// Refuses requests of other sites' pages. Following a link is harmless: that site does not get the response.
    pub(crate) fn check(&self, request: &Parts) -> Result<(), Refusal> {
        let is_own = match header(request, "sec-fetch-site") {
            Some("same-origin" | "none") => true,
            Some(_) => request.method == Method::GET && header(request, "sec-fetch-dest") == Some("document"),
            None if !request.headers.contains_key(header::ORIGIN) => true,
            None => header(request, header::ORIGIN)
                .and_then(authority)
                .is_some_and(|own| Some(own) == host(request)),
        };
        if is_own || self.allowed(request).is_some() {
            return Ok(());
        }
        Err(Refusal::forbidden(
            "a page of another site made this request, and the node does not allow its origin",
        ))
    }

    /// Returns true if no stranger can have pointed this host at the server.
    fn trusts(&self, host: &str) -> bool {
        let is_local =
            |name: &str| name.rsplit('.').next().is_some_and(|last| last.eq_ignore_ascii_case("localhost"));
        split_host(host).is_some_and(|(name, _)| is_local(name) || is_address(name))
            || self
                .0
                .iter()
                .filter_map(|origin| authority(origin))
                .any(|known| known.eq_ignore_ascii_case(host))
    }
}

fn as_browsers_write(origin: &str) -> Option<String> {
    if origin == "*" {
        return Some(origin.to_owned());
    }
    let uri: Uri = origin.to_ascii_lowercase().parse().ok()?;
    let scheme = uri.scheme_str().filter(|scheme| scheme.starts_with(char::is_alphabetic))?;
    let (name, port) = split_host(uri.authority()?.as_str())?;
    let port = port.filter(|port| !matches!((scheme, port), ("http", 80) | ("https", 443)));
    let port = port.map(|port| format!(":{port}")).unwrap_or_default();
    (uri.path() == "/" && uri.query().is_none()).then(|| format!("{scheme}://{name}{port}"))
}

/// Splits a host into its name or address and its port. [`Authority`] would accept almost any text as either.
fn split_host(host: &str) -> Option<(&str, Option<u16>)> {
    let is_port = |port: &str| port.bytes().all(|byte| byte.is_ascii_digit());
    let (name, port) = host.rsplit_once(':').filter(|(_, port)| is_port(port)).unwrap_or((host, ""));
    let port = if port.is_empty() { None } else { Some(port.parse().ok()?) };
    let is_name =
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    (is_name || is_address(name)).then_some((name, port))
}

fn is_address(name: &str) -> bool {
    match name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => name.parse::<Ipv4Addr>().is_ok(),
    }
}

fn authority(origin: &str) -> Option<&str> {
    origin.split_once("://").map(|(_, authority)| authority)
}

/// The answer to a browser that asks whether it may make a request.
pub(crate) fn preflight(request: &Parts) -> Response {
    let headers = header(request, header::ACCESS_CONTROL_REQUEST_HEADERS).unwrap_or_default();
    empty(StatusCode::NO_CONTENT)
        .with(header::ACCESS_CONTROL_ALLOW_METHODS, "GET, HEAD, PUT, POST, DELETE")
        .with(header::ACCESS_CONTROL_ALLOW_HEADERS, headers)
        .with(header::ACCESS_CONTROL_MAX_AGE, 600)
}

#[derive(Clone)]
enum Credential {
    None,
    /// It should be one of the node's own tokens.
    Shared(Vec<u8>),
    Signed(Grant),
    Refused(String),
}

impl Credential {
    fn of(request: &Parts, node: &Node, keys: &Keys) -> Credential {
        let is_shared = |token: &[u8]| {
            !token.contains(&b'.') || (node.rights(None).is_none() && node.rights(Some(token)).is_some())
        };
        match bearer(&request.headers) {
            Some(token) if keys.is_empty() || is_shared(token) => Credential::Shared(token.to_vec()),
            Some(token) => keys.verify(token).map_or_else(Credential::Refused, Credential::Signed),
            None if keys.is_empty() => Credential::None,
            None => Credential::in_url(request, keys),
        }
    }

    /// Proxies and browsers record URLs, so a token there must expire, and be unable to change anything.
    fn in_url(request: &Parts, keys: &Keys) -> Credential {
        let mut query = form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes());
        match query.find(|(name, _)| name == "token").map(|(_, token)| keys.verify(token.as_bytes())) {
            None => Credential::None,
            Some(Ok(grant)) if Permissions::READ.has(grant.rights.anywhere()) => Credential::Signed(grant),
            Some(Ok(_)) => Credential::Refused("a token in a URL may only have the right `read`".to_owned()),
            Some(Err(why)) => Credential::Refused(why),
        }
    }
}

/// The client of a request. Its rights are looked up at each use, so that a long response ends when its token does.
#[derive(Clone)]
pub(crate) struct Client {
    node: Node,
    keys: Arc<Keys>,
    credential: Credential,
    exposure: Exposure,
    user: User,
    /// The node has public channels. Their cache may run as the node's own user, and pass on anybody's requests.
    may_be_cache: bool,
    trusts_host: bool,
    /// Set for a read that needs no rights while its channel is public.
    public: Option<Arc<Public>>,
}

impl Client {
    pub(crate) fn of(
        request: &Parts,
        node: &Node,
        origins: &Origins,
        keys: &Arc<Keys>,
        public: &Public,
    ) -> Client {
        let exposure = request.extensions.get().copied().unwrap_or_default();
        let trusts_host =
            exposure == Exposure::Insecure || host(request).is_none_or(|host| origins.trusts(host));
        Client {
            node: node.clone(),
            keys: Arc::clone(keys),
            credential: Credential::of(request, node, keys),
            exposure,
            user: request.extensions.get().cloned().unwrap_or_default(),
            may_be_cache: !public.is_empty(),
            trusts_host,
            public: None,
        }
    }

    /// The client reads a public channel. The page of a site that is not allowed has no other rights, also on a node without a token.
    pub(crate) fn reading_public(mut self, public: &Arc<Public>, is_other_site: bool) -> Client {
        if is_other_site {
            self.credential = Credential::Refused("the node does not allow this page's origin".to_owned());
        }
        Client { public: Some(Arc::clone(public)), ..self }
    }

    /// From here on the client needs its own right to read. `what` names the reason for the reader of a public channel.
    pub(crate) fn require_own_right(&mut self, channel: &ChannelName, what: &str) -> Result<(), Refusal> {
        match self.public.take() {
            Some(_) => self.require(Permissions::READ, channel).map_err(|refusal| {
                let why = refusal.json()["message"].as_str().unwrap_or_default();
                let message = format!("the channel is public, but {what} is not; {why}");
                refusal.field("message", message)
            }),
            None => Ok(()),
        }
    }

    /// Returns true if anybody may have the response.
    pub(crate) fn is_reading_public(&self, channel: &ChannelName) -> bool {
        self.public.as_ref().is_some_and(|public| public.has(channel))
    }

    /// Keeps only the rights to one channel. Each pattern would take kilobytes for as long as a live read lasts.
    pub(crate) fn for_channel(mut self, channel: &ChannelName) -> Client {
        if let Credential::Signed(grant) = &mut self.credential {
            grant.rights = grant.rights.on(channel).into();
        }
        self
    }

    pub(crate) fn is_signed(&self) -> bool {
        matches!(self.credential, Credential::Signed(_))
    }

    /// The time until its token expires, if it needs that.
    pub(crate) fn time_left(&self) -> Duration {
        match (&self.credential, &self.public) {
            (Credential::Signed(grant), None) => grant.time_left(),
            _ => Duration::MAX,
        }
    }

    pub(crate) fn rights(&self) -> Result<Rights, Refusal> {
        let refuse = |message: &str| {
            Refusal::new(StatusCode::UNAUTHORIZED, "token", message).with(header::WWW_AUTHENTICATE, "Bearer")
        };
        let is_public = self.exposure == Exposure::Network;
        let anonymous = self.node.rights(None);
        let has_tokens = anonymous.is_none();
        match (anonymous.filter(|_| self.keys.is_empty()), &self.credential) {
            (_, Credential::Signed(grant)) => self.keys.rights(grant).map_err(refuse),
            (_, Credential::Refused(why)) => Err(refuse(why)),
            (Some(_), _) if self.may_be_cache && !matches!(self.user, User::Welcome) => Err(refuse(
                "a node with public channels needs a token for all other requests, and its owner has not given it one",
            )),
            (Some(rights), _) if self.trusts_host => {
                self.user.check().map_err(Refusal::forbidden)?;
                Ok(rights)
            }
            (Some(_), _) => Err(Refusal::forbidden(
                "a node without a token answers only to localhost, an IP address, or the host of an allowed origin",
            )),
            (None, Credential::None) => {
                Err(refuse("the node needs a token: send it as `Authorization: Bearer TOKEN`"))
            }
            (None, Credential::Shared(token))
                if is_public && Token::new(token).is_ok_and(|token| token.weakness().is_some()) =>
            {
                Err(refuse(
                    "others could guess this token, so it is not accepted beyond loopback; `netchan token` makes a strong one",
                ))
            }
            (None, Credential::Shared(token)) => self
                .node
                .rights(Some(token))
                .filter(|_| has_tokens)
                .ok_or_else(|| refuse("the node does not accept this token")),
        }
    }

    pub(crate) fn require(&self, needed: Permissions, channel: &ChannelName) -> Result<(), Refusal> {
        if Permissions::READ.has(needed) && self.is_reading_public(channel) {
            return Ok(());
        }
        match self.rights()?.on(channel).lacking(needed) {
            Permissions::NONE => Ok(()),
            lacking => {
                Err(Refusal::forbidden(format!("the token lacks the right `{lacking}` for this channel")))
            }
        }
    }
}
