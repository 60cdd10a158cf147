//! The results of a run. `Display` writes Markdown, and `Serialize` JSON.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use super::case::{Case, Work};
use super::measure::{Figures, Metric};
use super::systems::About;
use crate::conditions::Conditions;
use crate::spread::{Spread, rounded};

#[derive(Serialize)]
pub struct Report {
    #[serde(flatten)]
    pub conditions: Conditions,
    pub tables: Vec<Table>,
}

#[derive(Serialize)]
pub struct Table {
    #[serde(flatten)]
    pub case: &'static Case,
    pub rows: Vec<Row>,
}

#[derive(Serialize)]
pub struct Row {
    #[serde(flatten)]
    pub about: About,
    #[serde(flatten)]
    pub outcome: Outcome,
    pub figures: BTreeMap<Metric, Spread>,
    /// The main figure of each mode of netchan, divided by that of this system.
    ratios: BTreeMap<&'static str, Spread>,
}

#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Rounds(Vec<Figures>),
    Unsupported(&'static str),
    Failed(String),
}

impl Outcome {
    fn values(&self, metric: Metric) -> Vec<f64> {
        let Outcome::Rounds(rounds) = self else { return Vec::new() };
        rounds.iter().filter_map(|figures| figures.get(&metric).copied()).collect()
    }
}

/// The metrics of a case, with their headings. The first is the main one, which ratios and the plot use.
pub fn columns(case: &Case) -> [(Metric, &'static str); 4] {
    match case.work {
        Work::Delay => [
            (Metric::P50Us, "p50, µs"),
            (Metric::P99Us, "p99, µs"),
            (Metric::P99FromDueUs, "p99 from due, µs"),
            (Metric::PeakMib, "peak MiB"),
        ],
        _ => [
            (Metric::MillionRecordsPerS, "M records/s"),
            (Metric::MbPerS, "MB/s"),
            (Metric::CpuSPerGb, "CPU s/GB"),
            (Metric::PeakMib, "peak MiB"),
        ],
    }
}

impl Report {
    pub fn has_failures(&self) -> bool {
        self.tables.iter().flat_map(|table| &table.rows).any(|row| matches!(row.outcome, Outcome::Failed(_)))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        self.conditions.fmt(f)?;
        self.tables.iter().try_for_each(|table| table.fmt(f))
    }
}

impl Table {
    pub fn new(case: &'static Case, outcomes: Vec<(About, Outcome)>) -> Table {
        let metrics = columns(case).map(|(metric, _)| metric);
        let bases = outcomes.iter().filter(|(about, _)| about.is_base());
        let bases: Vec<_> = bases.map(|(about, outcome)| (about.id, outcome.values(metrics[0]))).collect();
        let mut rows = Vec::new();
        for (about, outcome) in outcomes {
            let figure = |metric| Some((metric, Spread::of(&outcome.values(metric))?));
            let figures = metrics.into_iter().filter_map(figure).collect();
            let own = outcome.values(metrics[0]);
            let others = bases.iter().filter(|(id, _)| *id != about.id);
            let ratios =
                others.filter_map(|(id, base)| Some((*id, Spread::of_ratios(base, &own)?))).collect();
            rows.push(Row { about, outcome, figures, ratios });
        }
        Table { case, rows }
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let [(main, heading), others @ ..] = columns(self.case);
        let bases: Vec<_> = self.rows.iter().map(|row| &row.about).filter(|about| about.is_base()).collect();
        let mut headings = vec!["system".to_owned(), "durability".into(), heading.into()];
        headings.extend(bases.iter().map(|base| format!("{} ÷ this", base.name)));
        headings.extend(others.map(|(_, heading)| heading.into()));
        writeln!(f, "\n### {}\n", self.case.title)?;
        writeln!(f, "| {} |\n|{}", headings.join(" | "), "---|".repeat(headings.len()))?;
        for Row { about, outcome, figures, ratios } in &self.rows {
            let result = match outcome {
                Outcome::Rounds(_) => Spread::cell(figures.get(&main).copied()),
                Outcome::Unsupported(reason) => format!("n/a: {reason}"),
                Outcome::Failed(error) => format!("**failed**: {}", error.replace(['\n', '|'], " ")),
            };
            let median = |metric| figures.get(&metric).map(|spread| rounded(spread.median));
            let mut cells = vec![about.name.into(), about.durability.into(), result];
            cells.extend(bases.iter().map(|base| Spread::cell(ratios.get(base.id).copied())));
            cells.extend(others.map(|(metric, _)| median(metric).unwrap_or_default()));
            writeln!(f, "| {} |", cells.join(" | "))?;
        }
        Ok(())
    }
}
