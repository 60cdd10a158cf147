//! What the builders of all receivers have in common: the target, the options, and how the node is reached.

use std::fmt;
use std::sync::Arc;

use netchan_proto::{ChannelName, Side};

use crate::api::sender_builder::through;
use crate::client::chosen_log::ChosenLog;
use crate::driver::by_name::Finder;
use crate::driver::roster::Roster;
use crate::driver::{ConnectWith, Connected, Connector, FromStream, NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::machine::DisconnectReason;
use crate::target::Remote;

/// What to receive, with the options `O`, and from where.
pub(crate) struct Source<Rt: Runtime, O> {
    pub(crate) runtime: Arc<NodeRuntime<Rt>>,
    /// The target as the program wrote it.
    text: Arc<str>,
    what: Result<(Option<Remote>, O), Error>,
    /// How to connect, if not to the address in the target.
    connector: Option<Connector<Rt::Stream>>,
}

impl<Rt: Runtime, O> Source<Rt, O> {
    /// `what` is the parsed target, and the options for it.
    pub(crate) fn new(
        runtime: Arc<NodeRuntime<Rt>>,
        text: &str,
        what: Result<(Option<Remote>, O), Error>,
    ) -> Source<Rt, O> {
        Source { runtime, text: text.into(), what, connector: None }
    }

    pub(crate) fn set(self, set: impl FnOnce(&mut O)) -> Source<Rt, O> {
        self.try_set(|options| {
            set(options);
            Ok(())
        })
    }

    /// Changes an option. [`resolve`](Self::resolve) returns the first error.
    pub(crate) fn try_set(self, set: impl FnOnce(&mut O) -> Result<(), Error>) -> Source<Rt, O> {
        let what = self.what.and_then(|(remote, mut options)| {
            set(&mut options)?;
            Ok((remote, options))
        });
        Source { what, ..self }
    }

    /// If the options select the partitions of one `channel`, follows them to the member of the cluster that takes them over.
    pub(crate) async fn following(
        self,
        channel: impl FnOnce(&O) -> Option<ChannelName>,
    ) -> Result<Source<Rt, O>, Error> {
        let (Ok((remote, options)), None) = (&self.what, &self.connector) else { return Ok(self) };
        let finder = channel(options).and_then(|name| {
            Finder::starting_at(&self.runtime, remote.as_ref(), name, &ChosenLog::default())
        });
        let Some(finder) = finder else { return Ok(self) };
        self.runtime.require_port(&self.text).await?;
        Ok(self.reached_by(finder.connector()?))
    }

    /// Uses this one connection.
    pub(crate) fn over<S>(self, stream: S, side: Side) -> Source<Rt, O>
    where
        Rt: FromStream<S>,
    {
        let mut stream = Some(Rt::from_stream(stream));
        self.reached_by(Box::new(move || {
            let reached = match stream.take() {
                Some(Ok(stream)) => Ok(Connected::new(stream, side)),
                Some(Err(error)) => Err(DisconnectReason::Final(error.to_string())),
                None => Err(DisconnectReason::Final(
                    "the connection has ended, and the receiver cannot make another".into(),
                )),
            };
            Box::pin(async move { reached })
        }))
    }

    /// Uses connections that the program makes.
    pub(crate) fn connect_with<C>(self, connect: impl FnMut() -> C + Send + 'static) -> Source<Rt, O>
    where
        Rt: ConnectWith<C>,
    {
        self.reached_by(through::<Rt, C>(connect))
    }

    /// Uses connections that a node makes to this listener.
    pub(crate) fn accept_on(self, listener: Rt::TcpListener) -> Source<Rt, O> {
        let (runtime, listener) = (Arc::clone(&self.runtime), Arc::new(listener.into()));
        self.reached_by(Box::new(move || Box::pin(Arc::clone(&runtime).accept_one(Arc::clone(&listener)))))
    }

    fn reached_by(self, connector: Connector<Rt::Stream>) -> Source<Rt, O> {
        Source { connector: Some(connector), ..self }
    }

    /// The options, and the nodes of the cluster: of the node in the target, if that has an address.
    ///
    /// # Errors
    /// As [`resolve`](Self::resolve); or the program makes the connections itself.
    pub(crate) async fn resolve_all(self) -> Result<(Arc<NodeRuntime<Rt>>, O, Roster<Rt>), Error> {
        let (remote, options) = self.what?;
        if self.connector.is_some() {
            let text = "all holders cannot be reached over one connection";
            return Err(Error::new(ErrorKind::Config, text).about(&self.text));
        }
        self.runtime.require_port(&self.text).await?;
        let roster = Roster::new(&self.runtime, remote)?;
        Ok((self.runtime, options, roster))
    }

    /// The options, and how to connect: with `by_name` if the target has no address.
    ///
    /// # Errors
    /// The target or an option is not valid, or the address has no port.
    pub(crate) async fn resolve(
        self,
        by_name: impl FnOnce(&Arc<NodeRuntime<Rt>>, &O) -> Result<Connector<Rt::Stream>, Error>,
    ) -> Result<(Arc<NodeRuntime<Rt>>, O, Connector<Rt::Stream>), Error> {
        let (remote, options) = self.what?;
        let connector = match self.connector {
            Some(connector) => connector,
            None => {
                self.runtime.require_port(&self.text).await?;
                match remote {
                    Some(remote) => self.runtime.target_connector(Some(remote))?,
                    None => by_name(&self.runtime, &options)?,
                }
            }
        };
        Ok((self.runtime, options, connector))
    }
}

impl<Rt: Runtime, O: fmt::Debug> fmt::Debug for Source<Rt, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("options", &self.what).finish_non_exhaustive()
    }
}
