//! Drives a publisher or a receiver, and connects it to the node.

use std::task::Waker;

use netchan_node::{ConnectingMachine, DisconnectReason};
use netchan_proto::Side;

use crate::env::{Actor, Endpoint, Env};
use crate::host::Host;
use crate::network::{LinkConditions, Socket};
use crate::oracle::Violation;

pub(super) struct Client<M> {
    pub(super) machine: M,
    pub(super) endpoint: Endpoint,
}

impl<M: ConnectingMachine> Client<M> {
    pub(super) fn new(machine: M) -> Client<M> {
        Client { machine, endpoint: Endpoint::default() }
    }

    /// Does one round of IO. Returns whether anything happened.
    pub(super) fn turn(
        &mut self,
        actor: Actor,
        waker: &Waker,
        env: &mut Env,
        host: &mut Host,
    ) -> Result<bool, Violation> {
        let (Client { machine, endpoint }, now) = (self, env.now());
        machine.work(now, waker);
        if env.pump(actor, endpoint, machine)? {
            return Ok(true);
        }
        if env.is_due(actor, endpoint, machine.deadline()) {
            machine.handle_timeout(now);
        } else if !machine.wants_connect(now) {
            return Ok(false);
        } else if host.is_up() && env.refuses_until <= now {
            let socket = Socket {
                link: env.network.connect(LinkConditions::any(&mut env.rng), now),
                side: Side::Dialler,
            };
            host.connected(env, socket.peer(), None);
            endpoint.socket = Some(socket);
            machine.connected(socket.side, false, now);
        } else {
            machine.disconnected(DisconnectReason::Io("connection refused".to_owned()), now);
        }
        Ok(true)
    }
}
