//! The tables of `layouts.txt`, and the encoding and decoding of fields by them.

use std::sync::LazyLock;

use crate::syntax::Expression::{self, Call, Literal, Word};
use crate::syntax::{self, Line, Named};
use crate::value::{Item, Value};

pub(crate) static TABLES: LazyLock<Tables> =
    LazyLock::new(|| Tables::parse(include_str!("../layouts.txt")).expect("the embedded layouts are valid"));

#[derive(Default)]
pub(crate) struct Tables {
    layouts: Vec<Layout>,
    pub(crate) messages: Numbers,
    pub(crate) codes: Numbers,
    pub(crate) incidental: Vec<&'static str>,
}

#[derive(Default)]
pub(crate) struct Numbers(Vec<(&'static str, u64)>);

pub(crate) struct Layout {
    pub(crate) name: &'static str,
    pub(crate) place: Place,
    pub(crate) frame_type: Option<u64>,
    pub(crate) fields: Vec<Field>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Place {
    Connection,
    Opening,
    Stream,
    Part,
}

pub(crate) struct Field {
    pub(crate) name: &'static str,
    pub(crate) default: Expression,
    format: Format,
}

/// All sizes are in bytes.
#[derive(Clone, Copy)]
enum Format {
    Integer(usize),
    Flag,
    Fixed(usize),
    Counted { prefix: usize, unit: usize },
    Parameters,
    Rest,
}

impl Tables {
    fn parse(text: &'static str) -> Result<Tables, String> {
        let mut tables = Tables::default();
        for line in syntax::parse("layouts.txt", text)? {
            tables.add(&line).ok_or(line.source)?;
        }
        Ok(tables)
    }

    fn add(&mut self, line: &Line) -> Option<()> {
        let (positional, named) = (&line.arguments.positional[..], &line.arguments.named);
        let place = match line.verb {
            "messages" => return self.messages.add(named),
            "codes" => return self.codes.add(named),
            "incidental" => {
                for name in positional {
                    let Word(name) = name else { return None };
                    self.incidental.push(name);
                }
                return Some(());
            }
            "connection" => Place::Connection,
            "opening" => Place::Opening,
            "stream" => Place::Stream,
            "part" => Place::Part,
            _ => return None,
        };
        let (name, frame_type) = match positional {
            [Word(name)] => (name, None),
            [Word(name), Literal(Value::Number(number))] => (name, Some(*number)),
            _ => return None,
        };
        let fields = named.iter().map(Field::parse).collect::<Option<_>>()?;
        self.layouts.push(Layout { name, place, frame_type, fields });
        Some(())
    }

    pub(crate) fn layout(&self, name: &str) -> Result<&Layout, String> {
        self.layouts.iter().find(|layout| layout.name == name).ok_or_else(|| format!("{name} has no layout"))
    }

    pub(crate) fn frame(&self, frame_type: u64) -> Option<&Layout> {
        self.layouts.iter().find(|layout| layout.frame_type == Some(frame_type))
    }

    /// Records and messages belong to a stream.
    pub(crate) fn place(&self, name: &str) -> Place {
        match self.layout(name) {
            Ok(layout) if layout.place != Place::Part => layout.place,
            _ => Place::Stream,
        }
    }

    /// Writes an item as a case would.
    pub(crate) fn describe(&self, item: &Item) -> String {
        let mut text = item.name.to_owned();
        for (field, value) in &item.fields {
            match (*field, value.number().ok().and_then(|code| self.codes.name(code))) {
                ("code", Some(code)) => text += &format!(" code={code}"),
                ("range", _) => {}
                ("zero" | "parameters", _) if !value.is_true() => {}
                _ => text += &format!(" {field}={value}"),
            }
        }
        text
    }
}

impl Numbers {
    fn add(&mut self, named: &[Named]) -> Option<()> {
        for (name, _, number) in named {
            let Literal(Value::Number(number)) = number else { return None };
            self.0.push((name, *number));
        }
        Some(())
    }

    pub(crate) fn number(&self, name: &str) -> Result<u64, String> {
        let found = self.0.iter().find(|(other, _)| *other == name);
        found.map(|(_, number)| *number).ok_or_else(|| format!("{name} is not defined"))
    }

    pub(crate) fn name(&self, number: u64) -> Option<&'static str> {
        self.0.iter().find(|(_, other)| *other == number).map(|(name, _)| *name)
    }
}

impl Layout {
    /// Encodes an item that has all fields.
    pub(crate) fn encode(&self, item: &Item) -> Result<Vec<u8>, String> {
        let is_known = |name| self.fields.iter().any(|field| field.name == name);
        if let Some((name, _)) = item.fields.iter().find(|(name, _)| !is_known(*name)) {
            return Err(format!("{} has no field {name}", self.name));
        }
        let mut out = Vec::new();
        for Field { name, format, .. } in &self.fields {
            match *format {
                Format::Integer(size) => put_integer(&mut out, item.number(name)?, size)?,
                Format::Flag => put_integer(&mut out, item.number(name)?, 1)?,
                Format::Counted { prefix, unit } => {
                    put_integer(&mut out, (item.bytes(name)?.len() / unit) as u64, prefix)?;
                    out.extend(item.bytes(name)?);
                }
                Format::Fixed(_) | Format::Parameters | Format::Rest => out.extend(item.bytes(name)?),
            }
        }
        Ok(out)
    }

    pub(crate) fn decode(&self, bytes: &[u8]) -> Result<Item, String> {
        let (mut item, mut reader) = (Item::new(self.name), Reader(bytes));
        for field in &self.fields {
            let value = field.decode(&mut reader);
            item =
                item.with(field.name, value.map_err(|why| format!("{} of {} {why}", field.name, self.name))?);
        }
        ensure!(reader.0.is_empty(), "{} has bytes after its last field (NC-FRM-015)", self.name);
        Ok(item)
    }
}

impl Field {
    fn parse((name, _, declaration): &Named) -> Option<Field> {
        let (format, default) = match declaration {
            Word(format) => (*format, None),
            Call(format, arguments) => (*format, arguments.positional.first().cloned()),
            _ => return None,
        };
        let format = match format {
            "flag" => Format::Flag,
            "id" => Format::Fixed(16),
            "hash" => Format::Fixed(32),
            "bytes8" => Format::Counted { prefix: 1, unit: 1 },
            "bytes16" => Format::Counted { prefix: 2, unit: 1 },
            "versions" => Format::Counted { prefix: 1, unit: 2 },
            "parameters" => Format::Parameters,
            "rest" => Format::Rest,
            _ => Format::Integer(format.strip_prefix('u')?.parse::<usize>().ok()? / 8),
        };
        let zero = match format {
            Format::Integer(_) | Format::Flag => Value::Number(0),
            Format::Fixed(size) => Value::Bytes(vec![0; size]),
            _ => Value::Bytes(Vec::new()),
        };
        Some(Field { name, default: default.unwrap_or(Literal(zero)), format })
    }

    fn decode(&self, reader: &mut Reader<'_>) -> Result<Value, String> {
        let value = match self.format {
            Format::Integer(size) => reader.integer(size).map(Value::from),
            Format::Flag => reader.integer(1).map(Value::from),
            Format::Fixed(size) => reader.take(size as u64).map(Value::from),
            Format::Counted { prefix, unit } => reader.counted(prefix, unit).map(Value::from),
            Format::Parameters | Format::Rest => Some(std::mem::take(&mut reader.0).into()),
        };
        let value = value.ok_or("is incomplete (NC-FRM-014)")?;
        match self.format {
            Format::Flag => ensure!(value.number()? <= 1, "is {value} (NC-TYP-005)"),
            Format::Parameters => ensure!(parameters(value.bytes()?).is_some(), "are truncated (NC-EXT-006)"),
            _ if self.name.contains("zero") => ensure!(!value.is_true(), "is {value} (NC-TYP-004)"),
            _ => {}
        }
        Ok(value)
    }
}

/// Splits parameters into ids and values. Returns `None` if the last one is truncated.
pub(crate) fn parameters(bytes: &[u8]) -> Option<Vec<(u64, &[u8])>> {
    let (mut reader, mut found) = (Reader(bytes), Vec::new());
    while !reader.0.is_empty() {
        found.push((reader.integer(2)?, reader.counted(2, 1)?));
    }
    Some(found)
}

fn put_integer(out: &mut Vec<u8>, number: u64, size: usize) -> Result<(), String> {
    let bytes = number.to_le_bytes();
    ensure!(bytes[size..].iter().all(|byte| *byte == 0), "{number} does not fit in {size} bytes");
    out.extend(&bytes[..size]);
    Ok(())
}

/// Unread bytes. The methods return `None` if too few are left.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn take(&mut self, size: u64) -> Option<&'a [u8]> {
        self.0.split_off(..usize::try_from(size).ok()?)
    }

    pub(crate) fn integer(&mut self, size: usize) -> Option<u64> {
        Some(self.take(size as u64)?.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn counted(&mut self, prefix: usize, unit: usize) -> Option<&'a [u8]> {
        let count = self.integer(prefix)?;
        self.take(count * unit as u64)
    }
}
