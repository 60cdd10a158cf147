//! Models of the wait queues: as long as permits are released, no waiter waits for ever.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use loom::future::block_on;
use loom::thread;

use super::{Budget, Limits, Waiter};
use crate::sync::model;
use crate::wake::DriverWaker;

/// Takes a job permit as a connection does, and releases it.
fn work(budget: &Budget) {
    let driver = Arc::new(DriverWaker::default());
    let waiter = Waiter::new(&driver);
    let permit = block_on(poll_fn(|cx| {
        driver.set(cx.waker());
        budget.take_job(&waiter).map_or(Poll::Pending, Poll::Ready)
    }));
    drop(permit);
    budget.leave(&waiter);
}

/// Three threads want one permit.
#[test]
fn every_waiter_gets_a_job_permit() {
    model(2, || {
        let budget = Budget::new(Limits { jobs: 1, ..Limits::default() });
        for _ in 0..2 {
            let budget = budget.clone();
            thread::spawn(move || work(&budget));
        }
        work(&budget);
    });
}

/// A waiter leaves, perhaps just as it is woken: then the next one is woken.
#[test]
fn a_waiter_that_leaves_passes_the_wake_up_on() {
    model(2, || {
        let budget = Budget::new(Limits { jobs: 1, ..Limits::default() });
        let gone = Waiter::new(&Arc::new(DriverWaker::default()));
        let held = budget.take_job(&gone).unwrap();
        assert!(budget.take_job(&gone).is_none());
        let (other, also) = (budget.clone(), budget.clone());
        thread::spawn(move || work(&other));
        thread::spawn(move || also.leave(&gone));
        drop(held);
        work(&budget);
    });
}

/// The same for the large batch.
#[test]
fn every_waiter_gets_the_large_batch_permit() {
    model(2, || {
        let budget = Budget::new(Limits::default());
        let gone = Waiter::new(&Arc::new(DriverWaker::default()));
        let held = budget.take_large(1, true, &gone).unwrap();
        assert!(budget.take_large(1, true, &gone).is_none());
        let also = budget.clone();
        thread::spawn(move || also.leave_large(&gone));
        let giving = thread::spawn(move || drop(held));
        let driver = Arc::new(DriverWaker::default());
        let waiter = Waiter::new(&driver);
        block_on(poll_fn(|cx| {
            driver.set(cx.waker());
            budget.take_large(1, true, &waiter).map_or(Poll::Pending, |permit| Poll::Ready(drop(permit)))
        }));
        giving.join().unwrap();
    });
}
