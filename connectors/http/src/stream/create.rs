//! PUT. It creates an empty channel, and then stores the configuration and the body in one append.
//!
//! A crash between the two leaves a blank channel, which the next PUT sets up. The same goes for one that was created natively.

use std::time::{Duration, SystemTime};

use hyper::StatusCode;
use hyper::header::LOCATION;
use hyper::http::request::Parts;
use hyper::http::uri::Scheme;
use netchan::{Error, ErrorKind, Offset, Permissions, Settings, Timestamp};

use super::channel::{Channel, Found};
use super::headers::{self, EXPIRES_AT, MediaType, TTL};
use super::notes::{self, Config, Expiry};
use super::read::describe;
use super::upload::Payload;
use crate::access::host;
use crate::response::{Refusal, Response, WithHeaders};

pub(super) struct Create {
    pub(super) config: Config,
    /// Not known in a program's own server, which may have removed a part of the path.
    url: Option<String>,
}

impl Create {
    pub(super) fn parse(request: &Parts) -> Result<Create, Refusal> {
        let expiry = match (headers::number(request, &TTL)?, headers::text(request, &EXPIRES_AT)?) {
            (None, None) => Expiry::Never,
            (Some(0), None) => {
                return Err(Refusal::invalid("with a Stream-TTL of 0, the channel would expire at once"));
            }
            (Some(seconds), None) => Expiry::Idle(Duration::from_secs(seconds)),
            (None, Some(time)) => Expiry::At(
                time.parse::<Timestamp>()
                    .map_err(|error| Refusal::invalid(format!("Stream-Expires-At: {error}")))?,
            ),
            (Some(_), Some(_)) => {
                return Err(Refusal::invalid("Stream-TTL and Stream-Expires-At cannot be combined"));
            }
        };
        if matches!(expiry, Expiry::At(time) if time <= SystemTime::now().into()) {
            return Err(Refusal::invalid("the time of Stream-Expires-At has passed"));
        }
        let media_type = MediaType::of(request)?.unwrap_or_else(MediaType::bytes);
        let server = request.extensions.get::<Scheme>().zip(host(request).filter(|host| host.is_ascii()));
        let url = server.map(|(scheme, host)| format!("{scheme}://{host}{}", request.uri.path()));
        Ok(Create { config: Config { media_type, expiry, closes: headers::closes(request) }, url })
    }

    /// The rights that it needs without a body.
    pub(super) fn needs(&self) -> Permissions {
        let seal = if self.config.closes { Permissions::SEAL } else { Permissions::NONE };
        let delete =
            if self.config.expiry == Expiry::Never { Permissions::NONE } else { Permissions::DELETE };
        Permissions::CREATE.and(seal).and(delete)
    }

    pub(super) async fn run(self, channel: &Channel, payload: &Payload) -> Result<Response, Refusal> {
        let records = payload.records(&self.config.media_type)?;
        if self.config.expiry != Expiry::Never && channel.name.partition().is_some() {
            return Err(Refusal::invalid("a partition cannot expire"));
        }
        let alone = channel.turn.write().await;
        let found = match channel.load(&alone).await {
            Err(error) if error.kind() == ErrorKind::NoChannel => {
                if channel.name.partition().is_some() {
                    return Err(Refusal::invalid("partitions cannot be created over HTTP"));
                }
                self.create_blank(channel).await?;
                channel.load(&alone).await?
            }
            found => found?,
        };
        let expiry = channel.expiry(&found.state).await?;
        self.check(&found, expiry)?;
        channel.touch();
        if !found.state.is_blank {
            return describe(StatusCode::OK, channel, &found, expiry).await;
        }
        if !records.is_empty() {
            found.state.accept_keyless()?;
        }
        self.store(channel, &records).await?;
        let found = channel.load(&alone).await?;
        let response =
            describe(StatusCode::CREATED, channel, &found, channel.expiry(&found.state).await?).await?;
        Ok(if let Some(url) = self.url { response.with(LOCATION, url) } else { response })
    }

    /// The note brings the request's own expiry later, but only to a channel that has not got the node's default.
    async fn create_blank(&self, channel: &Channel) -> Result<(), Error> {
        let create = |settings| channel.node.create(&channel.target, settings);
        if self.config.expiry != Expiry::Never {
            match create(Settings::default().expire_idle(None)).await.map_err(|error| (error.kind(), error)) {
                // A native program has come first, or a release without this setting holds the data directory.
                Err((ErrorKind::Exists | ErrorKind::Unsupported | ErrorKind::Protocol, _)) => {}
                created => return created.map(drop).map_err(|(_, error)| error),
            }
        }
        create(Settings::default()).await.map(drop)
    }

    /// Refuses a configuration that the channel does not have, and cannot get.
    ///
    /// The expiry may be the original or the `present` one: a program that repeats its PUT must not fail once an operator has changed it.
    fn check(&self, Found { state, info }: &Found, present: Expiry) -> Result<(), Refusal> {
        let (own, asked) = (&state.config, &self.config);
        let difference = if own.media_type != asked.media_type && (state.has_content || !state.is_blank) {
            format!("has the type {}", own.media_type.0)
        } else if asked.closes && state.is_unsealable {
            "can never be closed".to_owned()
        } else if !state.is_blank && ![own.expiry, present].contains(&asked.expiry) {
            "has another expiry".to_owned()
        } else if !state.is_blank && info.sealed != asked.closes {
            if info.sealed { "is closed" } else { "is open" }.to_owned()
        } else {
            return Ok(());
        };
        Err(Refusal::conflict(format!("the channel exists, and {difference}")))
    }

    async fn store(&self, channel: &Channel, records: &[&[u8]]) -> Result<(), Error> {
        let builder = channel.sender().producer(notes::creator());
        let sender = match self.config.media_type.is_json() {
            // This declares the content, which typed receivers check.
            true => netchan::Sender::clone(&*builder.json::<()>().open().await?),
            false => builder.open().await?,
        };
        let append = sender.append(records.iter().copied()).note(self.config.encode()?);
        if records.is_empty() { append } else { append.if_next(Offset::ZERO) }.await.map(drop)
    }
}
