//! What the builders of all receivers have in common: the target, the options, and how the node is reached.

use std::fmt;
use std::sync::Arc;

use netchan_proto::Side;

use crate::driver::route::{Destination, SharedConnector};
use crate::driver::{ConnectWith, Connected, Connector, FromStream, NodeRuntime, Runtime};
use crate::error::Error;
use crate::machine::DisconnectReason;
use crate::target::Remote;

/// What to receive, with the options `O`, and from where.
pub(crate) struct Source<Rt: Runtime, O> {
    pub(crate) runtime: Arc<NodeRuntime<Rt>>,
    /// The target as the program wrote it.
    text: Arc<str>,
    what: Result<(Option<Remote>, O), Error>,
    /// How to connect, if not to the address in the target.
    streams: Option<SharedConnector<Rt>>,
    /// The cursor in the options only trails.
    pub(crate) trails: bool,
    /// The program has chosen the start in the options. Otherwise that depends on the cursor.
    pub(crate) has_start: bool,
    /// The place in the list of deletions at which an earlier run has found no channel.
    pub(crate) absent_at: Option<u64>,
}

impl<Rt: Runtime, O> Source<Rt, O> {
    /// `what` is the parsed target, and the options for it.
    pub(crate) fn new(
        runtime: Arc<NodeRuntime<Rt>>,
        text: &str,
        what: Result<(Option<Remote>, O), Error>,
    ) -> Source<Rt, O> {
        Source {
            runtime,
            text: text.into(),
            what,
            streams: None,
            trails: false,
            has_start: false,
            absent_at: None,
        }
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
        Source { streams: Some(SharedConnector::through(connect)), ..self }
    }

    /// Uses connections that a node makes to this listener.
    pub(crate) fn accept_on(self, listener: Rt::TcpListener) -> Source<Rt, O> {
        let (runtime, listener) = (Arc::clone(&self.runtime), Arc::new(listener.into()));
        self.reached_by(Box::new(move || Box::pin(Arc::clone(&runtime).accept_one(Arc::clone(&listener)))))
    }

    fn reached_by(self, connector: Connector<Rt::Stream>) -> Source<Rt, O> {
        Source { streams: Some(SharedConnector::new(connector)), ..self }
    }

    /// The options, and where to connect.
    ///
    /// # Errors
    /// The target or an option is not valid.
    pub(crate) fn resolve(self) -> Result<(O, Destination<Rt>), Error> {
        let Source { runtime, text, what, streams, .. } = self;
        let (remote, options) = what?;
        Ok((options, Destination { runtime, text, remote, streams }))
    }
}

impl<Rt: Runtime, O: fmt::Debug> fmt::Debug for Source<Rt, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("options", &self.what).finish_non_exhaustive()
    }
}
