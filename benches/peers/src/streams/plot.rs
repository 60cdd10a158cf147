//! A report as SVG: a panel of bars for each case, with the best system at the top.

use std::fmt::{self, Formatter};

use super::case::Work;
use super::report::{Outcome, Report, Row, Table, columns};
use crate::conditions::Conditions;
use crate::spread::rounded;

const PANELS_ACROSS: usize = 2;
const PANEL_WIDTH: usize = 500;
const LINE: usize = 18;
const LABEL_WIDTH: f64 = 260.0;
const BAR_WIDTH: f64 = 190.0;

pub struct Plot<'a>(pub &'a Report);

impl fmt::Display for Plot<'_> {
    fn fmt(&self, f: &mut Formatter) -> fmt::Result {
        let Report { conditions: Conditions { runs, seconds, cores, .. }, tables } = self.0;
        let width = PANELS_ACROSS * PANEL_WIDTH;
        let height = tables.chunks(PANELS_ACROSS).map(height_of).sum::<usize>() + 2 * LINE;
        write!(f, r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" "#)?;
        writeln!(f, r#"font-family="sans-serif" font-size="11">"#)?;
        writeln!(f, r#"<rect width="100%" height="100%" fill="white"/>"#)?;
        let mut y = LINE + 6;
        for beside in tables.chunks(PANELS_ACROSS) {
            for (index, table) in beside.iter().enumerate() {
                writeln!(f, r#"<g transform="translate({} {y})">"#, index * PANEL_WIDTH)?;
                panel(f, table)?;
                writeln!(f, "</g>")?;
            }
            y += height_of(beside);
        }
        write!(
            f,
            r#"<text x="10" y="{y}" fill="dimgray">Medians of {runs} × {seconds} s on {cores} cores; "#
        )?;
        writeln!(
            f,
            "lines span the lowest to the highest. Systems that cannot do a case are left out.</text>"
        )?;
        writeln!(f, "</svg>")
    }
}

fn shown(table: &Table) -> impl Iterator<Item = &Row> {
    table.rows.iter().filter(|row| !matches!(row.outcome, Outcome::Unsupported(_)))
}

fn height_of(beside: &[Table]) -> usize {
    (beside.iter().map(|table| shown(table).count()).max().unwrap_or(0) + 2) * LINE
}

fn panel(f: &mut Formatter, table: &Table) -> fmt::Result {
    let [(metric, unit), ..] = columns(table.case);
    let title = table.case.title;
    let (sign, better) = if table.case.work == Work::Delay { (1.0, "less") } else { (-1.0, "more") };
    writeln!(
        f,
        r#"<text x="10"><tspan font-weight="bold">{title}</tspan> ({unit}; {better} is better)</text>"#
    )?;
    let rank = |row: &Row| row.figures.get(&metric).map_or(f64::INFINITY, |spread| sign * spread.median);
    let mut rows: Vec<_> = shown(table).collect();
    rows.sort_by(|a, b| rank(a).total_cmp(&rank(b)));
    let spreads = || rows.iter().filter_map(|row| row.figures.get(&metric));
    let full = spreads().map(|spread| spread.highest).fold(0.0, f64::max);
    for (index, Row { about, figures, .. }) in rows.iter().enumerate() {
        write!(f, r#"<g transform="translate({LABEL_WIDTH} {})">"#, (index + 1) * LINE)?;
        write!(f, r#"<text x="-6" y="4" text-anchor="end">{} "#, about.name)?;
        write!(f, r#"<tspan fill="dimgray" font-size="9">{}</tspan></text>"#, about.durability)?;
        if let Some(spread) = figures.get(&metric) {
            let [bar, from, to] =
                [spread.median, spread.lowest, spread.highest].map(|x| x / full * BAR_WIDTH);
            let colour = if about.is_netchan() { "darkorange" } else { "lightsteelblue" };
            write!(f, r#"<rect y="-6" width="{bar:.1}" height="12" fill="{colour}"/>"#)?;
            write!(f, r#"<path d="M{from:.1} 0H{to:.1}" stroke="black"/>"#)?;
            write!(f, r#"<text x="{:.1}" y="4">{}</text>"#, to + 4.0, rounded(spread.median))?;
        } else {
            write!(f, r#"<text y="4">failed</text>"#)?;
        }
        writeln!(f, "</g>")?;
    }
    Ok(())
}
