//! Tokens in files, and the tokens that a node accepts.

use std::collections::HashMap;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use netchan::Tokens;
use netchan_proto::token_file::{PREFIX, generated_in, is_generated, parse, replacing};

use super::pipes::read_or_recall;
use crate::args::{Grant, Home};

/// The random bytes of a generated token.
const RANDOM: usize = 32;
/// Bytes of a file with tokens: more than as many tokens as a node accepts can have.
const MAX_FILE: u64 = 32 << 10;

/// A new token that nobody can guess.
///
/// # Errors
/// The system has no random numbers.
pub(crate) fn make() -> Result<String> {
    let mut random = [0; RANDOM];
    getrandom::fill(&mut random).map_err(|error| anyhow!("no random numbers from the system: {error}"))?;
    Ok(format!("{PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(random)))
}

/// The contents of a file with tokens, which may be a pipe.
fn contents(path: &Path) -> io::Result<Vec<u8>> {
    read_or_recall(path, || {
        let mut contents = Vec::new();
        File::open(path)?.take(MAX_FILE + 1).read_to_end(&mut contents)?;
        if contents.len() as u64 > MAX_FILE {
            return Err(io::Error::other(format!("it has more than {MAX_FILE} bytes")));
        }
        Ok(contents)
    })
}

/// The purpose for which a program reads its tokens.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// It accepts them, so leaving a line out could lock others out.
    Node,
    /// It only tries them, and can do without a line that is unclear.
    Client,
}

/// The tokens in a file: at least one. The first is the one to use with other nodes.
///
/// # Errors
/// If the file cannot be read, they omit its path: a user may have typed the token itself there.
pub(crate) fn read(path: &Path, role: Role) -> Result<Vec<Vec<u8>>> {
    let contents = contents(path)
        .context("cannot read the token file (of --token-file, NETCHAN_TOKEN_FILE or the configuration)")?;
    if let (Err(unclear), tokens @ [_, ..], Role::Client) =
        (parse(&contents), &generated_in(&contents)[..], role)
    {
        tracing::warn!("only the generated tokens of {} are used: {unclear}", path.display());
        return Ok(tokens.to_vec());
    }
    Tokens::parse_file(&contents).with_context(|| format!("cannot use the token file {}", path.display()))
}

/// The keys of `--http-jwt-file`, which has the form of a token file.
pub(crate) fn jwt_keys(path: &Path) -> Result<Vec<Vec<u8>>> {
    let keys = parse(&contents(path)?)?;
    if keys.iter().any(|key| key.contains(&b'\n')) {
        bail!("a key has one line; add a further key with `netchan token --file`");
    }
    Ok(keys)
}

/// Adds a token to a file. If it is missing, it is created, and only its owner can read it. Returns whether it has other tokens.
///
/// # Errors
/// The file cannot be written, or would not have the same other tokens afterwards.
pub(crate) fn add(token: &str, path: &Path) -> Result<bool> {
    let what = || format!("cannot write the token file {}", path.display());
    let mut file = OpenOptions::new().append(true).create(true).mode(0o600).open(path).with_context(what)?;
    let before = contents(path).with_context(what)?;
    let others = parse(&before).with_context(what)?;
    let passphrase = others.iter().find(|other| !is_generated(other));
    if passphrase.is_some_and(|text| matches!(text.trim_ascii(), [b'#' | b';', ..] | [b'/', b'/', ..])) {
        bail!(
            "the text in {} looks like a comment, but would count as a passphrase: begin a comment with `# `",
            path.display()
        );
    }
    let token = passphrase.map_or_else(|| token.into(), |old| replacing(token.as_bytes(), old));
    let break_before = if before.last().is_some_and(|last| *last != b'\n') { "\n" } else { "" };
    let line = [break_before.as_bytes(), &token, b"\n"].concat();
    if parse(&[&before[..], &line].concat()) != Ok([&others[..], &[token]].concat()) {
        bail!(
            "the file {} has a token with a line break in it, or is not plain UTF-8; write the new one into another file",
            path.display()
        );
    }
    file.write_all(&line).with_context(what)?;
    file.sync_all().with_context(what)?;
    Ok(!others.is_empty())
}

/// The tokens that a node accepts: those of `--token-file` or `--token`, and of `--grant`.
///
/// # Errors
/// A file cannot be read.
pub(crate) fn accepted(home: &Home, grants: &[Grant]) -> Result<Tokens> {
    of(Role::Node, home, grants)
}

/// Like [`accepted`], for either role.
pub(super) fn of(role: Role, home: &Home, grants: &[Grant]) -> Result<Tokens> {
    combine(home, grants, |file, grant| read_for(file, grant, role))
}

/// Like [`read`], with errors that name the grant.
fn read_for(file: &Path, grant: Option<&Grant>, role: Role) -> Result<Vec<Vec<u8>>> {
    let Some(grant) = grant else { return read(file, role) };
    read(file, Role::Node).map_err(|error| {
        let (grant, why) = (describe(grant), error.root_cause());
        anyhow!("cannot read the file of {grant}, which must be a file with the token: {why}")
    })
}

/// Gives the tokens of each file their rights. `tokens_in` gets no grant with the node's own file.
fn combine(
    home: &Home,
    grants: &[Grant],
    mut tokens_in: impl FnMut(&Path, Option<&Grant>) -> Result<Vec<Vec<u8>>>,
) -> Result<Tokens> {
    let own = match (&home.token_file, &home.token) {
        (Some(path), _) => tokens_in(path, None)?,
        (None, Some(token)) => vec![token.clone().into_bytes()],
        (None, None) => Vec::new(),
    };
    let mut tokens = Tokens::new();
    if let Some(path) = home.token_file.clone() {
        tokens = tokens.renew_with(move || read(&path, Role::Client).unwrap_or_default());
    }
    for (index, token) in own.iter().enumerate() {
        tokens = if index == 0 { tokens.main(token) } else { tokens.grant(token, netchan::Permissions::ALL) };
    }
    for grant @ Grant { may, channels, file } in grants {
        for token in tokens_in(file, Some(grant))? {
            tokens = match channels {
                Some(channels) => tokens.grant_on(token, *may, channels.as_str()),
                None => tokens.grant(token, *may),
            };
        }
    }
    Ok(tokens)
}

/// The tokens that each file of a running node had at the last reload. A file with a mistake keeps them, and holds up no other file.
#[derive(Default)]
pub(super) struct LastRead(HashMap<PathBuf, Vec<Vec<u8>>>);

impl LastRead {
    /// Begins with what these files have now.
    pub(super) fn of<'a>(files: impl Iterator<Item = &'a PathBuf>) -> LastRead {
        let regular = files.filter(|file| file.is_file());
        LastRead(regular.filter_map(|file| Some((file.clone(), read(file, Role::Node).ok()?))).collect())
    }

    /// Reads all files again. One that was deleted or emptied revokes its tokens, with a warning.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub(super) fn reload(&mut self, home: &Home, grants: &[Grant], warn: impl Fn(String)) -> Result<Tokens> {
        let mut current = HashMap::new();
        let tokens = combine(home, grants, |file, grant| {
            let mut tokens = match read_for(file, grant, Role::Node) {
                Ok(tokens) => tokens,
                Err(_) if is_revoked(file) => {
                    warn(not_in_effect(grant));
                    Vec::new()
                }
                Err(error) => {
                    warn(format!("the tokens that this file had before remain valid: {error:#}"));
                    self.0.get(file).cloned().unwrap_or_default()
                }
            };
            current.insert(file.to_owned(), tokens.clone());
            // A member of a cluster cannot do without a main token, so it gets one that nobody has.
            if grant.is_none() && tokens.is_empty() {
                tokens.push(make()?.into_bytes());
            }
            Ok(tokens)
        })?;
        self.0 = current;
        Ok(tokens)
    }
}

/// Leaves out the revoked grants of a node that starts. If no token would be left, all stay, and fail to be read: the node would need none.
pub(crate) fn without_ended(home: &Home, grants: Vec<Grant>, warn: impl Fn(String)) -> Vec<Grant> {
    let has_own = home.token.is_some() || home.token_file.is_some();
    if !has_own && grants.iter().all(|grant| is_revoked(&grant.file)) {
        return grants;
    }
    let (revoked, left): (Vec<_>, Vec<_>) = grants.into_iter().partition(|grant| is_revoked(&grant.file));
    revoked.iter().for_each(|grant| warn(not_in_effect(Some(grant))));
    left
}

fn not_in_effect(grant: Option<&Grant>) -> String {
    let what = grant.map_or_else(|| "the node's own token".to_owned(), describe);
    format!("{what} is not in effect: the file is missing or empty")
}

/// Returns true for a file that was deleted, or has no token.
pub(crate) fn is_revoked(path: &Path) -> bool {
    match contents(path) {
        Ok(contents) => parse(&contents) == Ok(Vec::new()),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

/// Names a grant in messages, with its file unless that may be a token that was typed in its place.
fn describe(Grant { may, file, .. }: &Grant) -> String {
    let is_path = file.exists()
        || file.parent().is_some_and(Path::is_dir)
        || file.extension().is_some_and(|end| end == "token");
    format!("--grant {may}={}", if is_path { file.as_path() } else { Path::new("FILE") }.display())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn texts(contents: &str) -> Vec<String> {
        let tokens = parse(contents.as_bytes()).unwrap();
        tokens.into_iter().map(|token| String::from_utf8(token).unwrap()).collect()
    }

    #[test]
    fn a_file_with_a_made_token_has_one_a_line() {
        let (one, two) = (make().unwrap(), make().unwrap());
        assert_ne!(one, two);
        assert_eq!(texts(&format!("{one}\r\n\n{two}\n{one}")), [one, two]);
    }

    #[test]
    fn a_token_in_the_place_of_its_file_is_not_shown() {
        let error = format!("{:#}", read(Path::new("s3cret"), Role::Node).unwrap_err());
        assert!(error.contains("No such file") && !error.contains("s3cret"), "{error}");
    }

    #[test]
    fn a_file_that_is_too_large_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(MAX_FILE).unwrap();
        assert_eq!(read(file.path(), Role::Node).unwrap()[0].len() as u64, MAX_FILE);
        file.as_file().set_len(MAX_FILE + 1).unwrap();
        assert!(
            format!("{:#}", read(file.path(), Role::Node).unwrap_err()).contains("more than 32768 bytes")
        );
    }

    #[test]
    fn a_token_is_added_on_a_line_of_its_own() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        let (one, two) = (make().unwrap(), make().unwrap());
        assert!(!add(&one, &path).unwrap());
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        fs::write(&path, "s3cret").unwrap();
        assert!(add(&two, &path).unwrap());
        assert_eq!(
            read(&path, Role::Node).unwrap(),
            [b"s3cret".to_vec(), replacing(two.as_bytes(), b"s3cret")]
        );
        fs::write(&path, "#Ansible managed").unwrap();
        assert!(add(&one, &path).unwrap_err().to_string().contains("looks like a comment"));
        fs::write(&path, "first line\nsecond").unwrap();
        assert!(add(&one, &path).unwrap_err().to_string().contains("line break"));
        assert_eq!(fs::read_to_string(&path).unwrap(), "first line\nsecond");
    }
}
