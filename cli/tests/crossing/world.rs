//! A node with the channel `x`, beside the model of that channel. It judges a use by the rules that hold for all of them.

use std::fmt::{Debug, Display};

use serde_json::Value;

use crate::kinds::Kind;
use crate::model::{Channel, Record};
use crate::program::Random;
use crate::settings::Source;
use crate::shell::{Said, Shell};

/// The reason why a use has not run to its end.
#[derive(Debug, thiserror::Error)]
pub(crate) enum End {
    #[error("refused: {0}")]
    Refused(String),
    #[error("makes no sense: {0}")]
    Senseless(&'static str),
    #[error("wrong: {0}")]
    Wrong(String),
}

pub(crate) type Outcome<T = ()> = Result<T, End>;

pub(crate) struct World {
    pub(crate) kind: Kind,
    pub(crate) shell: Shell,
    pub(crate) model: Channel,
    /// Draws what the operator does during a use. Without it, nothing is done.
    pub(crate) operator: Option<Random>,
    /// Makes values and names unique.
    serial: u32,
}

/// A state to which a world can return.
pub(crate) struct Saved {
    model: Channel,
    lines: usize,
}

impl World {
    pub(crate) fn new(kind: Kind, source: Source) -> World {
        let mut world = World { kind, shell: Shell::new(), model: kind.model(), operator: None, serial: 0 };
        if let Err(end) = world.build(source) {
            panic!("cannot make a channel of the kind {kind:?}: {end}\n{}", world.script());
        }
        world
    }

    /// The lines that have led to the present state.
    pub(crate) fn script(&self) -> String {
        let head = "# Run this with `unshare -rm bash`, in an empty directory and with netchan on the PATH.";
        format!("{head}\n{}", self.shell.lines.join("\n"))
    }

    pub(crate) fn save(&mut self) -> Saved {
        self.must("down && mkdir -p bucket .saved && cp -a data bucket config.toml .saved && saved_options=$OPTIONS").unwrap();
        Saved { model: self.model.clone(), lines: self.shell.lines.len() }
    }

    pub(crate) fn go_back(&mut self, saved: &Saved) {
        self.must("end_jobs; umount -l small; rm -rf ./* && cp -a .saved/* . && OPTIONS=$saved_options")
            .unwrap();
        self.shell.lines.truncate(saved.lines);
        self.model = saved.model.clone();
        if self.kind != Kind::Killed {
            self.must("up").unwrap();
        }
    }

    /// Runs a use, and checks the channel afterwards. A refusal must name what the channel is, speak of no loss, and leave it as it was.
    pub(crate) fn judge(&mut self, run: fn(&mut World) -> Outcome) -> Outcome {
        let outcome = run(self);
        let reasons = self.model.reasons_to_refuse();
        match &outcome {
            Err(End::Refused(why)) if !reasons.iter().any(|word| why.contains(word)) => {
                self.wrong(format_args!("the refusal has none of the words {reasons:?}: {why}"))
            }
            Err(End::Refused(why)) if why.contains("may be lost") => {
                self.wrong(format_args!("the refusal speaks of a loss: {why}"))
            }
            Ok(()) | Err(End::Refused(_)) => {
                self.check_channel("x")?;
                self.check_description()?;
                outcome
            }
            Err(_) => outcome,
        }
    }

    /// Compares the channel's settings, seal and length with the model.
    pub(crate) fn check_description(&mut self) -> Outcome {
        let printed = self.must("netchan info x --json")?;
        let info: Value = serde_json::from_str(&printed).unwrap_or_default();
        let missing: Vec<_> = self.kind.settings().iter().filter(|setting| !setting.is_in(&info)).collect();
        self.expect("the settings that are missing", missing, Vec::new())?;
        let each = info["each"].as_array().cloned().unwrap_or_else(|| vec![info]);
        self.expect("the seal", each.iter().all(|one| one["sealed"] == true), self.model.is_sealed)?;
        self.expect_length("the description", &each)
    }

    /// Reads a channel that must have the records of the model.
    pub(crate) fn check_channel(&mut self, target: &str) -> Outcome {
        let seen = records_in(&self.must(&format!("all {target}"))?);
        self.expect_all(target, &seen)
    }

    /// Compares what a reader has seen from the start with the model.
    pub(crate) fn expect_all(&self, reader: &str, seen: &[Record]) -> Outcome {
        self.expect(reader, self.model.view(seen), self.model.view(&self.model.records))
    }

    pub(crate) fn expect<T: PartialEq + Debug>(&self, what: &str, found: T, expected: T) -> Outcome {
        if found == expected {
            Ok(())
        } else {
            self.wrong(format_args!("{what}: {found:?} instead of {expected:?}"))
        }
    }

    pub(crate) fn wrong<T>(&self, what: impl Display) -> Outcome<T> {
        Err(End::Wrong(what.to_string()))
    }

    /// Runs a line that may be refused, and returns what it prints.
    pub(crate) fn run(&mut self, line: &str) -> Outcome<String> {
        let said = self.shell.run(line);
        self.accept(said)
    }

    pub(crate) fn accept(&self, said: Said) -> Outcome<String> {
        match said.code {
            0 => Ok(said.stdout),
            1 | 2 => Err(End::Refused(said.stderr)),
            code => self.wrong(format_args!("exit code {code}: {}", said.stderr)),
        }
    }

    /// Runs a reader that reports the records which a truncation has taken from it, by the exit code 3.
    pub(crate) fn run_after_truncation(&mut self, line: &str) -> Outcome<String> {
        match self.shell.run(line) {
            said if said.code == 3 && self.model.is_truncated => Ok(said.stdout),
            said => self.accept(said),
        }
    }

    /// Runs a line that has to succeed.
    pub(crate) fn must(&mut self, line: &str) -> Outcome<String> {
        self.run(line).map_err(|end| match end {
            End::Refused(why) => End::Wrong(format!("{line}: {why}")),
            other => other,
        })
    }

    pub(crate) fn records(&mut self, line: &str) -> Outcome<Vec<Record>> {
        self.run(line).map(|printed| records_in(&printed))
    }

    /// Runs a line that prints one JSON value.
    pub(crate) fn json(&mut self, line: &str) -> Outcome<Value> {
        let printed = self.run(line)?;
        serde_json::from_str(&printed).or_else(|_| self.wrong(format_args!("this is no JSON: {printed}")))
    }

    /// A name that nothing has yet.
    pub(crate) fn fresh(&mut self, stem: &str) -> String {
        self.serial += 1;
        format!("{stem}{}", self.serial)
    }

    /// A new value for a key. It is not sent yet.
    pub(crate) fn draft(&mut self, key: &str) -> Record {
        let mark = self.fresh("v");
        let value = match self.model.has_json_values {
            true => format!(r#"{{"id":"{key}","mark":"{mark}"}}"#),
            false => format!("{key}:{mark}"),
        };
        Record { key: key.to_owned(), value: Some(value) }
    }

    /// Runs a line that stores these records, unless it is refused.
    pub(crate) fn store(&mut self, records: &[Record], line: &str) -> Outcome {
        self.run(line)?;
        self.model.records.extend_from_slice(records);
        Ok(())
    }

    pub(crate) fn send(&mut self, records: &[Record]) -> Outcome {
        self.store(records, &format!("{} | netchan send x $SPLIT --json", print_json(records)))
    }

    /// Sends a value for each of these keys, with so many blanks after it.
    pub(crate) fn send_large(&mut self, keys: &[&str], blanks: usize) -> Outcome {
        let records: Vec<_> = keys.iter().map(|key| self.draft(key)).collect();
        let words: String = records.iter().map(|it| format!(" '{} {}' ''", it.key, it.payload())).collect();
        self.store(&records, &format!(r"printf '%s%{blanks}s\n'{words} | netchan send x $SPLIT -K ' '"))
    }

    /// Lets the operator change a setting, or stop or kill the node and start it again.
    pub(crate) fn operate(&mut self) -> Outcome {
        let line = match self.operator.as_mut().map(|random| random.below(4)) {
            Some(0) => "down && up",
            Some(1) => "down KILL && up",
            Some(2) if self.model.is_map => "netchan set x --expire-at 2200-01-01T00:00:00Z",
            Some(2) => "netchan set x --keep-age 1d",
            _ => return Ok(()),
        };
        self.must(line).map(drop)
    }

    /// Lets the operator act and changes the channel, between two steps of a use.
    pub(crate) fn meanwhile(&mut self) -> Outcome {
        self.operate()?;
        self.change()
    }

    /// Changes the channel, as its kind allows. A map is then cleaned of these changes.
    pub(crate) fn change(&mut self) -> Outcome {
        self.change_keys()?;
        if self.model.is_map && !self.model.is_sealed { self.have_it_cleaned() } else { Ok(()) }
    }

    fn change_keys(&mut self) -> Outcome {
        if self.model.is_sealed {
            return Ok(());
        }
        let new_key = self.fresh("key");
        let mut changes = vec![self.draft("ann"), self.draft(&new_key)];
        if self.deletes_keys() {
            // An empty key stands for a record without one, which no deletion can name.
            let deleted = self
                .model
                .records
                .iter()
                .rfind(|record| !["ann", "pad", ""].contains(&&*record.key) && record.value.is_some());
            changes.extend(deleted.map(|record| Record::deletion(&record.key)));
        }
        self.send(&changes)
    }

    /// Runs a reader that keeps its position, before and after a change. Together its two runs must get each record once.
    ///
    /// The reader of a map may be told of a gap instead, by the exit code 3. It then has to drop what it had.
    pub(crate) fn read_in_two_runs(&mut self, line: &str) -> Outcome {
        let mut seen = self.records(line)?;
        self.expect_all("the first run", &seen)?;
        self.meanwhile()?;
        let mut said = self.shell.run(line);
        if said.code == 3 && self.model.is_map {
            seen.clear();
            said.code = 0;
        }
        seen.extend(records_in(&self.accept(said)?));
        self.expect_all("both runs", &seen)
    }

    /// Runs a line that keeps a copy up to date, before and after a change, and has `check` look at the copy each time.
    ///
    /// A map gets a further run after a change that is not cleaned away. Only the last run can have missed a record of it. If that says so
    /// by the exit code 3, the copy may differ.
    pub(crate) fn copy_in_two_runs(&mut self, line: &str, check: impl Fn(&mut World) -> Outcome) -> Outcome {
        self.run_after_truncation(line)?;
        check(self)?;
        if self.model.is_map {
            self.change_keys()?;
            self.run(line)?;
            check(self)?;
        }
        self.meanwhile()?;
        let said = self.shell.run(line);
        if said.code == 3 && self.model.is_map {
            return Ok(());
        }
        self.accept(said)?;
        check(self)
    }

    /// Compares the offsets in descriptions of the channel, or of its partitions, with the number of its records.
    pub(crate) fn expect_length(&self, what: &str, infos: &[Value]) -> Outcome {
        let is_ours =
            |info: &&Value| info["name"].as_str().is_some_and(|it| it == "x" || it.starts_with("x@"));
        let offset = |info: &Value, field| info[field].as_u64().unwrap_or_default();
        let length: u64 =
            infos.iter().filter(is_ours).map(|it| offset(it, "next") - offset(it, "first")).sum();
        let least = self.model.view(&self.model.records).len() as u64;
        // A map has some older values too.
        self.expect(what, if self.model.is_map { length.min(least) } else { length }, least)
    }
}

/// The JSON values that stand one a line.
pub(crate) fn values_in(printed: &str) -> Vec<Value> {
    printed.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|_| line.into())).collect()
}

pub(crate) fn records_in(printed: &str) -> Vec<Record> {
    values_in(printed).iter().map(Record::parse).collect()
}

/// The command that prints records as `send --json` reads them.
pub(crate) fn print_json(records: &[Record]) -> String {
    let words: String = records.iter().map(|record| format!(" '{}'", record.json())).collect();
    format!(r"printf '%s\n'{words}")
}

/// The command that prints records as `send -K ' '` reads them.
pub(crate) fn print_lines(records: &[Record]) -> String {
    let words: String =
        records.iter().map(|record| format!(" '{} {}'", record.key, record.payload())).collect();
    format!(r"printf '%s\n'{words}")
}

pub(crate) fn sorted<T: Ord>(mut items: Vec<T>) -> Vec<T> {
    items.sort();
    items
}
