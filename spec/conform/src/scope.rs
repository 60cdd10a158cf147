//! The variables of a case, and the values of expressions: also frames, batches and messages, valid or not.

use std::collections::HashMap;

use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};

use crate::decode::{NO_KEY, TAGGED, crc};
use crate::layouts::{TABLES, parameters};
use crate::syntax::{Arguments, Expression, Named, Relation};
use crate::value::Value::{Bytes, Number};
use crate::value::{Item, NONE, Value, hex};

pub(crate) fn hmac(key: &[u8], bytes: &[u8]) -> Result<Vec<u8>, String> {
    let hmac = Hmac::<Sha256>::new_from_slice(key).map_err(|error| error.to_string())?;
    Ok(hmac.chain_update(bytes).finalize().into_bytes().to_vec())
}

#[derive(Default)]
pub(crate) struct Scope(HashMap<&'static str, Value>);

impl Scope {
    pub(crate) fn set(&mut self, name: &'static str, value: impl Into<Value>) {
        self.0.insert(name, value.into());
    }

    pub(crate) fn get(&self, name: &str) -> Result<&Value, String> {
        self.0.get(name).ok_or_else(|| format!("${name} is not set"))
    }

    pub(crate) fn evaluate(&self, expression: &Expression) -> Result<Value, String> {
        Ok(match expression {
            Expression::Literal(value) => value.clone(),
            Expression::Word("none") => Number(NONE),
            Expression::Word(code) => Number(TABLES.codes.number(code)?),
            Expression::Variable(name) => self.get(name)?.clone(),
            Expression::Capture(name) => return Err(format!("?{name} is only allowed after `expect`")),
            Expression::Call(name, arguments) => Bytes(self.call(name, arguments)?),
            Expression::Binary(left, sign, right) => {
                match (self.evaluate(left)?, sign, self.evaluate(right)?) {
                    (Number(left), '+', Number(right)) => Number(left.wrapping_add(right)),
                    (Number(left), '&', Number(right)) => Number(left & right),
                    (Bytes(left), '+', Bytes(right)) => Bytes([left, right].concat()),
                    (Bytes(left), '*', Number(right)) => Bytes(left.repeat(right as usize)),
                    (left, _, right) => return Err(format!("{left}{sign}{right} has no value")),
                }
            }
        })
    }

    pub(crate) fn evaluate_all(&self, expressions: &[Expression]) -> Result<Vec<Value>, String> {
        expressions.iter().map(|expression| self.evaluate(expression)).collect()
    }

    pub(crate) fn item(&self, name: &'static str, fields: &[Named]) -> Result<Item, String> {
        fields.iter().try_fold(Item::new(name), |item, (field, relation, value)| {
            ensure!(*relation == Relation::Equal, "{field} can only be compared after `expect`");
            Ok(item.with(field, self.evaluate(value)?))
        })
    }

    /// Compares an item's fields to patterns, and sets the variables that these capture.
    pub(crate) fn matches(&mut self, item: &Item, patterns: &[Named]) -> Result<bool, String> {
        for (field, relation, pattern) in patterns {
            if !self.holds(item.get(field)?, *relation, pattern)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn holds(&mut self, found: &Value, relation: Relation, pattern: &Expression) -> Result<bool, String> {
        Ok(match (relation, pattern) {
            (_, Expression::Capture(name)) => {
                self.set(name, found.clone());
                true
            }
            (Relation::Equal, Expression::Binary(left, '|', right)) => {
                self.holds(found, relation, left)? || self.holds(found, relation, right)?
            }
            (Relation::Equal, _) => *found == self.evaluate(pattern)?,
            (Relation::Different, _) => *found != self.evaluate(pattern)?,
            (Relation::AtLeast, _) => found.number()? >= self.evaluate(pattern)?.number()?,
        })
    }

    fn call(&self, name: &'static str, arguments: &Arguments) -> Result<Vec<u8>, String> {
        let item = self.item(name, &arguments.named)?;
        match (name, &self.evaluate_all(&arguments.positional)?[..]) {
            ("random", [Number(size)]) => {
                let mut bytes = vec![0; *size as usize];
                getrandom::fill(&mut bytes).map_err(|error| format!("cannot get random bytes: {error}"))?;
                Ok(bytes)
            }
            ("hex", [Bytes(bytes)]) => Ok(hex(bytes, "").into_bytes()),
            ("first", [Number(size), Bytes(bytes)]) => Ok(bytes[..bytes.len().min(*size as usize)].to_vec()),
            ("parameter", [Number(id), Bytes(bytes)]) => {
                let found = parameters(bytes).into_iter().flatten().find(|(other, _)| other == id);
                Ok(found.map(|(_, value)| value.to_vec()).unwrap_or_default())
            }
            ("sha256", [Bytes(bytes)]) => Ok(Sha256::digest(bytes).to_vec()),
            ("hmac", [Bytes(key), Bytes(bytes)]) => hmac(key, bytes),
            ("BATCH", payloads) => self.batch(item, payloads),
            ("RECORD", []) => self.record(item),
            (_, []) if TABLES.messages.number(name).is_ok() => self.message(item),
            (_, []) => self.encode(item),
            _ => Err(format!("{name} does not take these arguments")),
        }
    }

    /// Adds the defaults of the item's layout.
    pub(crate) fn complete(&self, mut item: Item) -> Result<Item, String> {
        for field in &TABLES.layout(item.name)?.fields {
            if !item.has(field.name) {
                item = item.with(field.name, self.evaluate(&field.default)?);
            }
        }
        Ok(item)
    }

    pub(crate) fn encode(&self, item: Item) -> Result<Vec<u8>, String> {
        TABLES.layout(item.name)?.encode(&self.complete(item)?)
    }

    pub(crate) fn frame(&self, mut frame: Item) -> Result<Vec<u8>, String> {
        let frame_type = TABLES.layout(frame.name)?.frame_type.ok_or("only frames can be sent")?;
        let of_header =
            frame.fields.extract_if(.., |(name, _)| *name == "stream" || name.starts_with("header."));
        let header = Item { name: "FRAME_HEADER", fields: of_header.collect() };
        let size = frame.take("resize");
        let mut payload = self.encode(frame)?;
        if let Some(size) = size {
            payload.resize(size.number()? as usize, 0);
        }
        let header = header.with("header.len", payload.len() as u64).with("header.type", frame_type);
        let header_crc = crc(&self.encode(header.clone())?[..12]);
        Ok([self.encode(header.with("header.crc", header_crc))?, payload].concat())
    }

    pub(crate) fn batch(&self, mut header: Item, payloads: &[Value]) -> Result<Vec<u8>, String> {
        let seed = header.take("seed").unwrap_or(self.get("seed")?.clone());
        let padding = header.take("padding").map_or(Ok(0), |byte| byte.number())?;
        let mut body = header.take("body").unwrap_or("".into()).bytes()?.to_vec();
        for (payload, delta) in payloads.iter().zip(0u64..) {
            body.extend(
                self.record(Item::new("RECORD").with("delta", delta).with("payload", payload.clone()))?,
            );
        }
        let header = header.with("base", 0).with("count", payloads.len() as u64);
        let (base, count) = (header.number("base")?, header.number("count")?);
        let header = header
            .with("length", body.len() as u64)
            .with("body_crc", crc(&body))
            .with("time", self.get("time")?.number()?.wrapping_add(base))
            .with("last_delta", count.saturating_sub(1))
            .with("span", count);
        let header_crc = crc(&[seed.bytes()?, &self.encode(header.clone())?[8..]].concat());
        body.resize(body.len().next_multiple_of(8), padding as u8);
        Ok([self.encode(header.with("header_crc", header_crc))?, body].concat())
    }

    pub(crate) fn record(&self, mut record: Item) -> Result<Vec<u8>, String> {
        let (tagged, content) = if record.has("key") || record.has("headers") {
            (TAGGED, self.take_tags(&mut record)?)
        } else {
            (0, record.take("payload").unwrap_or("".into()).bytes()?.to_vec())
        };
        self.encode(record.with("length", tagged | content.len() as u64).with("content", Bytes(content)))
    }

    pub(crate) fn message(&self, mut message: Item) -> Result<Vec<u8>, String> {
        let (kind, content) = (TABLES.messages.number(message.name)?, self.take_tags(&mut message)?);
        let message = message.with("length", 24 + content.len() as u64).with("kind", kind);
        self.encode(Item { name: "MESSAGE", ..message.with("content", Bytes(content)) })
    }

    /// Removes key, headers and payload from a record or message, and encodes them.
    fn take_tags(&self, item: &mut Item) -> Result<Vec<u8>, String> {
        let key_length = item.bytes("key").map_or(NO_KEY, |key| key.len() as u64);
        let [key, headers, payload] =
            ["key", "headers", "payload"].map(|field| item.take(field).unwrap_or("".into()));
        let tags = Item::new("TAGS")
            .with("key_length", item.take("key_length").unwrap_or(Number(key_length)))
            .with("headers_length", headers.bytes()?.len() as u64)
            .with("content", Bytes([key.bytes()?, headers.bytes()?, payload.bytes()?].concat()));
        self.encode(tags)
    }
}
