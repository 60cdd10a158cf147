//! Models of the queue between senders and the driver: no task waits for ever.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use loom::future::block_on;
use loom::thread;
use netchan_proto::client::parts::Queued;
use netchan_proto::wire::{AckLevel, Note};
use netchan_proto::{AsRecord, ChannelName, ProducerId};

use super::handle::{Publisher, Reached};
use super::queue::{Producer, Refused, SendQueue, closed};
use crate::sync::model;
use crate::wake::{DriverWaker, Mailbox, StreamWaker};

const PRODUCER: ProducerId = ProducerId([7; 16]);

fn queue(next: Option<u64>, limit: usize) -> Arc<SendQueue> {
    Arc::new(SendQueue::new(ChannelName::new("modelled").unwrap(), PRODUCER, next, limit))
}

/// Sends a record as a sender does.
fn send(queue: &Arc<SendQueue>) -> u64 {
    let mut ticket = None;
    block_on(poll_fn(|cx| match queue.push(&"r".as_record(), Some((&mut ticket, cx.waker()))) {
        Ok(sequence) => Poll::Ready(sequence),
        Err(Refused::Full) => Poll::Pending,
        Err(Refused::Never(error)) => panic!("{error}"),
    }))
}

/// Takes and acknowledges records as the driver does, until there were so many.
fn drive(queue: &Arc<SendQueue>, records: u64) {
    let mut taken = 0;
    block_on(poll_fn(|cx| {
        queue.set_driver(cx.waker());
        while let Some(item) = queue.take() {
            let Queued::Batch(batch) = item else { continue };
            taken += batch.len() as u64;
            queue.release(batch.byte_len(), 0);
            queue.acknowledge_until(taken);
        }
        if taken == records { Poll::Ready(()) } else { Poll::Pending }
    }));
}

/// With room for one record at a time: each record wakes the driver, each acknowledgement the sender.
#[test]
fn a_sender_that_waits_for_room_and_the_driver_wake_each_other() {
    model(3, || {
        let queue = queue(Some(0), 1);
        let sending = Arc::clone(&queue);
        let sender = thread::spawn(move || {
            send(&sending);
            let last = send(&sending);
            block_on(Reached::new(sending, Some(last), AckLevel::Durable)).unwrap();
        });
        drive(&queue, 2);
        sender.join().unwrap();
    });
}

/// As a link does, the driver looks at a queue only when its number is in the mailbox.
#[test]
fn each_record_wakes_a_sleeping_publisher() {
    model(3, || {
        let driver = Arc::new(DriverWaker::default());
        let woken = Arc::new(Mailbox::new(&driver));
        let (queue, waker) = (queue(Some(0), 1 << 20), StreamWaker::new(0, &woken));
        queue.set_driver(&Arc::clone(&waker).into());
        assert!(queue.take().is_none());
        let sending = Arc::clone(&queue);
        let sender = thread::spawn(move || [send(&sending), send(&sending)]);
        let mut taken = 0;
        block_on(poll_fn(|cx| {
            driver.set(cx.waker());
            while woken.take().is_some() {
                waker.on_taken();
                while let Some(Queued::Batch(batch)) = queue.take() {
                    taken += batch.len();
                }
            }
            if taken == 2 { Poll::Ready(()) } else { Poll::Pending }
        }));
        sender.join().unwrap();
    });
}

#[test]
fn senders_that_stop_waiting_for_room_do_not_block_others() {
    model(2, || {
        let queue = queue(Some(0), 1);
        let senders: Vec<_> = (0..2)
            .map(|_| {
                let sending = Arc::clone(&queue);
                thread::spawn(move || {
                    let mut ticket = None;
                    let waiting = Some((&mut ticket, Waker::noop()));
                    if sending.push(&"r".as_record(), waiting).is_err() {
                        sending.leave_room(ticket.unwrap());
                        send(&sending);
                    }
                })
            })
            .collect();
        drive(&queue, 2);
        senders.into_iter().for_each(|sender| sender.join().unwrap());
    });
}

#[test]
fn a_sender_waits_until_the_next_sequence_is_known() {
    model(3, || {
        let queue = queue(None, 1 << 20);
        let sending = Arc::clone(&queue);
        let sender = thread::spawn(move || assert_eq!(send(&sending), 5));
        queue.begin(Producer { id: PRODUCER, next_sequence: 5, note: Note::default() });
        let mut taken = false;
        block_on(poll_fn(|cx| {
            queue.set_driver(cx.waker());
            taken |= queue.take().is_some();
            if taken { Poll::Ready(()) } else { Poll::Pending }
        }));
        sender.join().unwrap();
    });
}

/// Closing wakes the driver, and the end of the publisher wakes all waiting tasks.
#[test]
fn closing_wakes_the_driver_and_all_waiting_tasks() {
    model(3, || {
        let queue = queue(Some(0), 1 << 20);
        let publisher = Publisher::new(Arc::clone(&queue));
        let handle = publisher.clone();
        let closing = thread::spawn(move || {
            send(handle.queue());
            let info = handle.info();
            let close = handle.close();
            drop(handle);
            block_on(close).unwrap();
            assert!(block_on(info).is_err());
        });
        drop(publisher);
        let mut taken = 0;
        block_on(poll_fn(|cx| {
            queue.set_driver(cx.waker());
            while let Some(item) = queue.take() {
                let Queued::Batch(batch) = item else { continue };
                taken += batch.len() as u64;
                queue.release(batch.byte_len(), 0);
                queue.acknowledge_until(taken);
            }
            if queue.is_ready_to_close() && queue.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        }));
        queue.end(closed(&queue.name));
        closing.join().unwrap();
        assert_eq!(taken, 1);
    });
}
