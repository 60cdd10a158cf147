//! Calls a runtime through `Adapter` and its helper traits, by the names of 043b9ee.

use netchan::Tokio;
use netchan_node::handles::blocking::Blocks;
use netchan_node::handles::{Adapter, Alarm, Brings, Connects, Running};
use tokio::net::TcpStream;

/// `Blocks` still implies `Adapter`.
fn on_a_thread<A: Blocks>() -> u32 {
    A::block_on(A::blocking(|| 7)).unwrap()
}

#[tokio::test]
async fn an_adapter_runs_tasks_and_timers() {
    assert_eq!(on_a_thread::<netchan_std::Std>(), 7);
    assert_eq!(Tokio::give(async { 7 }).await, 7);
    let mut alarm = Tokio::new().alarm();
    let now = alarm.now();
    std::future::poll_fn(|cx| alarm.poll(Some(now), cx)).await;

    let mut task = Tokio::spawn(Box::pin(async {}));
    assert!(!task.has_ended());
    (&mut task).await;
    assert!(task.has_ended());
}

#[tokio::test]
async fn an_adapter_connects() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let streams = [
        Tokio::bring(TcpStream::connect(address).await.unwrap()).unwrap(),
        Tokio::connects(move || TcpStream::connect(address))().await.unwrap(),
    ];
    for _ in &streams {
        listener.accept().await.unwrap();
    }

    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("socket");
    let _listener = Tokio::listen_socket(&path).unwrap().unwrap();
    Tokio::call_socket(&path).await.unwrap();
}
