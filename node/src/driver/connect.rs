//! Connects to a host with several addresses, some of which may be silent (RFC 8305).

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::task::Poll;
use std::time::Duration;

use crate::driver::{BoxFuture, Timer};

/// How long an attempt runs alone before the next address is tried as well.
const NEXT_ADDRESS: Duration = Duration::from_millis(250);

/// IPv6 and IPv4 addresses in turns, beginning with the first one: the system has sorted each family.
fn in_turns(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let is_first = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (first, second): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| address.is_ipv6() == is_first);
    let (mut first, mut second) = (first.into_iter(), second.into_iter());
    let mut turns = Vec::new();
    loop {
        let pair = [first.next(), second.next()];
        if pair == [None, None] {
            return turns;
        }
        turns.extend(pair.into_iter().flatten());
    }
}

/// The first connection that is made. An address is tried when the one before has failed, or has not answered for 250 ms;
/// attempts go on until one succeeds, and the others are then dropped.
///
/// # Errors
/// That of the last attempt that failed, if all did.
pub(super) async fn first_connected<S>(
    addresses: Vec<SocketAddr>,
    mut connect: impl FnMut(SocketAddr) -> BoxFuture<io::Result<S>>,
    mut timer: impl Timer,
) -> io::Result<S> {
    let mut untried = in_turns(addresses).into_iter();
    let mut attempts: Vec<BoxFuture<io::Result<S>>> = Vec::new();
    let mut next_at = timer.now();
    let mut failed = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    poll_fn(|cx| {
        loop {
            let mut connected = None;
            attempts.retain_mut(|attempt| match attempt.as_mut().poll(cx) {
                Poll::Pending => true,
                Poll::Ready(Ok(stream)) => {
                    connected = connected.take().or(Some(stream));
                    false
                }
                Poll::Ready(Err(error)) => {
                    failed = error;
                    next_at = timer.now();
                    false
                }
            });
            if let Some(stream) = connected {
                return Poll::Ready(Ok(stream));
            }
            if untried.len() > 0 && timer.poll(Some(next_at), cx).is_ready() {
                attempts.extend(untried.next().map(&mut connect));
                next_at = timer.now().plus(NEXT_ADDRESS);
            } else if untried.len() == 0 && attempts.is_empty() {
                let failed = std::mem::replace(&mut failed, io::ErrorKind::NotFound.into());
                return Poll::Ready(Err(failed));
            } else {
                return Poll::Pending;
            }
        }
    })
    .await
}

#[cfg(test)]
pub(super) mod tests {
    use std::future::{pending, ready};
    use std::pin::pin;
    use std::sync::{Arc, Mutex};
    use std::task::{Context, Waker};

    use netchan_proto::Instant;

    use super::*;

    const SILENT: &str = "[2001:db8::1]:1";
    const REFUSING: &str = "192.0.2.1:1";
    const OPEN: &str = "[2001:db8::2]:1";

    /// Virtual time, in milliseconds.
    #[derive(Clone, Default)]
    pub(in crate::driver) struct Clock(pub(in crate::driver) Arc<Mutex<u64>>);

    impl Timer for Clock {
        fn now(&self) -> Instant {
            Instant::default().plus(Duration::from_millis(*self.0.lock().unwrap()))
        }

        fn poll(&mut self, deadline: Option<Instant>, _: &mut Context<'_>) -> Poll<()> {
            if deadline.is_some_and(|at| at <= self.now()) { Poll::Ready(()) } else { Poll::Pending }
        }
    }

    /// The address that answered, if any has within a second.
    type Connected = Option<Result<String, io::ErrorKind>>;

    /// Returns also all addresses that were tried, and when, in milliseconds.
    fn race(addresses: &[&str]) -> (Connected, Vec<(String, u64)>) {
        let (clock, tried) = (Clock::default(), Arc::new(Mutex::new(Vec::new())));
        let addresses = addresses.iter().map(|address| address.parse().unwrap()).collect();
        let (at, seen) = (clock.clone(), Arc::clone(&tried));
        let connect = move |address: SocketAddr| -> BoxFuture<io::Result<String>> {
            let address = address.to_string();
            seen.lock().unwrap().push((address.clone(), *at.0.lock().unwrap()));
            match &*address {
                SILENT => Box::pin(pending()),
                REFUSING => Box::pin(ready(Err(io::ErrorKind::ConnectionRefused.into()))),
                _ => Box::pin(ready(Ok(address))),
            }
        };
        let mut racing = pin!(first_connected(addresses, connect, clock.clone()));
        let mut cx = Context::from_waker(Waker::noop());
        let mut connected = None;
        for time in 0..1000 {
            *clock.0.lock().unwrap() = time;
            if let Poll::Ready(done) = racing.as_mut().poll(&mut cx) {
                connected = Some(done.map_err(|error| error.kind()));
                break;
            }
        }
        let tried = tried.lock().unwrap().clone();
        (connected, tried)
    }

    #[test]
    fn a_silent_address_delays_the_next_by_a_quarter_of_a_second() {
        let (connected, tried) = race(&[SILENT, OPEN]);
        assert_eq!(connected, Some(Ok(OPEN.to_owned())));
        assert_eq!(tried, [(SILENT.to_owned(), 0), (OPEN.to_owned(), 250)]);
    }

    #[test]
    fn a_refused_connection_delays_nothing_and_families_take_turns() {
        let (connected, tried) = race(&[SILENT, OPEN, REFUSING]);
        assert_eq!(connected, Some(Ok(OPEN.to_owned())));
        assert_eq!(tried, [(SILENT.to_owned(), 0), (REFUSING.to_owned(), 250), (OPEN.to_owned(), 250)]);
    }

    #[test]
    fn it_fails_when_every_address_has_failed() {
        assert_eq!(race(&[REFUSING, REFUSING]).0, Some(Err(io::ErrorKind::ConnectionRefused)));
        assert_eq!(race(&[]).0, Some(Err(io::ErrorKind::NotFound)));
        assert_eq!(race(&[REFUSING, SILENT]).0, None, "a silent address may still answer");
    }
}
