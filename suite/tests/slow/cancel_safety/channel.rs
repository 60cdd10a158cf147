//! Random schedules for one channel, and the checks of their results.

use std::future::poll_fn;
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};

use netchan_node::api::Receiver;
use netchan_node::api::prelude::{
    Durability, ErrorKind, Event, NewRecord, Note, Offset, ProducerId, Record, Side, Start, StoreOptions,
};
use netchan_node::reply::oneshot;
use netchan_node::{Node, Sender, Sent};
use netchan_suite::{Pair, payload};
use tempfile::tempdir;

use super::async_runtime::AsyncRuntime;
use super::dropping::{DropAfter, DropCounts, Outcome, both};

/// Two nodes that many schedules share.
pub(crate) struct Fixture<'a, A: AsyncRuntime> {
    pub(crate) pair: Pair<A, A>,
    pub(crate) counts: &'a DropCounts,
}

impl<'a, A: AsyncRuntime> Fixture<'a, A> {
    pub(crate) fn new(counts: &'a DropCounts) -> Fixture<'a, A> {
        let dir = tempdir().unwrap();
        // A small queue, so that senders have to wait for the disk.
        let store = StoreOptions { max_queued: 64 << 10, ..StoreOptions::default() };
        let builder = Node::<A>::builder().data_dir(dir.path()).listen("127.0.0.1:0").store(store);
        let server = A::block_on(A::future(builder.start())).unwrap();
        let client = A::block_on(A::future(Node::<A>::builder().start())).unwrap();
        let address = server.local_addr().unwrap();
        Fixture { pair: Pair { server, client, address, dir }, counts }
    }
}

pub(crate) struct Schedule<'a, A: AsyncRuntime> {
    pub(crate) fixture: &'a Fixture<'a, A>,
    pub(crate) rng: fastrand::Rng,
    name: String,
    /// The target of the channel for the other node.
    pub(crate) target: String,
    producer: Option<ProducerId>,
    pub(crate) sender: Sender,
    receiver: Receiver<A>,
    next: u64,
    /// The numbers of the sent payloads.
    pub(crate) sent: Vec<u64>,
    kept: Vec<(u64, Sent)>,
    received: usize,
    noted: Option<Note>,
    events: Vec<&'static str>,
    sender_events: Vec<&'static str>,
}

/// Runs a schedule.
pub(crate) async fn run<A: AsyncRuntime>(fixture: &Fixture<'_, A>, seed: u64) {
    let mut rng = fastrand::Rng::with_seed(seed);
    let name = format!("cut-{seed}");
    let target = fixture.pair.target(&name);
    let is_local = rng.bool();
    let producer = rng.bool().then(|| ProducerId(seed.to_le_bytes().repeat(2).try_into().unwrap()));
    let producer = producer.filter(|_| !is_local);
    let durability = match rng.u8(..4) {
        0 => Durability::Sync,
        1 => Durability::Interval,
        _ => Durability::Os,
    };
    let sender = loop {
        let node = if is_local { &fixture.pair.server } else { &fixture.pair.client };
        let builder = node.sender(if is_local { &name } else { &target }).durability(durability);
        let builder = match producer {
            Some(producer) => builder.producer(producer),
            None => builder,
        };
        let when = DropAfter::random(&mut rng);
        let opened = fixture.counts.cut("SenderBuilder::open", when, A::future(builder.open())).await;
        if let Some(opened) = opened.ready() {
            break opened.unwrap();
        }
    };
    let receiver = loop {
        let builder = if rng.bool() {
            fixture.pair.server.receiver(&name)
        } else {
            fixture.pair.client.receiver(&target)
        };
        let builder = builder.from(Start::Earliest).window(1 << rng.u32(12..20));
        let when = DropAfter::random(&mut rng);
        let opened = fixture.counts.cut("ReceiverBuilder::open", when, A::future(builder.open())).await;
        if let Some(opened) = opened.ready() {
            break opened.unwrap();
        }
    };
    let mut run = Schedule {
        fixture,
        rng,
        name,
        target,
        producer,
        sender,
        receiver,
        next: seed << 20,
        sent: Vec::new(),
        kept: Vec::new(),
        received: 0,
        noted: None,
        events: Vec::new(),
        sender_events: Vec::new(),
    };
    if run.producer.is_some() {
        run.look().await;
    }
    let heavy = run.rng.u8(..12) == 0;
    for _ in 0..run.rng.u32(5..50) {
        run.step(heavy).await;
    }
    run.end().await;
}

impl<A: AsyncRuntime> Schedule<'_, A> {
    fn random(&mut self) -> DropAfter {
        DropAfter::random(&mut self.rng)
    }

    fn random_bounded(&mut self) -> DropAfter {
        DropAfter::random_bounded(&mut self.rng)
    }

    async fn step(&mut self, heavy: bool) {
        match self.rng.u32(..100) {
            0..40 => self.send(heavy).await,
            40..70 => self.receive().await,
            70..76 => self.wait_for_one().await,
            76..79 => self.flush().await,
            79 => self.receivers().await,
            // Both take several records.
            80 => self.send_some().await,
            81 => self.receive_some().await,
            82..84 => self.note().await,
            84..88 => self.look().await,
            88..92 => self.events().await,
            92..96 => self.ask_the_node().await,
            96 => self.by_cursor().await,
            97 => self.serve_stream().await,
            98 => self.promised().await,
            _ => self.dial().await,
        }
    }

    /// A record is sent once if the future is ready, and not at all otherwise.
    async fn send(&mut self, heavy: bool) {
        let number = self.next;
        self.next += 1;
        // The queue takes only a few of these large records.
        let record = match heavy && self.rng.bool() {
            true => NewRecord::new(large(number)),
            false => NewRecord::new(payload(number)),
        };
        let sent = if self.rng.u8(..8) == 0 {
            match self.sender.try_send(record) {
                Err(error) if error.kind() == ErrorKind::Full => return,
                sent => sent,
            }
        } else {
            let when = self.random();
            match self.fixture.counts.cut("Sender::send", when, self.sender.send(record)).await {
                Outcome::Ready(sent) => sent,
                Outcome::Dropped { .. } => return,
            }
        };
        self.kept.push((self.sent.len() as u64, sent.unwrap()));
        self.sent.push(number);
    }

    async fn receive(&mut self) {
        // Sent records arrive. Without any, the future does not become ready.
        let when = match self.received < self.sent.len() {
            true => self.random(),
            false => self.random_bounded(),
        };
        let received = match self.rng.u8(..4) {
            0 => {
                self.fixture
                    .counts
                    .cut("Receiver::recv", when, poll_fn(|cx| self.receiver.poll_recv(cx)))
                    .await
            }
            _ => self.fixture.counts.cut("Receiver::recv", when, self.receiver.recv()).await,
        };
        if let Some(received) = received.ready() {
            self.is_next(received.unwrap().expect("this is not the end"));
        }
    }

    #[track_caller]
    fn is_next(&mut self, record: Record) {
        is_record(&record, self.received, &self.sent);
        self.received += 1;
    }

    /// Waiting for a record does not consume it.
    async fn wait_for_one(&mut self) {
        if self.kept.is_empty() {
            return;
        }
        let (offset, sent) = self.kept[self.rng.usize(..self.kept.len())].clone();
        let when = self.random();
        let done = match self.rng.bool() {
            true => self.fixture.counts.cut("Sent::written", when, sent.written()).await,
            false => self.fixture.counts.cut("Sent::durable", when, sent.durable()).await,
        };
        if let Some(done) = done.ready() {
            done.unwrap();
            assert_eq!(sent.offset(), Some(Offset(offset)));
        }
    }

    async fn flush(&mut self) {
        let when = self.random();
        let flushed = match self.sender.publisher() {
            Some(publisher) if self.rng.bool() => {
                self.fixture.counts.cut("Publisher::flush", when, publisher.flush()).await.ready()
            }
            Some(publisher) if self.rng.bool() => {
                self.fixture.counts.cut("Publisher::settled", when, publisher.settled()).await.ready()
            }
            _ => self.fixture.counts.cut("Sender::flush", when, self.sender.flush()).await.ready(),
        };
        if let Some(flushed) = flushed {
            flushed.unwrap();
            let info = self.sender.info().await.unwrap();
            assert_eq!(info.durable, Offset(self.sent.len() as u64));
        }
    }

    /// If the future is dropped, a first part of the batch may have been sent.
    async fn send_some(&mut self) {
        let numbers = self.next..self.next + self.rng.u64(..120);
        self.next = numbers.end;
        let is_remote = self.sender.publisher().is_some();
        let when = if is_remote { DropAfter::Never } else { self.random() };
        let records = numbers.clone().map(|number| NewRecord::new(payload(number)));
        let count = match self
            .fixture
            .counts
            .cut("Sender::send_batch", when, self.sender.send_batch(records))
            .await
        {
            Outcome::Ready(last) => {
                assert_eq!(last.unwrap().is_some(), !numbers.is_empty());
                numbers.end - numbers.start
            }
            Outcome::Dropped { .. } => {
                self.sender.flush().await.unwrap();
                self.sender.info().await.unwrap().next.0 - self.sent.len() as u64
            }
        };
        assert!(count <= numbers.end - numbers.start);
        self.sent.extend(numbers.take(count as usize));
    }

    async fn receive_some(&mut self) {
        let when = match self.received < self.sent.len() {
            true => self.random(),
            false => self.random_bounded(),
        };
        let most = self.rng.usize(..20);
        let (counts, receiver) = (self.fixture.counts, &mut self.receiver);
        let received = if self.rng.u8(..3) == 0 {
            let batch =
                counts.cut("Receiver::recv_borrowed", when, receiver.recv_borrowed(most)).await.ready();
            batch.map(|batch| Ok(batch?.iter().flatten().map(|record| record.to_record()).collect()))
        } else if self.rng.bool() {
            counts.cut("Receiver::recv_batch", when, receiver.recv_batch(most)).await.ready()
        } else {
            let mut records = Vec::new();
            let received =
                counts.cut("Receiver::recv_many", when, receiver.recv_many(&mut records, most)).await;
            assert_eq!(received.ready().map_or(0, Result::unwrap), records.len());
            (!records.is_empty()).then_some(Ok(records))
        };
        if let Some(records) = received {
            let records = records.unwrap();
            assert!((1..=most.max(1)).contains(&records.len()));
            records.into_iter().for_each(|record| self.is_next(record));
        }
    }

    /// Functions that wait for receivers do not change anything, and records that they send are sent once or
    /// not at all.
    async fn receivers(&mut self) {
        let (counts, when, other) = (self.fixture.counts, self.random_bounded(), self.random_bounded());
        let refused = |error: netchan_node::Error| assert_eq!(error.kind(), ErrorKind::Config, "{error}");
        let is_remote = self.sender.publisher().is_some();
        // Two receivers never exist.
        let wanted = 1 + self.rng.usize(..2);
        match self.rng.u8(..3) {
            0 => match counts
                .cut("Sender::wait_until_ready", when, self.sender.wait_until_ready(wanted))
                .await
                .ready()
            {
                Some(Err(error)) if is_remote => refused(error),
                Some(ready) => ready.unwrap(),
                None => {}
            },
            1 => match counts.cut("Sender::done", when, self.sender.done()).await.ready() {
                Some(Err(error)) if is_remote => refused(error),
                Some(done) => assert!(done.unwrap() <= 1),
                None => {}
            },
            _ => {
                let number = self.next;
                self.next += 1;
                let sending = self.sender.send_to(1, NewRecord::new(payload(number)));
                let (sent, received) = both(
                    counts.cut("Sender::send_to", when, sending),
                    counts.cut("Receiver::recv", other, self.receiver.recv()),
                )
                .await;
                let has_begun = sent.has_begun();
                match sent.ready() {
                    Some(Err(error)) if is_remote => refused(error),
                    Some(sent) => {
                        self.kept.push((self.sent.len() as u64, sent.unwrap()));
                        self.sent.push(number);
                    }
                    None if has_begun && !is_remote => {
                        self.sender.flush().await.unwrap();
                        if self.sender.info().await.unwrap().next.0 > self.sent.len() as u64 {
                            self.sent.push(number);
                        }
                    }
                    None => {}
                }
                if let Some(received) = received.ready() {
                    self.is_next(received.unwrap().expect("this is not the end"));
                }
            }
        }
    }

    /// The note is stored after the first poll, even if the future is dropped.
    async fn note(&mut self) {
        let note = Note::new(format!("note {}", self.next)).unwrap();
        let (next, when) = (self.sent.len() as u64, self.random());
        let future = self.sender.note(next, note.clone());
        match self.fixture.counts.cut("Sender::note", when, future).await {
            Outcome::Ready(Ok(())) => self.noted = Some(note),
            Outcome::Ready(Err(error)) => assert_eq!(error.kind(), ErrorKind::Config, "{error}"),
            Outcome::Dropped { polls } => assert_eq!(polls, 0),
        }
    }

    /// Functions that do not change anything.
    async fn look(&mut self) {
        let (when, most) = (self.random(), self.sent.len() as u64);
        let counts = self.fixture.counts;
        let publisher = self.sender.publisher();
        match (self.rng.u8(..4), publisher) {
            (0, _) => {
                if let Some(info) = counts.cut("Sender::info", when, self.sender.info()).await.ready() {
                    assert!(info.unwrap().next.0 <= most);
                }
            }
            (1, Some(publisher)) => {
                if let Some(info) = counts.cut("Publisher::info", when, publisher.info()).await.ready() {
                    assert!(info.unwrap().next.0 <= most);
                }
            }
            (2, Some(publisher)) => {
                let producer = counts.cut("Publisher::producer", when, publisher.producer()).await;
                if let Some(producer) = producer.ready() {
                    assert_eq!(producer.unwrap().next_sequence, most);
                }
            }
            _ => {
                let producer = counts.cut("Sender::producer", when, self.sender.producer()).await;
                match producer.ready() {
                    Some(Ok(producer)) => assert_eq!(producer.next_sequence, most),
                    Some(Err(error)) => assert!(publisher.is_none(), "{error}"),
                    None => {}
                }
            }
        }
    }

    /// No events are lost.
    async fn events(&mut self) {
        let (when, counts) = (self.random_bounded(), self.fixture.counts);
        if self.rng.bool() {
            let event = match self.rng.bool() {
                true => counts.cut("Receiver::next_event", when, self.receiver.next_event()).await,
                false => {
                    let event = poll_fn(|cx| self.receiver.poll_event(cx));
                    counts.cut("Receiver::next_event", when, event).await
                }
            };
            self.events.extend(event.ready().flatten().map(|event| word(&event)));
        } else {
            let event = counts.cut("Sender::next_event", when, self.sender.next_event()).await;
            self.sender_events.extend(event.ready().flatten().map(|event| word(&event)));
        }
    }

    async fn ask_the_node(&mut self) {
        let (counts, most) = (self.fixture.counts, self.sent.len() as u64);
        let when = self.random();
        let (node, target, place) = match self.rng.bool() {
            true => (&self.fixture.pair.server, self.name.clone(), String::new()),
            false => (&self.fixture.pair.client, self.target.clone(), self.fixture.pair.address.to_string()),
        };
        match self.rng.u8(..6) {
            0 => {
                let info = counts.cut("Node::info", when, A::future(node.info(target))).await;
                match info.ready() {
                    Some(Ok(info)) => assert!(info.next.0 <= most),
                    // The publisher may not have created the channel yet.
                    Some(Err(error)) => assert_eq!(error.kind(), ErrorKind::NoChannel, "{error}"),
                    None => {}
                }
            }
            1 => {
                let channels = counts.cut("Node::channels", when, A::future(node.channels(place))).await;
                channels.ready().map(Result::unwrap);
            }
            2 => {
                let status = counts.cut("Node::status", when, A::future(node.status(place))).await;
                status.ready().map(Result::unwrap);
            }
            3 => {
                let status = counts.cut("Node::own_status", when, A::future(node.own_status())).await;
                status.ready().map(Result::unwrap);
            }
            4 => {
                let ready = counts.cut("Node::ready_channels", when, A::future(node.ready_channels())).await;
                ready.ready().map(Result::unwrap);
            }
            _ => {
                let readers = counts.cut("Node::readers", when, A::future(node.readers(place))).await;
                readers.ready().map(Result::unwrap);
            }
        }
    }

    async fn promised(&mut self) {
        let when = self.random_bounded();
        let (owed, mut promised) = oneshot();
        let looked = self.fixture.counts.cut("oneshot", when, &mut promised).await;
        assert!(looked.ready().is_none());
        match self.rng.bool() {
            true => owed.send(7),
            false => drop(owed),
        }
        assert!(promised.is_ready());
        drop(promised);
    }

    /// A receiver on a stream that is no longer served gets an error after the records that arrived.
    async fn serve_stream(&mut self) {
        if self.sent.is_empty() {
            return;
        }
        self.sender.flush().await.unwrap();
        let (near, far) = netchan_suite::socket_pair();
        let serving = self.fixture.pair.server.serve_stream(A::brought(far), Side::Listener);
        let when = self.random_bounded();
        let serving = self.fixture.counts.cut("Node::serve_stream", when, A::future(serving));
        let reading = async {
            let builder = self.fixture.pair.client.receiver(&self.name).from(Start::Earliest).follow(false);
            let builder = builder.over(A::brought(near), Side::Dialler);
            let mut receiver = A::future(builder.open()).await.unwrap();
            let mut count = 0;
            loop {
                match receiver.recv().await {
                    Ok(Some(record)) => is_record(&record, count, &self.sent),
                    Ok(None) => break assert_eq!(count, self.sent.len()),
                    Err(error) => break assert_eq!(error.kind(), ErrorKind::Unreachable, "{error}"),
                }
                count += 1;
            }
        };
        let (served, ()) = both(serving, reading).await;
        // The receiver may have left with unread records.
        if let Some(Err(error)) = served.ready() {
            assert_eq!(error.kind(), ErrorKind::Unreachable, "{error}");
        }
    }

    /// A receiver to which the node reconnects resumes at its position.
    async fn dial(&mut self) {
        if self.sent.is_empty() {
            return;
        }
        self.sender.flush().await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let is_read = AtomicBool::new(false);
        let (server, counts) = (&self.fixture.pair.server, self.fixture.counts);
        let (first, second) = (self.random_bounded(), self.random_bounded());
        let dialling = async {
            for when in [first, second] {
                let dialled = counts.cut("Node::dial", when, A::future(server.dial(&address))).await;
                assert!(dialled.ready().is_none());
            }
            let mut last = A::future(server.dial(&address));
            poll_fn(|cx| match is_read.load(Ordering::Relaxed) {
                true => std::task::Poll::Ready(()),
                false => last.as_mut().poll(cx).map(|ended| panic!("{ended:?}")),
            })
            .await;
        };
        let reading = async {
            let builder = self.fixture.pair.client.receiver(&self.name).from(Start::Earliest);
            let builder = builder.accept_on(A::listener(listener));
            let mut receiver = A::future(builder.open()).await.unwrap();
            for count in 0..self.sent.len() {
                is_record(&receiver.recv().await.unwrap().unwrap(), count, &self.sent);
            }
            is_read.store(true, Ordering::Relaxed);
            poll_fn(|cx| {
                cx.waker().wake_by_ref();
                std::task::Poll::Ready(())
            })
            .await;
        };
        both(dialling, reading).await;
    }

    /// If the channel is sealed, the receiver has received everything that was sent, and nothing else.
    async fn end(mut self) {
        let (counts, server) = (self.fixture.counts, &self.fixture.pair.server);
        let when = self.random();
        let end = Offset(self.sent.len() as u64);
        let mut is_closed = false;
        let is_sealed = match (self.rng.u8(..6), self.sender.publisher()) {
            (0, _) => {
                let sealed = counts.cut("Sender::seal", when, self.sender.seal()).await;
                let has_begun = sealed.has_begun();
                assert_eq!(sealed.ready().map_or(end, Result::unwrap), end);
                has_begun
            }
            (1..4, Some(publisher)) => {
                let sealed = counts.cut("Publisher::seal", when, publisher.seal()).await;
                assert_eq!(sealed.ready().map_or(end, Result::unwrap), end);
                true
            }
            (4, _) => {
                let closed = counts.cut("Sender::close", when, self.sender.close()).await;
                is_closed = closed.has_begun() && self.sender.publisher().is_some();
                closed.ready().map(Result::unwrap);
                false
            }
            (_, Some(publisher)) => {
                let closed = counts.cut("Publisher::close", when, publisher.close()).await;
                is_closed = true;
                closed.ready().map(Result::unwrap);
                false
            }
            _ => false,
        };
        if is_closed {
            let late = self.sender.send(NewRecord::new("late")).await.map(drop);
            assert_eq!(late.unwrap_err().kind(), ErrorKind::Closed);
        }
        while self.received < self.sent.len() {
            let record = self.receiver.recv().await.unwrap().expect("more was sent");
            self.is_next(record);
        }
        if !is_sealed {
            if !is_closed {
                self.sender.flush().await.unwrap();
            }
            self.is_told().await;
            if self.sent.is_empty() {
                // A remote publisher may not have created the channel yet.
                drop(A::future(server.sender(&self.name).open()).await.unwrap());
            }
            let sealed = loop {
                let when = self.random();
                let sealing = A::future(server.seal(&self.name));
                if let Some(sealed) = counts.cut("Node::seal", when, sealing).await.ready() {
                    break sealed;
                }
            };
            assert_eq!(sealed.unwrap(), end);
        }
        assert!(self.receiver.recv().await.unwrap().is_none());
        while let Some(event) = self.receiver.next_event().await {
            self.events.push(word(&event));
        }
        if !self.events.contains(&"lost") {
            self.events.retain(|event| *event != "waiting");
            assert_eq!(self.events, ["connected", "opened", "sealed"]);
        }
        self.sender_ends().await;
        drop(self.receiver);
        let when = DropAfter::random(&mut self.rng);
        let mut is_gone = false;
        if let Some(deleted) =
            counts.cut("Node::delete", when, A::future(server.delete(&self.name))).await.ready()
        {
            deleted.unwrap();
            is_gone = true;
        }
        match A::future(server.delete(&self.name)).await {
            Ok(()) => assert!(!is_gone),
            Err(error) => assert_eq!(error.kind(), ErrorKind::NoChannel, "{error}"),
        }
    }

    /// The sender still has all its events.
    async fn sender_ends(&mut self) {
        let Some(publisher) = self.sender.publisher().cloned() else {
            assert!(self.sender_events.is_empty() && self.sender.next_event().await.is_none());
            return;
        };
        let _ = publisher.close().await;
        while let Some(event) = self.sender.next_event().await {
            self.sender_events.push(word(&event));
        }
        if !self.sender_events.contains(&"lost") {
            let seen =
                self.sender_events.iter().filter(|word| ["connected", "opened"].contains(word)).count();
            assert_eq!(seen, 2, "{:?}", self.sender_events);
        }
    }

    /// The producer's next run gets the sent records and the last stored note.
    async fn is_told(&mut self) {
        let Some(producer) = self.producer else { return };
        self.sender.close().await.unwrap();
        let builder = self.fixture.pair.client.sender(&self.target).producer(producer);
        let told = A::future(builder.open()).await.unwrap().producer().await.unwrap();
        assert_eq!(told.next_sequence, self.sent.len() as u64);
        assert_eq!(told.note, self.noted.take().unwrap_or_default());
    }
}

#[track_caller]
pub(crate) fn is_record(record: &Record, offset: usize, sent: &[u64]) {
    assert!(offset < sent.len(), "this was not sent: {record:?}");
    assert_eq!(record.offset, Offset(offset as u64));
    let number = sent[offset];
    let is_it = record.payload == payload(number) || record.payload == large(number);
    assert!(is_it, "record {offset} is {:?}, not {number}", record.payload.get(..8));
}

fn large(number: u64) -> Vec<u8> {
    let mut large = number.to_le_bytes().to_vec();
    large.resize(1 << 20, 7);
    large
}

fn word(event: &Event) -> &'static str {
    match event {
        Event::Connected { .. } => "connected",
        Event::Opened { .. } => "opened",
        Event::Waiting => "waiting",
        Event::Lost { .. } => "lost",
        Event::Resumed { .. } => "resumed",
        Event::Sealed { .. } => "sealed",
        Event::Gap { .. } | Event::Truncated { .. } | Event::RolledBack { .. } => {
            panic!("nothing is lost here: {event:?}")
        }
        _ => "another",
    }
}
