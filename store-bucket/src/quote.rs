//! Makes a server's text fit for a log: one short line, without the request's secrets.

use hyper::http::request::Parts;

const MAX_CHARS: usize = 500;
/// A word that has so many bytes of a secret is hidden: a server may shorten or escape what it repeats.
const SECRET_PIECE: usize = 12;

/// Returns the tokens, keys and signatures that a request carries.
pub(crate) fn secrets(request: &Parts) -> Vec<String> {
    let query = url::form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes());
    let headers = request.headers.iter();
    headers
        .map(|(name, value)| (name.as_str().into(), String::from_utf8_lossy(value.as_bytes())))
        .chain(query)
        .filter(|(name, _)| {
            ["authorization", "token", "Token", "key", "sig"].iter().any(|end| name.ends_with(end))
        })
        // The words before the last name the scheme and the signed headers.
        .filter_map(|(_, value)| value.split_whitespace().next_back().map(str::to_owned))
        .collect()
}

/// Returns the content of the first XML element with this name.
pub(crate) fn element<'a>(body: &'a [u8], name: &str) -> Option<&'a str> {
    let (_, rest) = str::from_utf8(body).ok()?.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0)
}

/// Returns the message of an error's body. The other elements may repeat the whole request.
pub(crate) fn message(body: &[u8], secrets: &[String]) -> Option<String> {
    const ENTITIES: [(&str, &str); 7] = [
        ("&quot;", "\""),
        ("&#34;", "\""),
        ("&apos;", "'"),
        ("&#39;", "'"),
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&amp;", "&"),
    ];
    let text = element(body, "Message")?.to_owned();
    let text = ENTITIES.iter().fold(text, |text, (entity, plain)| text.replace(entity, plain));
    Some(line(&text, secrets)).filter(|line| !line.is_empty())
}

pub(crate) fn line(text: &str, secrets: &[String]) -> String {
    let printable = |c: char| match c {
        _ if c.is_ascii_graphic() || c.is_alphanumeric() || c.is_whitespace() => c,
        _ => '?',
    };
    let text: String = text.chars().take(MAX_CHARS).map(printable).collect();
    let hide = |word| if secrets.iter().any(|secret| reveals(word, secret)) { "***" } else { word };
    text.split_whitespace().map(hide).collect::<Vec<_>>().join(" ")
}

fn reveals(word: &str, secret: &str) -> bool {
    let length = secret.len().clamp(1, SECRET_PIECE);
    word.as_bytes().windows(length).flat_map(str::from_utf8).any(|piece| secret.contains(piece))
}
