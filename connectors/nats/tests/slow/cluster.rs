//! A cluster whose servers restart.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::fixture::{Channel, JETSTREAM, Site, wait_until};
use crate::ports::free_address;
use crate::server::NatsServer;

/// Returns null if there is no answer soon, as during an election.
async fn ask(site: &Site, verb: &str, body: Value) -> Value {
    let request = site.client.request(format!("$JS.API.STREAM.{verb}.S"), body.to_string().into());
    let answer = timeout(Duration::from_secs(2), request).await.ok().and_then(Result::ok);
    answer.map_or(Value::Null, |answer| serde_json::from_slice(&answer.payload).unwrap())
}

#[tokio::test]
async fn bridges_outlast_a_restart_of_the_only_server_with_their_stream() {
    let addresses = [(); 3].map(|()| free_address());
    let (routes, mut sites) = (addresses.map(|address| format!("nats://{address}")), Vec::new());
    for (number, address) in addresses.iter().enumerate() {
        let cluster = format!(r#"cluster {{ name: c, listen: "{address}", routes: {routes:?} }}"#);
        let config = format!("{JETSTREAM}, server_name: n{number}, server_tags: [t{number}], {cluster}");
        let Some(server) = NatsServer::with_config(&config) else { return };
        sites.push(Site::connect(server).await);
    }
    let [site, _, holder] = &mut sites[..] else { unreachable!() };
    let stream = json!({ "name": "S", "subjects": ["s"], "placement": { "tags": ["t2"] } });
    wait_until(async || ask(site, "CREATE", stream.clone()).await["state"].is_object()).await;

    let (out, back) = (Channel::with("1").await, Channel::new().await);
    let restart = async {
        wait_until(async || back.words().await == "1").await;
        holder.server.stop("INT");
        out.send("2").await;
        wait_until(async || ask(site, "INFO", json!({})).await["error"]["err_code"] == 10118).await;
        // A bridge may first wait ten seconds for an answer.
        sleep(Duration::from_secs(15)).await;
        holder.server.start_again();
        wait_until(async || back.words().await == "1 2").await;
    };
    tokio::select! {
        () = restart => {}
        ended = site.write(out.bridge("s").follow(true)) => panic!("{ended:?}"),
        ended = site.read(back.bridge("s").follow(true)) => panic!("{ended:?}"),
    }
}
