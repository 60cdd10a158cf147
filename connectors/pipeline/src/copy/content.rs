//! Gives a new copy the content of its source, so that it can be received as values (NC-VAL-024).

use std::time::Duration;

use bytes::Bytes;
use netchan::{Codec, CodecError, Content, Error, ErrorKind, Node, Offset, Position, Sender, Start, Target};

use crate::selection::Selection;

/// The time to wait for a source that was lost right after it sent records, unless the copy follows it.
const PATIENCE: Duration = Duration::from_secs(30);

/// A codec that only has a name: a copy neither encodes nor decodes.
struct Named(String);

impl Named {
    /// A codec that no channel has. A receiver finds its logs as the copy does, also by name and on all nodes, which
    /// [`Node::settings`] cannot; with this codec it refuses each of them, and reports the content that it found.
    fn probe() -> Named {
        Named("netchan-probe".to_owned())
    }
}

impl Codec<()> for Named {
    fn name(&self) -> &str {
        &self.0
    }

    fn encode(&self, (): &(), _: &mut Vec<u8>) -> Result<(), CodecError> {
        Ok(())
    }

    fn decode(&self, _: &Bytes) -> Result<(), CodecError> {
        Ok(())
    }
}

/// The content of the log with the position `at`.
pub(super) async fn of_log(
    node: &Node,
    from: &Target,
    at: Position,
    follows: bool,
) -> Result<Option<Content>, Error> {
    let builder = node.receiver(from.to_string()).from(Start::Resume(at)).follow(false);
    let builder = if follows { builder } else { builder.give_up_after(PATIENCE) };
    match async { builder.typed_as(Named::probe()).open().await?.recv().await }.await {
        Err(error) if error.kind() == ErrorKind::Content => Ok(error.content().cloned()),
        other => other.map(|_| None),
    }
}

/// The content of the selected logs of all nodes, if they have the same. Empty logs without one do not count.
pub(super) async fn of_all(node: &Node, from: &Selection) -> Result<Option<Content>, Error> {
    let builder = node.receiver_of(&from.target).all().follow(false);
    let (mut logs, mut common) = (builder.typed_as(Named::probe()).open().await?, None);
    while !logs.is_closed() {
        match logs.recv().await {
            Ok(_) => break,
            Err(error) if error.kind() == ErrorKind::Content => match error.content() {
                Some(content) if common.get_or_insert_with(|| content.clone()) == content => {}
                _ => return Ok(None),
            },
            // The copy's own receiver reports nodes and logs that cannot be read.
            Err(_) => {}
        }
    }
    Ok(common)
}

/// Declares the `content` for the channel `to` of `sender`, unless that has one or has had records.
pub(super) async fn declare(
    node: &Node,
    to: &Target,
    sender: &Sender,
    content: impl Future<Output = Result<Option<Content>, Error>>,
) -> Result<(), Error> {
    if sender.info().await.is_ok_and(|info| info.next > Offset::ZERO) {
        return Ok(());
    }
    let Some(content) = content.await? else { return Ok(()) };
    let declared = async {
        let sender =
            node.sender(to.to_string()).create(false).typed_as(Named(content.to_string())).open().await?;
        match sender.publisher() {
            Some(publisher) => publisher.producer().await.map(drop),
            None => Ok(()),
        }
    };
    // Bytes can be sent regardless of the content.
    declared.await.or_else(|error| if error.kind() == ErrorKind::Content { Ok(()) } else { Err(error) })
}
