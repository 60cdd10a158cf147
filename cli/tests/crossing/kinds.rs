//! The columns of the table: kinds of channel, and how each is made.

use crate::model::{BAD, Channel, Record};
use crate::settings::{self, Setting, Source};
use crate::world::{Outcome, World};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Plain,
    Json,
    /// It has deletions.
    Indexed,
    /// It was cleaned, and is cleaned again between the steps of a use.
    Latest,
    /// It has a delayed job and a dead one.
    Queue,
    Partitioned,
    Sealed,
    Expiring,
    /// Only its bucket has its older segments.
    Offloaded,
    /// Its node was killed, and only the commit journal has its last record. No node runs until a use needs one.
    Killed,
}

impl Kind {
    pub(crate) const ALL: [Kind; 10] = [
        Kind::Plain,
        Kind::Json,
        Kind::Indexed,
        Kind::Latest,
        Kind::Queue,
        Kind::Partitioned,
        Kind::Sealed,
        Kind::Expiring,
        Kind::Offloaded,
        Kind::Killed,
    ];

    pub(crate) fn settings(self) -> &'static [Setting] {
        match self {
            Kind::Indexed | Kind::Offloaded => &[settings::INDEXED],
            Kind::Latest => &[settings::LATEST],
            Kind::Queue => &[settings::QUEUE],
            Kind::Partitioned => &[settings::PARTITIONS, settings::INDEXED],
            Kind::Expiring => &[settings::EXPIRY],
            Kind::Plain | Kind::Json | Kind::Sealed | Kind::Killed => &[],
        }
    }

    /// The place of its settings in the table. Seeded runs draw one.
    pub(crate) fn source(self) -> Source {
        match self {
            Kind::Indexed => Source::Variable,
            Kind::Partitioned => Source::Defaults,
            Kind::Expiring | Kind::Offloaded => Source::Pattern,
            _ => Source::Option,
        }
    }

    pub(crate) fn model(self) -> Channel {
        Channel {
            records: Vec::new(),
            is_map: self == Kind::Latest,
            has_index: self.settings().iter().any(|setting| setting.option == "keys"),
            is_queue: self == Kind::Queue,
            has_partitions: self == Kind::Partitioned,
            has_json_values: self != Kind::Plain,
            is_json: self == Kind::Json,
            is_sealed: false,
            is_truncated: false,
        }
    }
}

impl World {
    /// Starts the node, and makes the channel `x` of this world's kind.
    pub(crate) fn build(&mut self, source: Source) -> Outcome {
        self.must(": >config.toml")?;
        if source == Source::Pattern {
            self.must(&settings::pattern_table("x", self.kind.settings()))?;
        }
        if self.kind == Kind::Offloaded {
            self.must(r#"OPTIONS="--bucket file://$PWD/bucket --bucket-interval 10ms --local-size 128K""#)?;
        }
        if self.model.has_partitions {
            self.must("SPLIT='--partitions 2'")?;
        }
        self.must("up")?;
        self.must(&settings::create("x", &[], self.kind.settings(), source))?;
        if self.kind == Kind::Json {
            self.must("http PUT /v1/stream/x -H content-type:application/json")?;
        }
        let mut first = ["ann", "bob", BAD, "ann", "cid", "dan"].map(|key| self.draft(key)).to_vec();
        if self.deletes_keys() {
            first.push(Record::deletion("dan"));
        }
        self.send(&first)?;
        match self.kind {
            Kind::Latest => self.have_it_cleaned(),
            Kind::Queue => self.leave_jobs(),
            Kind::Sealed => self.must("netchan seal x").map(|_| self.model.is_sealed = true),
            Kind::Offloaded => self.offload(),
            Kind::Killed => self.kill_with_a_journal(),
            _ => Ok(()),
        }
    }

    pub(crate) fn deletes_keys(&self) -> bool {
        matches!(self.kind, Kind::Indexed | Kind::Latest)
    }

    /// Replaces one large value until the cleaning has removed all records that the channel has now, and rests.
    ///
    /// While it goes on, any reader may fall behind it.
    pub(crate) fn have_it_cleaned(&mut self) -> Outcome {
        let end = self.json("netchan info x --json")?["next"].clone();
        self.send_large(&["pad"; 10], 1_000_000)?;
        for _ in 0..40 {
            self.send_large(&["pad"; 2], 1_000_000)?;
            if self.shell.run(&format!("PATIENCE=1 soon is_cleaned x {end}")).code == 0 {
                return Ok(());
            }
        }
        self.must(&format!("soon is_cleaned x {end}")).map(drop)
    }

    fn leave_jobs(&mut self) -> Outcome {
        self.must(&format!("netchan work x --no-follow --retries 0 -- sh -c 'test $NETCHAN_KEY != {BAD}'"))?;
        let delayed = self.draft("eve");
        self.must(&format!("echo '{}' | netchan send x --key eve --delay 1s", delayed.payload()))?;
        self.model.records.push(delayed);
        Ok(())
    }

    fn offload(&mut self) -> Outcome {
        self.send_large(&["pad"; 8], 100_000)?;
        self.must("soon is x '.bucket.evicted_bytes > 200000'").map(drop)
    }

    fn kill_with_a_journal(&mut self) -> Outcome {
        self.must("segment=$(echo data/channels/*/*.log); http PUT '/v1/stream/busy[1-30]' --parallel 2>/dev/null; true")?;
        // A record reaches the journal only if it arrives together with others.
        for _ in 0..50 {
            let last = self.draft("eve");
            self.must(&format!(
                r#"size=$(stat -c %s $segment)
                   curl -qs -Z --parallel-immediate --noproxy '*' --json '{{"payload":"1"}}' "$WEB/v1/records/busy[1-20]" \
                     --next --noproxy '*' --json '{}' $WEB/v1/records/x"#,
                last.json()
            ))?;
            let is_in_journal =
                self.shell.run(&format!("grep -qsF '{}' data/journal.0", last.payload())).code == 0;
            self.model.records.push(last);
            if is_in_journal {
                return self.must("down KILL; truncate -s $size $segment").map(drop);
            }
        }
        self.wrong("no record has reached the journal")
    }
}
