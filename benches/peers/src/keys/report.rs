//! The table of results, in Markdown.

use clap::ValueEnum;

use super::rows::Row;
use crate::spread::Spread;

pub const HEAD: &str =
    "| row | work | netchan | beside | its rate | ratio | goal |\n|---|---|---|---|---|---|---|";

/// A line of the table. A row may have several.
pub struct Line {
    /// The work, and the unit of its figures.
    work: String,
    /// One figure for each round.
    own: Vec<f64>,
    goal: Goal,
}

enum Goal {
    Ratio { beside: &'static str, others: Vec<f64>, least: f64 },
    AtMost(f64),
}

impl Line {
    /// A rate that should be at least `least` times that of another system.
    pub fn ratio(
        work: String,
        beside: &'static str,
        (own, others): (Vec<f64>, Vec<f64>),
        least: f64,
    ) -> Line {
        Line { work, own, goal: Goal::Ratio { beside, others, least } }
    }

    /// A figure with an upper limit.
    pub fn at_most(work: String, own: Vec<f64>, most: f64) -> Line {
        Line { work, own, goal: Goal::AtMost(most) }
    }

    pub fn text(&self, row: Row) -> String {
        let own = Spread::of(&self.own);
        let (comparison, goal, is_met) = match &self.goal {
            Goal::Ratio { beside, others, least } => {
                let ratio = Spread::of_ratios(&self.own, others);
                let cells =
                    format!("{beside} | {} | {}", Spread::cell(Spread::of(others)), Spread::cell(ratio));
                (cells, format!("at least {least}"), ratio.is_some_and(|ratio| ratio.median >= *least))
            }
            // Each start has to keep such a limit, not only the median one.
            Goal::AtMost(most) => {
                ("| |".into(), format!("at most {most}"), own.is_some_and(|own| own.highest <= *most))
            }
        };
        let verdict = if is_met { "met" } else { "**missed**" };
        format!("| {} | {} | {} | {comparison} | {goal}: {verdict} |", id(row), self.work, Spread::cell(own))
    }
}

pub fn failure(row: Row, error: &anyhow::Error) -> String {
    format!("| {} | **failed**: {} | | | | | |", id(row), format!("{error:#}").replace(['\n', '|'], " "))
}

fn id(row: Row) -> String {
    row.to_possible_value().map(|value| format!("`{}`", value.get_name())).unwrap_or_default()
}
