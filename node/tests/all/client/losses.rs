//! All kinds of clients treat the loss of a connection alike.

use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use netchan_node::client::jobs::JobClient;
use netchan_node::client::jobs::worker::{WorkQueue, WorkerRole};
use netchan_node::{ConnectingMachine, DisconnectReason, Error, ErrorKind, Machine, NodeCore, PublisherCore};
use netchan_proto::conn::{Connection, ConnectionConfig};
use netchan_proto::wire::Assign;
use netchan_proto::{Instant, Side, Token};

use super::workers::work;
use crate::publishing::{now, options};
use crate::scripted_node::{client_node, client_node_with};
use crate::test_node::{name, peer_config};
use crate::wire::pass;

const NOW: Instant = Instant(1);

fn worker(node: &NodeCore) -> (JobClient<WorkerRole>, Arc<WorkQueue>) {
    let queue = WorkQueue::new(name("jobs"), 1);
    let role = WorkerRole { work: work("a", Assign::Any), queue: Arc::clone(&queue) };
    (JobClient::new(node, role, name("jobs"), None, None), queue)
}

fn error_of(queue: &Arc<WorkQueue>) -> Error {
    match queue.asking().poll_take(Waker::noop()) {
        Poll::Ready(Err(error)) => error,
        _ => panic!("the worker has not failed"),
    }
}

/// Has a peer with this token connect to the client, and hang up after the handshake.
fn call(client: &mut impl ConnectingMachine, token: Option<Token>) {
    client.connected(Side::Listener, false, NOW);
    let mut caller = Connection::new(ConnectionConfig { token, ..peer_config(Side::Dialler) }, NOW);
    let mut all = usize::MAX;
    while let Some(called) = client.connection() {
        let heard = pass(&mut caller, called, &mut all, usize::MAX, NOW);
        if heard + pass(called, &mut caller, &mut all, usize::MAX, NOW) == 0 {
            break;
        }
        client.work(NOW, Waker::noop());
        while let Ok(Some(_)) = caller.poll_event(NOW) {}
    }
    client.disconnected(DisconnectReason::Eof, NOW);
}

fn has_no_other_connection(client: &mut impl Machine) {
    client.disconnected(DisconnectReason::Final("there is no other".into()), NOW);
}

#[test]
fn a_caller_with_a_wrong_token_ends_no_worker_or_publisher_until_there_can_be_no_other() {
    fn refuse(client: &mut impl ConnectingMachine) {
        call(client, Token::new("wrong").ok());
        assert!(!client.is_over() && client.wants_connect(NOW.plus(Duration::from_secs(1))));
        has_no_other_connection(client);
    }
    let node = client_node_with(Token::new("right").ok());

    let (mut client, queue) = worker(&node);
    refuse(&mut client);
    assert_eq!(error_of(&queue).kind(), ErrorKind::Auth);

    let (mut client, publisher) = PublisherCore::new(&node, options());
    refuse(&mut client);
    assert_eq!(now(publisher.close()).unwrap().unwrap_err().kind(), ErrorKind::Auth);
}

#[test]
fn the_error_that_ends_a_worker_names_the_node_of_its_last_connection() {
    let (mut client, queue) = worker(&client_node());
    call(&mut client, None);
    has_no_other_connection(&mut client);
    let error = error_of(&queue);
    assert_eq!((error.kind(), error.peer()), (ErrorKind::Unreachable, Some(peer_config(Side::Dialler).node)));
}
