//! Wrong command lines, missing servers and streams, credentials and TLS.

use std::fs;

use netchan_suite::NatsServer;

use super::{Shop, assert_says};
use crate::program::{Output, TestDir};

/// Publishes a new record with all logging on, and checks that no secret shows.
fn publish(dir: &TestDir, variables: &str, to: &str) -> Output {
    let script = format!(
        "echo a | netchan send out --listen none; {variables} netchan -vvv --log async_nats=trace bridge out {to} --no-follow"
    );
    let output = dir.spawn_command(dir.shell(&script)).wait();
    assert!(!output.stderr.contains("s3cret") && !output.stderr.contains(SEED), "{}", output.stderr);
    output
}

/// An NKey whose private key is 32 zeros.
const SEED: &str = "SUAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAEQ";
const PUBLIC: &str = "UA5WUJ54Z23KILLCUOUNAKTPBVZWKMQVO4O6EQ5GHLAERIMLLHNCTYM5";

#[test]
fn mistakes_are_named() {
    let Some(mut shop) = Shop::open() else { return };
    shop.send("out", "a");
    for (args, code, part) in [
        ("out in", 1, "one of FROM and TO"),
        ("NATS/a NATS/b", 1, "one of FROM and TO"),
        ("out NATS", 1, "no subject"),
        ("out NATS/a.*", 1, "wildcard"),
        ("NATS/a..b in", 1, "invalid subject"),
        ("out NATS/a --queue q", 2, "from NATS"),
        ("NATS/a in --no-follow", 2, "need --stream"),
        ("NATS/a in --site b", 2, "needs --stream"),
        ("NATS/shop.a in --stream SHOP --domain none", 1, "domain none"),
        ("out NATS/a --stream NONE", 1, "no stream NONE"),
        ("NATS/a in --stream a.b", 1, "invalid stream name"),
        ("out NATS/a --stream SHOP", 1, "has the subjects"),
        ("NATS/a in --stream SHOP", 1, "has the subjects"),
        ("none NATS/a --no-follow", 1, "channel"),
    ] {
        assert_says(shop.spawn(args).wait(), code, part);
    }
    shop.dir.run("info in").code(1);
    shop.server.stop("KILL");
    assert_says(shop.sync("out NATS/shop.a"), 1, "cannot connect to the NATS server");
    let mut patient = shop.spawn("out NATS/a --no-follow --wait 3m");
    patient.wait_for_line("retrying");
    shop.start_again();
    patient.wait().success();
}

#[test]
fn credentials_come_from_the_environment_and_are_never_printed() {
    let dir = TestDir::new();
    fs::write(dir.path("seed"), SEED).unwrap();
    for (config, variables) in [
        ("token: s3cret", "NATS_TOKEN=s3cret"),
        ("user: me, password: s3cret", "NATS_USER=me NATS_PASSWORD=s3cret"),
        (&format!("users: [{{ nkey: {PUBLIC} }}]"), "NATS_NKEY=seed"),
    ] {
        let Some(server) = NatsServer::with_config(&format!("authorization {{ timeout: 60, {config} }}"))
        else {
            return;
        };
        let to = server.url() + "/a";
        publish(&dir, variables, &to).success();
        assert_says(publish(&dir, "NATS_TOKEN=s3cret2", &to), 1, "authorization violation");
        assert_says(publish(&dir, "", &to.replace("//", "//me:s3cret/x@")), 1, "set NATS_TOKEN");
    }
}

#[test]
fn a_refused_subject_is_an_error_and_does_not_move_the_cursor() {
    let config = "no_auth_user: me, authorization { users: [{ user: me, password: x, permissions: { publish: a, subscribe: a } }] }";
    let (Some(server), dir) = (NatsServer::with_config(config), TestDir::new()) else { return };
    assert_says(publish(&dir, "", &(server.url() + "/b --cursor c")), 1, "iolation");
    assert_says(publish(&dir, "", &(server.url() + "/a --cursor c")), 0, "2 records passed");
    assert_says(dir.run(&format!("bridge {}/b in", server.url())), 1, "iolation");
}

#[test]
fn tls_checks_both_certificates() {
    let (Some(plain), dir) = (NatsServer::with_config(""), TestDir::new()) else { return };
    assert_says(publish(&dir, "", &(plain.url() + "/a --stream S")), 1, "JetStream is not enabled");
    publish(&dir, "", &(plain.url().replace("nats:", "tls:") + "/a")).code(1);

    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let (cert, key) = (dir.path("cert"), dir.path("key"));
    fs::write(&cert, own.cert.pem()).unwrap();
    fs::write(&key, own.signing_key.serialize_pem()).unwrap();
    let config = format!(
        "tls {{ cert_file: {cert:?}, key_file: {key:?}, ca_file: {cert:?}, verify: true, timeout: 60 }}"
    );
    let server = NatsServer::with_config(&config).unwrap();
    let to = server.url().replace("nats:", "tls:") + "/a";
    publish(&dir, "NATS_CA=cert NATS_CERT=cert NATS_KEY=key", &to).success();
    assert_says(publish(&dir, "NATS_CERT=cert NATS_KEY=key", &to), 1, "certificate");
    publish(&dir, "NATS_CA=cert", &to).code(1);
}

#[test]
fn bridges_end_when_the_server_has_got_other_credentials() {
    let (Some(mut server), dir) = (NatsServer::with_config(""), TestDir::new()) else { return };
    dir.run("create out").success();
    let mut bridges = ["NATS/a in --data-dir other", "out NATS/b"]
        .map(|route| dir.spawn(&format!("-v bridge {}", route.replace("NATS", &server.url()))));
    bridges.iter_mut().for_each(|bridge| drop(bridge.wait_for_line("bridging")));
    server.stop("TERM");
    server.set_config("authorization { token: s3cret }");
    server.start_again();
    dir.run_with_stdin("send out --listen none", b"a\n").success();
    for bridge in bridges {
        assert_says(bridge.wait(), 1, "authorization violation");
    }
}

#[test]
fn tls_can_begin_before_the_greeting() {
    let (dir, silent) = (TestDir::new(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    fs::write(dir.path("cert"), own.cert.pem()).unwrap();
    let mut command = dir.netchan(&format!("bridge tls://{}/a in", silent.local_addr().unwrap()));
    command.envs([("NATS_TLS_FIRST", "true"), ("NATS_CA", "cert")]);
    let (_bridge, mut first) = (dir.spawn_command(command), [0; 2]);
    std::io::Read::read_exact(&mut silent.accept().unwrap().0, &mut first).unwrap();
    assert_eq!(first, [0x16, 0x03], "a TLS handshake");
}
