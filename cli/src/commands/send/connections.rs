//! The connections of a command as one: each file and each partition has its own, and any of them may be the one that is refused.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use netchan::{Event, LogId, Sender};
use tokio::sync::{SetOnce, mpsc, watch};

/// Events that wait to be handled. More wait in their connections.
const MAX_EVENTS: usize = 16;

/// An event with the number of its connection. `None` is the end of a connection.
type Numbered = (usize, Option<Event>);

/// Collects the events of senders.
#[derive(Clone, Debug)]
pub(super) struct Connections {
    count: Arc<AtomicUsize>,
    events: mpsc::Sender<Numbered>,
    lost: watch::Receiver<Option<usize>>,
    log: watch::Sender<Option<LogId>>,
    has_failed: Arc<SetOnce<()>>,
    has_local: Arc<AtomicBool>,
}

/// The events that stand for all connections: those of one that is lost, or else those of the first.
#[derive(Debug)]
pub(super) struct Events {
    all: mpsc::Receiver<Numbered>,
    /// The connection that is waited for.
    lost: watch::Sender<Option<usize>>,
    /// The last event of the others meanwhile.
    passed_over: Option<Event>,
}

impl Connections {
    pub(super) fn new() -> (Connections, Events) {
        let (events, all) = mpsc::channel(MAX_EVENTS);
        let (lost, seen) = watch::channel(None);
        (
            Connections {
                count: Arc::default(),
                events,
                lost: seen,
                log: watch::Sender::default(),
                has_failed: Arc::default(),
                has_local: Arc::default(),
            },
            Events { all, lost, passed_over: None },
        )
    }

    /// Ready while one of them is lost.
    pub(super) async fn lost(&self) {
        let _ = self.lost.clone().wait_for(Option::is_some).await;
    }

    /// The log that was opened last. Waits for the first.
    pub(super) async fn log(&self) -> Option<LogId> {
        *self.log.subscribe().wait_for(Option::is_some).await.ok()?
    }

    /// Returns true if the channel has accepted one of the senders.
    pub(super) fn is_accepted(&self) -> bool {
        self.has_local.load(Ordering::Relaxed) || self.log.borrow().is_some()
    }

    /// Waits until a connection is lost or cannot be made. Cancel safe.
    pub(super) async fn first_failure(&self) {
        self.has_failed.wait().await;
    }

    /// Takes the events of a sender, if it has a connection, until it ends.
    pub(super) fn add(&self, sender: &Sender) {
        let Some(publisher) = sender.publisher() else {
            return self.has_local.store(true, Ordering::Relaxed);
        };
        let (events, all, opened) = (publisher.events(), self.events.clone(), self.log.clone());
        let has_failed = Arc::clone(&self.has_failed);
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        tokio::spawn(async move {
            loop {
                let event = poll_fn(|cx| events.poll_next(cx)).await;
                match event {
                    Some(Event::Opened { log, .. }) => _ = opened.send_replace(Some(log)),
                    Some(Event::Lost { .. }) | None => _ = has_failed.set(()),
                    Some(_) => {}
                }
                let is_last = event.is_none();
                if all.send((number, event)).await.is_err() || is_last {
                    return;
                }
            }
        });
    }
}

impl Events {
    /// The next event. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Event> {
        loop {
            let (number, event) = self.all.recv().await?;
            if let Some(event) = self.select(number, event) {
                return Some(event);
            }
        }
    }

    fn select(&mut self, number: usize, event: Option<Event>) -> Option<Event> {
        let lost = *self.lost.borrow();
        match (&event, lost) {
            (Some(Event::RolledBack { .. }), _) => event,
            (_, Some(lost)) if lost != number => {
                self.passed_over = event.or(self.passed_over.take());
                None
            }
            (Some(Event::Lost { .. }), _) => {
                self.lost.send_replace(Some(number));
                event
            }
            (Some(Event::Opened { .. } | Event::Resumed { .. }) | None, Some(_)) => {
                self.lost.send_replace(None);
                // If it has ended, the others tell whether the node is back.
                event.or(self.passed_over.take().filter(|event| !matches!(event, Event::Lost { .. })))
            }
            (_, lost) => event.filter(|_| lost.is_some() || number == 0),
        }
    }
}
