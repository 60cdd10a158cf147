//! Codecs: values, and bytes that are not valid values.

use std::collections::BTreeMap;

use bytes::Bytes;
use netchan_node::typed::{Cbor, Codec, CodecError, Json, MessagePack, Postcard, Raw};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Reading {
    at: i64,
    place: String,
    values: Vec<f32>,
    tags: BTreeMap<String, Option<u8>>,
}

fn reading() -> Reading {
    Reading {
        at: -5,
        place: "roof".into(),
        values: vec![0.5, -1.25, f32::MAX],
        tags: BTreeMap::from([("dry".into(), None), ("level".into(), Some(7))]),
    }
}

fn bytes(codec: &impl Codec<Reading>) -> Vec<u8> {
    let mut bytes = b"before".to_vec();
    codec.encode(&reading(), &mut bytes).unwrap();
    assert_eq!(&bytes[..6], b"before", "{}: what is there stays", Codec::<Reading>::name(codec));
    bytes.split_off(6)
}

fn holds(codec: impl Codec<Reading>) {
    let good = bytes(&codec);
    let name = codec.name();
    assert_eq!(codec.decode(&good.clone().into()), Ok(reading()), "{name}");
    for len in 0..good.len() {
        assert!(codec.decode(&Bytes::copy_from_slice(&good[..len])).is_err(), "{name} cut to {len}");
    }
    let more = [&good[..], b"x"].concat();
    assert!(codec.decode(&more.into()).is_err(), "{name} with something after it");
    // Any bytes: a value or an error, but no panic.
    for bit in 0..good.len() * 8 {
        let mut bad = good.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        let _ = codec.decode(&bad.into());
    }
    for byte in 0..=255 {
        let _ = codec.decode(&vec![byte; 1000].into());
    }
}

/// NC-VAL-017
#[test]
fn codecs_have_the_names_and_formats_of_the_spec() {
    #[derive(Serialize, Deserialize)]
    struct Small {
        a: u8,
    }
    fn encoded(codec: &impl Codec<Small>) -> (String, Vec<u8>) {
        let mut bytes = Vec::new();
        codec.encode(&Small { a: 1 }, &mut bytes).unwrap();
        (codec.name().to_owned(), bytes)
    }
    assert_eq!(encoded(&Json), ("json".to_owned(), br#"{"a":1}"#.to_vec()));
    assert_eq!(encoded(&Cbor), ("cbor".to_owned(), vec![0xa1, 0x61, b'a', 1]));
    assert_eq!(encoded(&MessagePack), ("messagepack".to_owned(), vec![0x81, 0xa1, b'a', 1]));
    assert_eq!(encoded(&Postcard), ("postcard".to_owned(), vec![1]));
    assert_eq!(Codec::<Bytes>::name(&Raw), "raw");
}

#[test]
fn each_codec_decodes_exactly_what_it_encoded() {
    holds(Postcard);
    holds(Json);
    holds(MessagePack);
    holds(Cbor);
}

#[test]
fn self_describing_codecs_write_field_names() {
    for written in [bytes(&Json), bytes(&MessagePack), bytes(&Cbor)] {
        assert!(written.windows(5).any(|window| window == b"place"));
    }
    assert_eq!(bytes(&Postcard).len(), 1 + 5 + 1 + 12 + 1 + (4 + 1) + (6 + 2));
}

#[test]
fn json_refuses_floats_that_it_would_store_as_null() {
    for float in [f32::NAN, f32::INFINITY, f32::NEG_INFINITY] {
        let refused = Json.encode(&Reading { values: vec![1.0, float], ..reading() }, &mut Vec::new());
        assert!(refused.unwrap_err().to_string().contains("NaN"));
        assert!(Json.encode(&Some(f64::from(float)), &mut Vec::new()).is_err());
    }
    Json.encode(&(None::<f64>, f64::MAX), &mut Vec::new()).unwrap();
}

#[test]
fn postcard_says_in_words_why_it_fails() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        reading: Reading,
    }
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Number(u8),
    }
    fn why<T: std::fmt::Debug + 'static>(codec: &dyn Codec<T>, bytes: &'static [u8]) -> String {
        codec.decode(&Bytes::from_static(bytes)).unwrap_err().to_string()
    }
    assert!(why::<String>(&Postcard, b"\x05ab").contains("the bytes end before the value"));
    assert!(why::<String>(&Postcard, b"\x01\xff").contains("UTF-8"));
    assert!(why::<u16>(&Postcard, b"\xff\xff\x7f").contains("too large"));
    assert!(why::<Untagged>(&Postcard, b"\x01").contains("such as JSON"));
    let refused = Postcard.encode(&Flat { reading: reading() }, &mut Vec::new()).unwrap_err();
    assert!(refused.to_string().contains("such as JSON"), "{refused}");
}

/// A false length allocates no memory, and nesting does not overflow the stack.
#[test]
fn false_lengths_and_deep_nesting_are_errors() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Tree(Vec<Tree>);
    let lists = |codec: &dyn Codec<Vec<u64>>, bytes: &[u8]| codec.decode(&Bytes::copy_from_slice(bytes));
    assert!(lists(&Postcard, &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1]).is_err());
    assert!(lists(&MessagePack, &[0xdd, 0xff, 0xff, 0xff, 0xff]).is_err());
    assert!(lists(&Cbor, &[0x9b, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff]).is_err());
    let nested = |codec: &dyn Codec<Tree>, open: &[u8], close: &[u8]| {
        codec.decode(
            &[open.repeat(99), close.to_vec(), b"]".repeat(open.len() * 99 * usize::from(open == b"["))]
                .concat()
                .into(),
        )
    };
    assert!(nested(&Json, b"[", b"[]").is_ok());
    assert!(nested(&MessagePack, &[0x91], &[0x90]).is_ok());
    assert!(nested(&Cbor, &[0x81], &[0x80]).is_ok());
    let trees = |codec: &dyn Codec<Tree>, byte: u8| codec.decode(&vec![byte; 1 << 20].into());
    assert!(trees(&Json, b'[').is_err());
    assert!(trees(&MessagePack, 0x91).is_err());
    assert!(trees(&Cbor, 0x81).is_err());
}

#[test]
fn values_that_a_codec_cannot_encode_are_errors() {
    let no_text_for_a_key = BTreeMap::from([(vec![1u8], 2u8)]);
    let error: CodecError = Json.encode(&no_text_for_a_key, &mut Vec::new()).unwrap_err();
    assert!(error.to_string().contains("key"), "{error}");
}

#[test]
fn raw_bytes_are_not_copied_when_decoded() {
    let bytes = Bytes::from_static(b"as they are");
    let decoded: Bytes = Raw.decode(&bytes).unwrap();
    assert_eq!(decoded.as_ptr(), bytes.as_ptr());
    let mut into = Vec::new();
    Raw.encode(&bytes, &mut into).unwrap();
    assert_eq!(Codec::<Vec<u8>>::decode(&Raw, &into.into()), Ok(b"as they are".to_vec()));
}
