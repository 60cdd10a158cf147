//! The path of a field in JSON.

use std::str::FromStr;

use crate::error::Error;

/// The path of a JSON field: its names, from the outermost to the innermost. It is parsed from a text such as `user.id` or `air."pm2.5"`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldPath(pub Vec<String>);

impl FromStr for FieldPath {
    type Err = Error;

    fn from_str(mut text: &str) -> Result<FieldPath, Error> {
        let mut names = Vec::new();
        loop {
            let quoted =
                ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.split_once(quote));
            let (name, rest) = quoted.unwrap_or_else(|| text.split_at(text.find('.').unwrap_or(text.len())));
            names.push(name.to_owned());
            match rest.strip_prefix('.') {
                Some(rest) if !name.is_empty() => text = rest,
                None if !name.is_empty() && rest.is_empty() => return Ok(FieldPath(names)),
                _ => {
                    return Err(r#"expected the name of a JSON field, such as id, user.id or "pm2.5""#.into());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dots_separate_names_unless_they_are_in_quotes() {
        let names = |text: &str| text.parse::<FieldPath>().map(|path| path.0.join("|")).ok();
        for (text, expected) in
            [("a", "a"), ("a.b c", "a|b c"), (r#"a."pm2.5".'x.y'"#, "a|pm2.5|x.y"), (r#"5""#, r#"5""#)]
        {
            assert_eq!(names(text).as_deref(), Some(expected));
        }
        for text in ["", "a.", ".a", "a..b", r#""a"b"#] {
            assert_eq!(names(text), None, "{text}");
        }
    }
}
