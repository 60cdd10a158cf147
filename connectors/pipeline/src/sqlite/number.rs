//! A decimal number as it is written, and which of SQLite's two kinds of numbers keep it.

/// The significant digits that the exact value of a float can have.
const MAX_DIGITS: usize = 767;

/// A number such as `-12`, `1.50` or `2e-3`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Number<'a> {
    text: &'a str,
    real: f64,
}

impl<'a> Number<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Number<'a>> {
        // Rust would read `inf` and `nan` too.
        let real = text.parse().ok().filter(|_| text.contains(|c: char| c.is_ascii_digit()))?;
        Some(Number { text, real })
    }

    /// The nearest float, which may be infinite.
    pub(super) fn real(self) -> f64 {
        self.real
    }

    /// Returns whether it has neither a point nor an exponent.
    pub(super) fn is_plain(self) -> bool {
        !self.text.contains(['.', 'e', 'E'])
    }

    /// Its exact value, if that is a whole number of 64 bits.
    pub(super) fn integer(self) -> Option<i64> {
        if self.is_plain() {
            return self.text.parse().ok();
        }
        let (digits, exponent) = decimal(self.text)?;
        let size = digits.parse::<i64>().ok()?.checked_mul(10_i64.checked_pow(exponent.try_into().ok()?)?)?;
        Some(if self.real < 0.0 { -size } else { size })
    }

    /// Returns whether it has so few digits that no other such number has the same float.
    fn is_short(self) -> bool {
        decimal(self.text).is_some_and(|(digits, _)| {
            digits == "0" || digits.len() <= f64::DIGITS as usize && self.real.is_normal()
        })
    }

    /// Returns whether the float, written with as many digits, is this number again.
    pub(super) fn is_kept_by_real(self) -> bool {
        if self.is_plain() {
            return self.text.len() <= f64::DIGITS as usize
                || decimal(&format!("{:.0}", self.real)) == decimal(self.text);
        }
        self.is_short()
            || decimal(self.text).is_some_and(|written| {
                let again = format!("{:.*e}", written.0.len().min(MAX_DIGITS) - 1, self.real);
                [again, format!("{:e}", self.real)]
                    .iter()
                    .any(|text| decimal(text).as_ref() == Some(&written))
            })
    }
}

/// The digits of a number without the zeros around them, and the power of ten of the last one.
fn decimal(text: &str) -> Option<(String, i64)> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = [whole, fraction].concat();
    let zeros = all.len() - all.trim_end_matches('0').len();
    Some(match all.trim_matches(['-', '+', '0']) {
        "" => ("0".to_owned(), 0),
        digits => (
            digits.to_owned(),
            exponent.parse::<i64>().ok()?.checked_add(zeros as i64 - fraction.len() as i64)?,
        ),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_float_is_kept_however_a_program_has_printed_it(real in any::<f64>()) {
            for text in [format!("{real:?}"), format!("{real:e}"), format!("{real:.16e}")] {
                prop_assert!(Number::parse(&text).unwrap().is_kept_by_real(), "{text}");
            }
        }

        #[test]
        fn a_whole_number_is_exact_in_any_spelling(bits in any::<i64>(), shift in 1..63) {
            let whole = bits >> shift;
            for text in [format!("{whole}"), format!("{whole}.00"), format!("{whole:e}"), format!("{whole}0e-1")] {
                prop_assert_eq!(Number::parse(&text).unwrap().integer(), Some(whole));
            }
            prop_assert_eq!(Number::parse(&whole.to_string()).unwrap().is_kept_by_real(), whole as f64 as i64 == whole);
        }
    }
}
