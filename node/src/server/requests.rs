//! Handlers of the requests that one frame answers: one arm of [`handle`] each, except for those in [`cursors`] and [`lookups`].
//!
//! What a request carries, its reply and the right it needs are in the table of `netchan_proto`'s `wire/table.rs`.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use netchan_proto::limits::{MAX_CURSORS, MAX_LIST, MAX_READERS};
use netchan_proto::members::Undelivered;
use netchan_proto::wire::{
    Counters, CursorInfo, Cursors, CursorsReply, Deletions, Done, ErrorFrame, GroupInfo, GroupsReply,
    ListReply, NodeStatus, PatternCursor, QueueInfo, QueuesReply, ReaderInfo, Readers, ReadersReply, Reply,
    Request, StreamId,
};
use netchan_proto::{ChannelName, ErrorCode, Pattern, Permissions, Rights};

use super::error_frame::stopping;
use super::job_result::JobResult;
use super::shared::Shared;
use super::{cursors, lookups, visible};
use crate::core::cluster::Cluster;
use crate::core::holds;
use crate::core::node::NodeCore;
use crate::error::Error;
use crate::target::Names;

/// Starts a job that handles the peer's request.
pub(super) fn start(shared: &mut Shared, stream: StreamId, request: Request) {
    if let Request::Lookup(asked) = request {
        return lookups::start(shared, stream, asked);
    }
    if matches!(request, Request::FreePort(_)) && !shared.connection.is_trusted() {
        return shared.refuse(stream, keeps_port());
    }
    shared.asks_for_deletions |= matches!(request, Request::Deletions(_));
    if needs_no_store(&request) && shared.node.is_held_up() {
        let reply = handle(&shared.node, &shared.peer, shared.rights(), request);
        return shared.answer(stream, reply);
    }
    let (node, peer, rights) = (shared.node.clone(), Arc::clone(&shared.peer), shared.rights().clone());
    shared.jobs.push(stream, move || JobResult::Reply(Box::new(handle(&node, &peer, &rights, request))));
}

/// True if a member of a cluster answers the request although it has no channels.
pub(super) fn is_for_member(request: &Request) -> bool {
    matches!(request, Request::Members(_) | Request::Datagrams(_) | Request::MessagePart(_))
}

/// True if a node that is [out of service](NodeCore::out_of_service) answers the request.
pub(super) fn needs_no_store(request: &Request) -> bool {
    is_for_member(request) || matches!(request, Request::Status | Request::Bucket)
}

/// The pattern under which a token keeps its place, if it sees only a part of `pattern`. Under `pattern` itself it would hold the other
/// channels for ever, and pass their deletions for the receivers that see them.
fn stand_in_for(rights: &Rights, pattern: &Pattern) -> Option<Pattern> {
    if rights.sees_all_of(Permissions::CURSORS, pattern) {
        return None;
    }
    let rules = rights.by_pattern().map(|(may, channels)| (may, channels.as_str()));
    let mut scope = BTreeSet::new();
    for (may, channels) in rules.chain([(rights.everywhere(), "**")]) {
        let needed = [Permissions::READ, Permissions::CURSORS].into_iter().filter(|right| may.has(*right));
        scope.extend(needed.map(|right| format!("{right}={channels}")));
    }
    PatternCursor::stand_in(["token", pattern.as_str()].into_iter().chain(scope.iter().map(String::as_str)))
}

fn keeps_port() -> ErrorFrame {
    let text = "only a program of this machine gets the port, unless this node was told to listen there";
    ErrorFrame::new(ErrorCode::DENIED, text)
}

/// The cluster, for a peer that may be a member.
fn cluster_for(node: &NodeCore, rights: &Rights) -> Result<Cluster, ErrorFrame> {
    let Some(cluster) = node.cluster() else {
        return Err(ErrorFrame::new(ErrorCode::UNSUPPORTED, "this node has joined no cluster"));
    };
    // The datagrams of others are encrypted with a key that the cluster does not accept.
    if rights.everywhere() != Permissions::ALL {
        let text = "the token lacks the right to join the cluster, which takes all rights on all channels";
        return Err(ErrorFrame::new(ErrorCode::PERMISSION, text));
    }
    Ok(cluster)
}

/// The channels up to the first one that cannot be opened, or the error of that one if it comes first (NC-STR-060).
fn list_page(
    node: &NodeCore,
    after: Option<&ChannelName>,
    is_listed: impl Fn(&ChannelName) -> bool,
) -> Result<ListReply, Error> {
    // On a full disk, each refusal would otherwise try to open a whole page of logs.
    node.entries(after, 1, &is_listed)?.pop().transpose()?;
    let entries = node.entries(after, MAX_LIST + 1, &is_listed)?;
    if let Some(Err(error)) = entries.first() {
        return Err(error.clone());
    }
    let count = entries.len();
    let logs: Vec<_> = entries.into_iter().map_while(Result::ok).take(MAX_LIST).collect();
    Ok(ListReply { more: logs.len() < count, logs })
}

/// Carries out a request of the peer at this address, which has the right to it. Lists have what it sees. May block on the disk.
fn handle(node: &NodeCore, peer: &str, rights: &Rights, request: Request) -> Result<Reply, ErrorFrame> {
    let store = || node.store().ok_or_else(stopping);
    let reads = |name: &ChannelName| rights.sees(Permissions::READ, name);
    if let Request::Create(change) | Request::Change(change) = &request
        && change.settings.expires()
    {
        rights.refusal(Permissions::DELETE, Some(&change.name)).map_or(Ok(()), Err)?;
    }
    Ok(match request {
        Request::Stat(name) => Reply::Stat(node.info(&name)?),
        Request::List(list) => {
            let names = Names::from(list.prefix);
            let is_listed = names.test();
            let is_listed = |name: &ChannelName| is_listed(name) && reads(name);
            store()?;
            Reply::List(list_page(node, list.after.as_ref(), is_listed)?)
        }
        Request::Seal(name) => Reply::Done(Done { final_offset: Some(node.seal(&name)?) }),
        Request::Delete(name) => {
            node.delete(&name)?;
            Reply::Done(Done { final_offset: None })
        }
        Request::Create(change) => Reply::Description(node.create(&change)?),
        Request::Change(change) => Reply::Description(node.change(&change)?),
        Request::Truncate(truncate) => Reply::Description(node.truncate(&truncate)?),
        Request::Describe(name) => Reply::Description(node.describe(&name)?),
        Request::Loss(loss) => Reply::Done(Done { final_offset: node.declared_loss(&loss.name, loss.at)? }),
        Request::Status => {
            let status = node.status();
            // They count all channels.
            let is_shown = rights.sees_all(Permissions::STATUS);
            Reply::Status(if is_shown {
                status
            } else {
                NodeStatus { counters: Counters::default(), ..status }
            })
        }
        Request::Bucket => match node.bucket_status().filter(|_| rights.sees_all(Permissions::STATUS)) {
            Some(status) => Reply::Bucket(Box::new(status)),
            None => return Err(ErrorFrame::new(ErrorCode::UNSUPPORTED, "this node has no bucket to show")),
        },
        Request::Readers(Readers { after, channel }) => {
            let (readers, more) = visible::page(
                MAX_READERS,
                |reader: &ReaderInfo| rights.sees(Permissions::STATUS, &reader.channel),
                |last| {
                    let after = last.map_or(after, |last| last.id);
                    let page = node.readers(&Readers { after, channel: channel.clone() });
                    (page.readers, page.more)
                },
            );
            Reply::Readers(ReadersReply { more, now: node.clock(), readers })
        }
        Request::CursorDelete(key) => {
            store()?.cursors().delete(&key).map_err(cursors::cursor_error_frame)?;
            node.groups().restart(&key);
            Reply::Done(Done { final_offset: None })
        }
        Request::PatternCursor(mut asked) => {
            asked.pattern = stand_in_for(rights, &asked.pattern).unwrap_or(asked.pattern);
            store()?.cursors().renew_pattern(&asked, node.clock()).map_err(cursors::cursor_error_frame)?;
            Reply::Done(Done { final_offset: None })
        }
        Request::Deletions(mut asked) => {
            if asked.after.is_none()
                && let Some(stand_in) = stand_in_for(rights, &asked.pattern)
            {
                let of_place = Deletions::new(stand_in, asked.cursor.clone(), None);
                asked.after = store()?.deletions(&of_place, |_| false).after;
            }
            Reply::Deletions(store()?.deletions(&asked, reads))
        }
        Request::Cursors(Cursors { channel: Some(name), after })
            if [holds::CHANNEL, holds::UNTOLD].contains(&name.as_str()) =>
        {
            store()?;
            let mut cursors = match name.as_str() {
                holds::UNTOLD => holds::untold_cursors(node, after.as_ref(), MAX_CURSORS + 1, reads),
                _ => holds::awaited_cursors(node, after.as_ref(), MAX_CURSORS + 1, reads)?,
            };
            let more = cursors.len() > MAX_CURSORS;
            cursors.truncate(MAX_CURSORS);
            Reply::Cursors(CursorsReply { more, cursors })
        }
        Request::Cursors(asked) => {
            let all = store()?.cursors();
            let (cursors, more) = visible::page(
                MAX_CURSORS,
                |cursor: &CursorInfo| reads(&cursor.key.channel),
                |last| {
                    let after = last.map(|last| &last.key).or(asked.after.as_ref());
                    let page = all.list(asked.channel.as_ref(), after, MAX_CURSORS + 1);
                    let more = page.len() > MAX_CURSORS;
                    (page, more)
                },
            );
            Reply::Cursors(CursorsReply { more, cursors })
        }
        Request::Groups(Cursors { channel, after }) => {
            store()?;
            let (groups, more) = visible::page(
                MAX_CURSORS,
                |group: &GroupInfo| reads(&group.key.channel),
                |last| {
                    let after = last.map(|last| last.key.clone()).or(after.clone());
                    let page =
                        node.list_groups(&Cursors { channel: channel.clone(), after }).unwrap_or_default();
                    (page.groups, page.more)
                },
            );
            Reply::Groups(GroupsReply { more, groups })
        }
        Request::Queues(Cursors { channel, after }) => {
            store()?;
            let (queues, more) = visible::page(
                MAX_CURSORS,
                |queue: &QueueInfo| reads(&queue.key.channel),
                |last| {
                    let after = last.map(|last| last.key.clone()).or(after.clone());
                    let page =
                        node.list_queues(&Cursors { channel: channel.clone(), after }).unwrap_or_default();
                    (page.queues, page.more)
                },
            );
            Reply::Queues(QueuesReply::new(more, queues))
        }
        Request::Members(asked) => Reply::Members(node.members(&asked)?),
        Request::Datagrams(carried) => {
            let cluster = cluster_for(node, rights)?;
            // They are for the program that passes this connection on, whose build leaves them to the holder.
            let Ok(peer) = peer.parse::<SocketAddr>() else {
                let text = "datagrams cannot be carried to a program that does not hold its data directory";
                return Err(ErrorFrame::new(ErrorCode::UNSUPPORTED, text));
            };
            let from = SocketAddr::new(peer.ip().to_canonical(), carried.port);
            cluster.received_carried(from, &carried.datagrams);
            Reply::Done(Done { final_offset: None })
        }
        Request::MessagePart(part) => {
            let kept = cluster_for(node, rights)?.with(|members, now| members.handle_part(now, &part));
            kept.map_err(|why| match why {
                Undelivered::InboxFull => ErrorFrame::new(ErrorCode::CALM, why.to_string()),
                _ => ErrorFrame::new(
                    ErrorCode::DENIED,
                    "the member, or the first part of the message, is not here",
                ),
            })?;
            Reply::Done(Done { final_offset: None })
        }
        Request::FreePort(port) => {
            if !node.spare_port().free(port) {
                return Err(keeps_port());
            }
            tracing::info!(port, "another program of this machine listens on the port from now on");
            Reply::Done(Done { final_offset: None })
        }
        request => {
            let text = format!("this node does not support {}", request.kind());
            return Err(ErrorFrame::new(ErrorCode::UNSUPPORTED, text));
        }
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use netchan_proto::members::{Config, Members, Timing};
    use netchan_proto::wire::{Datagrams, MessagePart};
    use netchan_proto::{Instant, NodeId};

    use super::*;
    use crate::core::config::NodeConfig;

    // NC-STA-012
    #[test]
    fn a_node_without_a_bucket_does_not_support_the_request_for_it() {
        let node = NodeCore::new(NodeConfig::default()).unwrap();
        let refused = handle(&node, "", &Permissions::ALL.into(), Request::Bucket).unwrap_err();
        assert_eq!(refused.code, ErrorCode::UNSUPPORTED);
    }

    // NC-MEM-085, NC-MEM-113
    #[test]
    fn datagrams_for_another_program_and_messages_of_strangers_are_refused() {
        let config = Config {
            node: NodeId([1; 16]),
            epoch: 1,
            name: String::new(),
            addresses: vec![],
            token: None,
            timing: Timing::lan(),
            seed: [1; 32],
        };
        let members = Members::new(config, Instant(0)).unwrap();
        let session = members.me().session;
        let node = NodeCore::new(NodeConfig::default()).unwrap();
        node.set_cluster(Cluster::new(members, true, Box::new(|| Instant(0))));
        let carry = |peer| {
            let datagrams = Datagrams { port: 1, datagrams: vec![Bytes::from_static(&[0; 41])] };
            handle(&node, peer, &Permissions::ALL.into(), Request::Datagrams(datagrams))
        };
        assert!(matches!(carry("10.0.0.2:5000"), Ok(Reply::Done(_))));
        assert_eq!(carry("this machine").unwrap_err().code, ErrorCode::UNSUPPORTED);
        let part = Request::MessagePart(MessagePart::split(session, session, 1, &"x".into()).remove(0));
        let upload = |may: Permissions| handle(&node, "10.0.0.2:5000", &may.into(), part.clone());
        assert_eq!(upload(Permissions::READ).unwrap_err().code, ErrorCode::PERMISSION);
        assert!(upload(Permissions::ALL).is_ok());
    }
}
