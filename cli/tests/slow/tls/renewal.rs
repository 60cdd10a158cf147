//! Certificates and tokens that are replaced while programs run, and certificates that cannot be used.

use std::fs;
use std::io::Write;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    date_time_ymd,
};

use crate::program::{TestDir, wait_until};

const NODE: &str = "--tls-cert node.pem --tls-key node.key";
const CLIENT: &str = "--tls always --tls-ca ca.pem";

type Change = fn(&mut CertificateParams);

const EXPIRED: Change = |params| params.not_after = date_time_ymd(2020, 1, 2);
const FLAWS: [(Change, &str); 5] = [
    (EXPIRED, "node.pem expired on 2020-01-02 00:00:00 UTC"),
    (|params| params.not_before = date_time_ymd(2200, 1, 2), "node.pem is not valid before 2200-01-02"),
    (|params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained), "node.pem is that of an authority"),
    (
        |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth],
        "node.pem is not for servers",
    ),
    (|params| params.subject_alt_names.clear(), "node.pem names no host"),
];

/// Writes a new authority to ca.pem. The result issues NAME.pem and NAME.key.
fn authority(dir: &TestDir) -> impl Fn(&str, Change) {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "authority");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    fs::write(dir.path("ca.pem"), issuer.pem()).unwrap();
    move |name, change| {
        let (mut params, key) =
            (CertificateParams::new(["127.0.0.1".to_owned()]).unwrap(), KeyPair::generate().unwrap());
        params.is_ca = IsCa::ExplicitNoCa;
        change(&mut params);
        fs::write(dir.path(&format!("{name}.pem")), params.signed_by(&key, &issuer).unwrap().pem()).unwrap();
        fs::write(dir.path(&format!("{name}.key")), key.serialize_pem()).unwrap();
    }
}

/// NC-TLS-013
#[test]
fn sighup_loads_a_renewed_certificate_and_keeps_it_if_the_next_is_bad() {
    let dir = TestDir::new();
    let issue = authority(&dir);
    issue("node", EXPIRED);
    let (mut node, at) = dir.serve(NODE);
    let list = || dir.run(&format!("ls {at} {CLIENT}"));
    let refused = list().code(1).stderr;
    assert!(refused.contains("the peer's certificate expired on 2020-01-02"), "{refused}");
    issue("node", |_| {});
    node.signal("HUP");
    node.wait_for_line("the certificates were read again");
    list().success();
    let mut is_kept = |why| {
        node.signal("HUP");
        node.wait_for_line_with(&["from before remain in use", why]);
        list().success();
    };
    fs::write(dir.path("node.key"), KeyPair::generate().unwrap().serialize_pem()).unwrap();
    is_kept("does not belong to");
    fs::write(dir.path("node.pem"), "").unwrap();
    is_kept("has no valid certificate");
    for (change, why) in FLAWS {
        issue("node", change);
        is_kept(why);
    }
}

/// NC-TLS-013
#[test]
fn a_receiver_replaces_its_expired_certificate_and_outlives_a_new_authority() {
    let dir = TestDir::new();
    let issue = authority(&dir);
    issue("node", |_| {});
    issue("me", EXPIRED);
    let (mut node, at) = dir.serve(&format!("{NODE} --tls-ca ca.pem"));
    let options = format!("{CLIENT} --tls-cert me.pem --tls-key me.key");
    let mut receiver = dir.spawn(&format!("recv {at}/app --from earliest --count 2 {options}"));
    receiver.wait_for_line("me.pem expired");
    issue("me", |_| {});
    dir.run_with_stdin("send app", b"one\n").success();
    receiver.wait_for_stdout(4);
    let issue = authority(&dir);
    issue("node", |_| {});
    issue("me", |_| {});
    node.signal("HUP");
    node.wait_for_line("the certificates were read again");
    dir.run_with_stdin(&format!("send {at}/app {options}"), b"two\n").success();
    assert_eq!(receiver.wait().success().lines(), ["one", "two"]);
}

#[test]
fn an_unusable_certificate_is_explained_at_the_start() {
    let dir = TestDir::new();
    let issue = authority(&dir);
    for (change, why) in FLAWS {
        issue("node", change);
        let (mut node, _) = dir.serve(NODE);
        node.wait_for_line(why);
        node.kill();
    }
    let pem = |label| format!("-----BEGIN {label}-----\nAAAA\n-----END {label}-----\n");
    for (file, contents, why) in [
        ("node.key", KeyPair::generate().unwrap().serialize_pem(), "node.key does not belong to"),
        ("node.pem", pem("CERTIFICATE"), "node.pem is damaged"),
        ("node.key", pem("PRIVATE KEY"), "node.key is damaged"),
        ("node.key", pem("ENCRYPTED PRIVATE KEY"), "passphrase"),
    ] {
        fs::write(dir.path(file), contents).unwrap();
        let error = dir.run(&format!("serve --listen 127.0.0.1:0 {NODE}")).code(1).stderr;
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn clients_read_their_token_file_again_before_they_give_up() {
    let dir = TestDir::new();
    let write = |file, token: &str| fs::write(dir.path(file), token).unwrap();
    write("node", "the old token");
    write("client", "the old token");
    let (mut node, at) = dir.serve("--token-file node");
    let (sender, mut input) = dir.spawn_piped(&format!("send {at}/app --token-file client"));
    let clients = [
        dir.spawn(&format!("recv {at}/app --from earliest --token-file client")),
        dir.spawn(&format!("recv {at}/a*p --from earliest --token-file client")),
        dir.spawn(&format!("work {at}/app --token-file client -- tee -a done")),
    ];
    let mut arrives = |line: &str| {
        writeln!(input, "{line}").unwrap();
        let outputs =
            || [clients[0].stdout(), clients[1].stdout(), fs::read(dir.path("done")).unwrap_or_default()];
        wait_until(line, || {
            outputs().iter().all(|output| String::from_utf8_lossy(output).contains(line)).then_some(())
        });
    };
    arrives("one");
    let new = dir.run("token").success().lines().concat();
    write("client", &format!("the old token\n{new}\n"));
    write("node", &new);
    node.signal("HUP");
    node.wait_for_line("the tokens were read again");
    arrives("two");
    dir.run(&format!("ls {at} --token-file client")).success();
    drop(input);
    sender.wait().success();
    write("node", "a token that no client has");
    node.signal("HUP");
    for client in clients {
        assert!(client.wait().code(1).stderr.contains("wrong token"));
    }
}
