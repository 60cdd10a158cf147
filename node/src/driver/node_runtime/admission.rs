//! Serves an accepted connection, passes it on to the holder of the data directory, or turns it away.

use std::sync::Arc;

use netchan_proto::limits::MAX_REJECTIONS;
use netchan_proto::{ErrorCode, Side};

use crate::core::budget::Rejected;
use crate::driver::own_user::OwnUser;
use crate::driver::stream_driver::StreamDriver;
use crate::driver::tls::{Security, TlsStream};
use crate::driver::{Accepted, NodeRuntime, Runtime, direct_send};
use crate::os::users::{Stranger, refusal_of_stranger};
use crate::server::Served;

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// `trusted`: the connection has come through the socket in the data directory.
    pub(super) fn serve_accepted(
        self: &Arc<Self>,
        Accepted { stream, address }: Accepted<Rt::Stream>,
        trusted: bool,
        own_user: Option<&mut OwnUser>,
    ) {
        let node = self.node();
        let counters = node.stats().accepts();
        let peer = address.map_or_else(|| "this machine".to_owned(), |at| at.to_string());
        let served = || Served::new(&node, Side::Listener, trusted, self.now()).called_from(&*peer);
        let stream = match self.tls.accepting() {
            _ if trusted => TlsStream::new(stream, Security::Plain),
            Ok(accepting) => TlsStream::new(stream, Security::Undecided(accepting, self.caller(address))),
            // The key was read before listening.
            Err(_) => return,
        };
        match own_user.zip(address).map_or(Ok(()), |(own_user, address)| own_user.check(address)) {
            Ok(()) => {}
            // A probe of the port looks like this, and is worth no warning.
            Err(Stranger::Closed) => {
                counters.accepted.add(1);
                counters.left.add(1);
                return;
            }
            Err(stranger) => {
                let why = refusal_of_stranger(stranger);
                return self.turn_away(served().rejected(ErrorCode::AUTH_REQUIRED, &why), stream);
            }
        }
        let is_passed_on = !trusted
            && self.settings.data_dir.is_some()
            && (self.directory.custody(|custody| custody.is_returning()) || !node.has_directory());
        match node.budget().admit(address.map(|at| at.ip().to_canonical()), trusted) {
            Ok(permit) if is_passed_on => self.pass_on(stream, address, permit),
            Ok(permit) => {
                let driver = StreamDriver::<Rt>::new(stream, self.runtime.timer());
                self.spawn_served(address, direct_send::serve(served().with_permit(permit), driver));
            }
            Err(why) => {
                match why {
                    Rejected::Full => counters.turned_away_full.add(1),
                    Rejected::Address => counters.turned_away_address.add(1),
                }
                tracing::warn!(peer, %why, "a connection was turned away");
                self.turn_away(served().rejected(ErrorCode::CALM, &why.to_string()), stream);
            }
        }
    }

    fn turn_away(self: &Arc<Self>, rejected: Served, stream: TlsStream<Rt>) {
        let told = Arc::clone(&self.turned_away);
        if Arc::strong_count(&told) <= MAX_REJECTIONS + 1 {
            let telling = self.driven(rejected, stream);
            self.spawn(async move {
                telling.await;
                drop(told);
            });
        }
    }
}
