//! Medians and ratios over the rounds of a run.

use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Spread {
    pub median: f64,
    pub lowest: f64,
    pub highest: f64,
}

impl Spread {
    /// Returns `None` if there are no values.
    pub fn of(values: &[f64]) -> Option<Spread> {
        let mut sorted = values.to_vec();
        sorted.sort_unstable_by(f64::total_cmp);
        let (&lowest, &highest) = (sorted.first()?, sorted.last()?);
        let median = sorted[(sorted.len() - 1) / 2].midpoint(sorted[sorted.len() / 2]);
        Some(Spread { median, lowest, highest })
    }

    /// Divides round by round, so that a slow minute of the machine affects both sides of a ratio.
    pub fn of_ratios(dividends: &[f64], divisors: &[f64]) -> Option<Spread> {
        Spread::of(&dividends.iter().zip(divisors).map(|(a, b)| a / b).collect::<Vec<_>>())
    }

    /// The text of a table's cell.
    pub fn cell(spread: Option<Spread>) -> String {
        let Some(Spread { median, lowest, highest }) = spread else { return String::new() };
        format!("{} ({} to {})", rounded(median), rounded(lowest), rounded(highest))
    }
}

/// Formats a value with as many decimals as three significant digits need.
pub fn rounded(value: f64) -> String {
    let decimals = (2.0 - value.log10().floor()).clamp(0.0, 4.0) as usize;
    format!("{value:.decimals$}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_pair_the_values_of_one_round() {
        let ratios = Spread::of_ratios(&[10.0, 40.0], &[5.0, 4.0]);
        assert_eq!(Spread::cell(ratios), "6.00 (2.00 to 10.0)");
    }

    #[test]
    fn there_is_no_ratio_to_a_system_without_figures() {
        assert_eq!(Spread::of_ratios(&[1.0], &[]), None);
    }
}
