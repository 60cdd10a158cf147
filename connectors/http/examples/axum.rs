//! An axum application that logs its orders to a channel, and mounts the node below `/netchan`.
//!
//! Run `NETCHAN_TOKEN=secret cargo run -p netchan-http --example axum`, open <http://127.0.0.1:3000/netchan/>, enter the token, and send an order:
//! `curl -d 'one coffee' http://127.0.0.1:3000/order`.

use std::error::Error;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use netchan::{Node, Sender};
use netchan_http::Service;
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let token = std::env::var("NETCHAN_TOKEN").map_err(|_| "set NETCHAN_TOKEN")?;
    let listener = TcpListener::bind("127.0.0.1:3000").await?;
    println!("the node's page is at http://{}/netchan/", listener.local_addr()?);
    serve(listener, &token, async { drop(tokio::signal::ctrl_c().await) }).await
}

async fn serve(
    listener: TcpListener,
    token: &str,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), Box<dyn Error>> {
    let data = tempfile::tempdir()?;
    let node = Node::builder().data_dir(data.path()).token(token).start().await?;
    let channels = Service::builder(&node).open()?;
    let app = Router::new()
        .route("/order", post(order))
        .with_state(node.sender("orders").open().await?)
        .nest_service("/netchan", channels.clone());
    let stopped = async move {
        stop.await;
        channels.end_live_reads(); // axum waits for all responses
    };
    axum::serve(listener, app).with_graceful_shutdown(stopped).await?;
    node.shutdown(Duration::from_secs(2)).await?.into_result()?;
    Ok(())
}

async fn order(State(orders): State<Sender>, order: String) -> StatusCode {
    orders.append([order]).await.map_or(StatusCode::SERVICE_UNAVAILABLE, |_| StatusCode::CREATED)
}

#[tokio::test]
async fn an_order_reaches_a_live_reader_that_does_not_delay_the_stop() {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, (stop, stopped)) = (listener.local_addr().unwrap(), tokio::sync::oneshot::channel());
    let ask = async |request: &str, expected: &str| {
        let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut lines = BufReader::new(stream).lines();
        while lines.next_line().await.unwrap().unwrap() != expected {}
        lines
    };
    let client = async {
        drop(ask("POST /order HTTP/1.0\r\nContent-Length: 3\r\n\r\ntea", "HTTP/1.0 201 Created").await);
        let line = "GET /netchan/v1/stream/orders?offset=-1&live=sse&format=lines HTTP/1.0";
        let reader = ask(&format!("{line}\r\nAuthorization: Bearer secret\r\n\r\n"), "data:tea").await;
        stop.send(()).unwrap();
        reader
    };
    tokio::join!(serve(listener, "secret", async { stopped.await.unwrap() }), client).0.unwrap();
}
