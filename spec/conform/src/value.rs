//! Values of fields, and the items that consist of them: frames, records and messages.

use std::fmt;

/// The value of the word `none`: no offset, or no key.
pub(crate) const NONE: u64 = u64::MAX;
/// Longer values are cut in messages.
const SHOWN_BYTES: usize = 80;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    Number(u64),
    Bytes(Vec<u8>),
}

impl Value {
    pub(crate) fn number(&self) -> Result<u64, String> {
        match self {
            Value::Number(number) => Ok(*number),
            Value::Bytes(_) => Err(format!("{self} is not a number")),
        }
    }

    pub(crate) fn bytes(&self) -> Result<&[u8], String> {
        match self {
            Value::Bytes(bytes) => Ok(bytes),
            Value::Number(_) => Err(format!("{self} is not a string of bytes")),
        }
    }

    pub(crate) fn is_true(&self) -> bool {
        match self {
            Value::Number(number) => *number != 0,
            Value::Bytes(bytes) => !bytes.is_empty(),
        }
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Value {
        Value::Number(number)
    }
}

impl From<&[u8]> for Value {
    fn from(bytes: &[u8]) -> Value {
        Value::Bytes(bytes.to_vec())
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Value {
        text.as_bytes().into()
    }
}

impl fmt::Display for Value {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = match self {
            Value::Number(NONE) => return write!(out, "none"),
            Value::Number(number) => return write!(out, "{number}"),
            Value::Bytes(bytes) => bytes,
        };
        let shown = &bytes[..bytes.len().min(SHOWN_BYTES)];
        if shown.iter().all(|byte| (b' '..=b'~').contains(byte)) {
            write!(out, "\"{}\"", String::from_utf8_lossy(shown))?;
        } else {
            write!(out, "x\"{}\"", hex(shown, ""))?;
        }
        if shown.len() < bytes.len() {
            write!(out, "... ({} bytes)", bytes.len())?;
        }
        Ok(())
    }
}

pub(crate) fn hex(bytes: &[u8], separator: &str) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(separator)
}

/// A frame, a record or a message, as a name with fields.
#[derive(Clone, Debug)]
pub(crate) struct Item {
    pub(crate) name: &'static str,
    pub(crate) fields: Vec<(&'static str, Value)>,
}

impl Item {
    pub(crate) fn new(name: &'static str) -> Item {
        Item { name, fields: Vec::new() }
    }

    /// Adds a field unless the item has it, so that a case can override any computed value.
    pub(crate) fn with(mut self, field: &'static str, value: impl Into<Value>) -> Item {
        if !self.has(field) {
            self.fields.push((field, value.into()));
        }
        self
    }

    pub(crate) fn has(&self, field: &str) -> bool {
        self.fields.iter().any(|(name, _)| *name == field)
    }

    pub(crate) fn take(&mut self, field: &str) -> Option<Value> {
        let index = self.fields.iter().position(|(name, _)| *name == field)?;
        Some(self.fields.remove(index).1)
    }

    pub(crate) fn get(&self, field: &str) -> Result<&Value, String> {
        let found = self.fields.iter().find(|(name, _)| *name == field);
        found.map(|(_, value)| value).ok_or_else(|| format!("{} has no field {field}", self.name))
    }

    pub(crate) fn number(&self, field: &str) -> Result<u64, String> {
        self.get(field)?.number()
    }

    pub(crate) fn bytes(&self, field: &str) -> Result<&[u8], String> {
        self.get(field)?.bytes()
    }
}
