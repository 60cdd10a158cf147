//! The tokens that a node accepts, and what the holder of each may do.
//!
//! Owns the rules for them, and the current ones, which can be replaced while the node runs.

use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use netchan_proto::conn::auth::{Weakness, proof};
use netchan_proto::limits::{MAX_CHANNEL_RIGHTS, MAX_TOKENS};
use netchan_proto::{Pattern, Permissions, Rights, Side, Token};

use crate::error::{Error, ErrorKind};
use crate::sync::{AtomicU64, Mutex};
use crate::wake::lock;

/// The tokens that a node accepts, and what the holder of each may do: for
/// [`NodeBuilder::tokens`](crate::NodeBuilder::tokens), and for [`Node::set_tokens`](crate::Node::set_tokens) while it runs.
/// An invalid value is reported there.
///
/// ```
/// use netchan_node::Tokens;
/// use netchan_proto::Permissions;
///
/// let tokens = Tokens::new()
///     .main("secret of the operator")
///     .grant("secret of a monitor", Permissions::STATUS)
///     .grant_on("secret of a reader", Permissions::READ, "logs/**");
/// ```
#[derive(Clone, Default)]
#[must_use]
pub struct Tokens {
    main: Option<Token>,
    granted: Vec<(Token, Rights)>,
    renewal: Option<Renewal>,
    error: Option<Error>,
}

/// See [`Tokens::renew_with`].
#[derive(Clone, derive_more::Debug)]
pub(crate) struct Renewal(#[debug(skip)] Arc<dyn Fn() -> Vec<Vec<u8>> + Send + Sync>);

// `Tokens` is unwind safe, and has no state that a panic of the function could leave half changed.
impl UnwindSafe for Renewal {}
impl RefUnwindSafe for Renewal {}

impl Tokens {
    /// No tokens. A node that starts so serves only its own user, and one that has had tokens serves no peer.
    pub fn new() -> Tokens {
        Tokens::default()
    }

    /// Returns the tokens in the contents of a token file, as the program `netchan` reads it. There is at least one, and the first is
    /// the one to use with other nodes.
    ///
    /// ```
    /// let tokens = netchan_node::Tokens::parse_file(b"# Ansible managed\na long passphrase\n")?;
    /// assert_eq!(tokens, [b"a long passphrase"]);
    /// # Ok::<(), netchan_node::Error>(())
    /// ```
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if there is no token, or a line that is neither a token nor a comment.
    pub fn parse_file(contents: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
        let why = match netchan_proto::token_file::parse(contents) {
            Ok(tokens) if tokens.is_empty() => "the file is empty, or has only comments".to_owned(),
            Ok(tokens) => return Ok(tokens),
            Err(error) => error.to_string(),
        };
        Err(Error::new(ErrorKind::Config, why))
    }

    /// The token whose holder may do everything, 1 to 1024 bytes. The node itself uses it with other nodes.
    pub fn main(mut self, token: impl AsRef<[u8]>) -> Tokens {
        self.main = self.valid(token);
        self
    }

    /// Accepts a token with these permissions for all channels. Several grants of one token are united.
    pub fn grant(self, token: impl AsRef<[u8]>, may: Permissions) -> Tokens {
        self.add(token, may.into())
    }

    /// Accepts a token with these permissions for the channels whose names match the [`Pattern`] `channels`, and for their
    /// partitions. For the holder, others don't exist. Several grants of one token are united.
    pub fn grant_on(
        mut self,
        token: impl AsRef<[u8]>,
        may: Permissions,
        channels: impl AsRef<str>,
    ) -> Tokens {
        let channels = channels.as_ref();
        let refused = match Pattern::new(channels) {
            Ok(_) if channels.contains('@') => {
                "rights hold for all partitions of a channel: leave out the @".to_owned()
            }
            Ok(pattern) => return self.add(token, Rights::default().with(may, &pattern)),
            Err(error) => error.to_string(),
        };
        self.fail(format!("{channels:?} is not a pattern for the channels of a token: {refused}"));
        self
    }

    /// Has receivers, senders, workers and requests call `read` when a node refuses their token. They try the first 16 tokens that
    /// it returns, once each, before they fail with [`ErrorKind::Auth`]. The tokens that this node accepts do not change.
    ///
    /// It runs in the task that was refused, so it should do no more than read a small file.
    pub fn renew_with(mut self, read: impl Fn() -> Vec<Vec<u8>> + Send + Sync + 'static) -> Tokens {
        self.renewal = Some(Renewal(Arc::new(read)));
        self
    }

    /// Adds the `later` tokens. Their main token and their renewal replace these, if they have one.
    pub(crate) fn and(mut self, later: Tokens) -> Tokens {
        self.main = later.main.or(self.main);
        self.renewal = later.renewal.or(self.renewal);
        self.error = self.error.or(later.error);
        later.granted.into_iter().fold(self, |all, (token, rights)| all.unite(token, rights))
    }

    fn add(mut self, token: impl AsRef<[u8]>, rights: Rights) -> Tokens {
        let Some(token) = self.valid(token) else { return self };
        self.unite(token, rights)
    }

    fn unite(mut self, token: Token, rights: Rights) -> Tokens {
        match self.granted.iter_mut().find(|(known, _)| *known == token) {
            Some((_, all)) => *all = std::mem::take(all).and(&rights),
            None => self.granted.push((token, rights)),
        }
        self
    }

    fn valid(&mut self, token: impl AsRef<[u8]>) -> Option<Token> {
        Token::new(token).map_err(|error| self.fail(error.to_string())).ok()
    }

    /// Keeps the first error.
    fn fail(&mut self, what: String) {
        self.error.get_or_insert_with(|| Error::new(ErrorKind::Config, what));
    }

    /// Checks that there are as few as may be, and that none says nothing.
    pub(crate) fn check(self) -> Result<AcceptedTokens, Error> {
        if let Some(error) = self.error {
            return Err(error);
        }
        let wrong = |what: String| Err(Error::new(ErrorKind::Config, what));
        let count = self.granted.len() + usize::from(self.main.is_some());
        if count > MAX_TOKENS {
            return wrong(format!("a node has at most {MAX_TOKENS} tokens, not {count}"));
        }
        if self.granted.iter().any(|(token, _)| Some(token) == self.main.as_ref()) {
            return wrong(
                "a token with limited rights is the same as the main one, which has all rights".to_owned(),
            );
        }
        let patterns = self.granted.iter().flat_map(|(_, rights)| rights.by_pattern());
        let size: usize = patterns.map(|(_, pattern)| 4 + pattern.as_str().len()).sum();
        if size > MAX_CHANNEL_RIGHTS {
            return wrong(format!(
                "the patterns of all tokens take {size} bytes, of {MAX_CHANNEL_RIGHTS} that they may: use fewer or shorter ones"
            ));
        }
        Ok(AcceptedTokens { main: self.main, granted: self.granted.into(), renewal: self.renewal })
    }
}

/// Omits the tokens.
impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tokens").field("granted", &self.granted).finish_non_exhaustive()
    }
}

/// Valid tokens.
#[derive(Clone, Debug, Default)]
pub(crate) struct AcceptedTokens {
    pub(crate) main: Option<Token>,
    pub(crate) granted: Arc<[(Token, Rights)]>,
    pub(crate) renewal: Option<Renewal>,
}

impl AcceptedTokens {
    pub(crate) fn is_empty(&self) -> bool {
        self.main.is_none() && self.granted.is_empty()
    }

    /// The tokens besides the main one whose holders may do everything. Members of a cluster may use them.
    pub(crate) fn with_all_rights(&self) -> impl Iterator<Item = &Token> {
        let has_all = |(_, rights): &&(Token, Rights)| rights.everywhere() == Permissions::ALL;
        self.granted.iter().filter(has_all).map(|(token, _)| token)
    }

    /// The rights of who holds `token`; `None` if it is not accepted.
    pub(crate) fn rights(&self, token: &Token) -> Option<Rights> {
        if self.main.as_ref() == Some(token) {
            return Some(Permissions::ALL.into());
        }
        self.granted.iter().find(|(known, _)| known == token).map(|(_, rights)| rights.clone())
    }

    /// Like [`rights`](Self::rights), for a token that a client has sent. Its time does not depend on how much of a token is right.
    pub(crate) fn rights_of_bearer(&self, token: &Token) -> Option<Rights> {
        let (side, hash) = (Side::Dialler, &[0; 32]);
        let given = proof(token, side, hash, hash, None);
        let mut all = self.main.iter().chain(self.granted.iter().map(|(known, _)| known));
        self.rights(all.find(|known| known.verify(side, hash, hash, None, &given))?)
    }

    /// Leaves out the tokens that `wanted` lacks, or gives other rights. An `unknown` token takes the place of the main one.
    pub(crate) fn still_in(&self, wanted: &Tokens, unknown: impl FnOnce() -> Vec<u8>) -> AcceptedTokens {
        let wanted =
            AcceptedTokens { main: wanted.main.clone(), granted: wanted.granted[..].into(), renewal: None };
        let stays = |token: &Token| wanted.rights(token) == self.rights(token);
        let main = match &self.main {
            // A member of a cluster cannot do without a main token.
            Some(main) if !stays(main) => Token::new(unknown()).ok(),
            main => main.clone(),
        };
        let granted = self.granted.iter().filter(|(token, _)| stays(token)).cloned().collect();
        AcceptedTokens { main, granted, renewal: self.renewal.clone() }
    }

    /// The tokens that others could guess, with the words that name each to the operator.
    fn weak(&self) -> impl Iterator<Item = (&Token, String, Weakness)> {
        let main = self.main.iter().map(|token| (token, "the main token".to_owned()));
        let granted = self.granted.iter().map(|(token, rights)| (token, format!("the token for {rights}")));
        main.chain(granted).filter_map(|(token, name)| Some((token, name, token.weakness()?)))
    }

    /// For a node that other machines can reach: refuses new tokens that others could guess. One that was accepted `before`
    /// only gives a warning, as does one without patterns at the start of a node (`before` is `None`): earlier releases accept it.
    pub(crate) fn refuse_weak(&self, before: Option<&AcceptedTokens>) -> Result<(), Error> {
        for (token, name, weakness) in self.weak() {
            let is_known = match before {
                Some(before) => before.rights(token).is_some(),
                None => self.rights(token).is_some_and(|rights| rights.by_pattern().next().is_none()),
            };
            let what = format!(
                "others could guess {name}, which other machines can use: {weakness}; `netchan token` makes a strong one"
            );
            if !is_known {
                return Err(Error::new(ErrorKind::Config, what));
            }
            tracing::warn!("{what}");
        }
        Ok(())
    }
}

/// The tokens of a running node. All its connections share them.
#[derive(Debug)]
pub(crate) struct CurrentTokens {
    tokens: Mutex<Arc<AcceptedTokens>>,
    version: AtomicU64,
}

impl CurrentTokens {
    pub(crate) fn new(tokens: AcceptedTokens) -> CurrentTokens {
        CurrentTokens { tokens: Mutex::new(tokens.into()), version: AtomicU64::new(0) }
    }

    /// The tokens, and their version.
    pub(crate) fn get(&self) -> (Arc<AcceptedTokens>, u64) {
        let tokens = lock(&self.tokens);
        (Arc::clone(&tokens), self.version())
    }

    /// Changes with each replacement.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    pub(crate) fn replace(&self, tokens: AcceptedTokens) {
        let mut current = lock(&self.tokens);
        // A new version ends the connections that are in their handshake.
        if !current.is_empty() || !tokens.is_empty() {
            self.version.fetch_add(1, Ordering::Release);
        }
        *current = tokens.into();
    }
}

/// The token that one client uses with its node: the main one until that is refused.
#[derive(Debug, Default)]
pub(crate) struct ClientToken {
    /// The version of the node's tokens that `token` goes back to.
    version: Option<u64>,
    token: Option<Token>,
    /// Since the last successful handshake.
    refused: Vec<Token>,
}

impl ClientToken {
    /// The token for a new connection.
    pub(crate) fn get(&mut self, tokens: &CurrentTokens) -> Option<Token> {
        let (tokens, version) = tokens.get();
        if self.version.replace(version) != Some(version) {
            self.token.clone_from(&tokens.main);
        }
        self.token.clone()
    }

    pub(crate) fn on_accepted(&mut self) {
        self.refused.clear();
    }

    /// The token was refused. Returns whether there is another one to try.
    pub(crate) fn renew(&mut self, tokens: &CurrentTokens) -> bool {
        self.refused.extend(self.token.clone());
        let (tokens, _) = tokens.get();
        let read = tokens.renewal.iter().flat_map(|renewal| renewal.0()).take(MAX_TOKENS);
        let mut all = read.filter_map(|token| Token::new(token).ok()).chain(tokens.main.clone());
        match all.find(|token| !self.refused.contains(token)).filter(|_| self.refused.len() <= MAX_TOKENS) {
            Some(token) => self.token = Some(token),
            None => self.refused.clear(),
        }
        self.is_renewed()
    }

    /// Whether it replaces a refused one, and was not accepted yet.
    pub(crate) fn is_renewed(&self) -> bool {
        !self.refused.is_empty()
    }
}

#[cfg(all(test, loom))]
mod models {
    use std::future::poll_fn;
    use std::task::Poll;

    use loom::future::block_on;
    use loom::thread;

    use super::*;
    use crate::sync::model;
    use crate::wake::DriverWaker;

    /// A connection that waits for its peer notices other tokens, and then gets those.
    #[test]
    fn a_connection_notices_that_the_tokens_were_replaced() {
        model(3, || {
            let (driver, current) =
                (Arc::new(DriverWaker::default()), CurrentTokens::new(Tokens::new().check().unwrap()));
            let (waking, tokens) = (Arc::clone(&driver), Arc::new(current));
            let (_, version) = tokens.get();
            let replaced = Arc::clone(&tokens);
            thread::spawn(move || {
                replaced.replace(Tokens::new().main("other").check().unwrap());
                waking.wake();
            });
            block_on(poll_fn(|cx| {
                driver.set(cx.waker());
                if tokens.version() == version { Poll::Pending } else { Poll::Ready(()) }
            }));
            assert!(tokens.get().0.main.is_some());
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_of_ever_new_tokens_is_given_up() {
        let count = std::sync::atomic::AtomicU8::new(0);
        let tokens = Tokens::new()
            .main("old")
            .renew_with(move || vec![vec![], vec![count.fetch_add(1, Ordering::Relaxed)]]);
        let (tokens, mut token) = (CurrentTokens::new(tokens.check().unwrap()), ClientToken::default());
        token.get(&tokens);
        assert_eq!((0..100).take_while(|_| token.renew(&tokens)).count(), MAX_TOKENS);
    }

    fn refused(tokens: Tokens) -> String {
        let error = tokens.check().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Config);
        error.to_string()
    }

    // NC-ADM-034
    #[test]
    fn tokens_are_few_and_all_different() {
        let grants = |count: usize| {
            (0..count).fold(Tokens::new(), |all, n| all.grant(n.to_string(), Permissions::READ))
        };
        assert!(grants(MAX_TOKENS).check().is_ok());
        assert!(refused(grants(MAX_TOKENS + 1)).contains("at most 16"));
        assert!(refused(grants(MAX_TOKENS).main("main")).contains("at most 16"));
        assert!(refused(grants(2).main("1")).contains("the same"));
    }

    // NC-ADM-040
    #[test]
    fn grants_of_one_token_are_united() {
        let tokens = Tokens::new().grant("a", Permissions::STATUS).grant_on("a", Permissions::READ, "logs/*");
        let tokens = tokens.grant_on("a", Permissions::PUBLISH, "in").check().unwrap();
        let rights = tokens.rights(&Token::new("a").unwrap()).unwrap();
        assert_eq!(rights.to_string(), "status publish=in read=logs/*");
        assert_eq!((tokens.granted.len(), tokens.rights(&Token::new("b").unwrap())), (1, None));
    }

    #[test]
    fn an_invalid_value_is_reported_and_the_token_is_not() {
        for (channels, why) in [("logs/a**", "column 7"), ("", "empty"), ("orders@1", "all partitions")] {
            let error = refused(Tokens::new().grant_on("s3cret", Permissions::READ, channels));
            assert!(error.contains(why) && !error.contains("s3cret"), "{error}");
        }
        assert!(refused(Tokens::new().main("")).contains("1 to 1024 bytes"));
        let long = "x".repeat(250);
        let many =
            (0..9).fold(Tokens::new(), |all, n| all.grant_on("t", Permissions::READ, format!("{long}{n}")));
        assert!(refused(many).contains("fewer or shorter"));
        let tokens = Tokens::new().main("s3cret").grant("s3cret too", Permissions::READ);
        assert!(!format!("{tokens:?}").contains("s3cret"));
    }

    // NC-ADM-045
    #[test]
    fn weak_tokens_are_refused_where_no_release_accepts_them() {
        let strong = "correct horse battery";
        let check = |tokens: Tokens, before: Option<Tokens>| {
            let before = before.map(|before| before.check().unwrap());
            tokens.check().unwrap().refuse_weak(before.as_ref()).map_err(|error| error.to_string())
        };
        let old = || Tokens::new().main("s3cret").grant("short", Permissions::READ);
        assert_eq!(check(old(), None), Ok(()));
        assert_eq!(check(old(), Some(old())), Ok(()));
        let by_channel = Tokens::new().main(strong).grant_on("short", Permissions::READ, "a");
        let error = check(by_channel.clone(), None).unwrap_err();
        assert!(
            error.contains("read=a") && error.contains("16 bytes") && !error.contains("short"),
            "{error}"
        );
        assert!(check(by_channel, Some(old())).is_ok(), "it was accepted before");
        let error = check(Tokens::new().main("hunter2"), Some(old())).unwrap_err();
        assert!(error.contains("the main token"), "{error}");
    }
}
