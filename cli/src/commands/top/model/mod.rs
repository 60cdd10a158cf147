//! The state of `netchan top`: the node, and what is selected, sorted, filtered and open.
//!
//! Samples and keys change it. It does no I/O and reads no clock.
//!
//! | module | holds |
//! |---|---|
//! | [`history`] | the rates of the last samples |
//! | [`rows`] | channels and peers, with rates and lags from two samples |
//! | [`node`] | the node's counters |
//! | [`columns`], [`list`] | columns to sort by; sorting, selection and scrolling |

use std::time::Duration;

use netchan::QueueInfo;

use super::sample::Sample;

mod columns;
mod history;
mod list;
mod node;
mod rows;

pub(crate) use self::columns::{ChannelColumn, PeerColumn};
pub(crate) use self::history::History;
pub(crate) use self::list::{Column, List};
pub(crate) use self::node::NodeRow;
pub(crate) use self::rows::{Channel, Lag, PeerRow};

/// How long a notice stays on the screen.
const NOTICE_TIME: Duration = Duration::from_secs(30);
/// The shortest and the longest time between samples.
const INTERVALS: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(60));
/// The longest filter that can be typed.
const MAX_FILTER: usize = 64;

/// The three pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tab {
    Channels,
    Peers,
    Node,
}

impl Tab {
    pub(crate) const ALL: [Tab; 3] = [Tab::Channels, Tab::Peers, Tab::Node];

    fn beside(self, by: isize) -> Tab {
        let at = (self as isize + by).rem_euclid(Tab::ALL.len() as isize);
        Tab::ALL.get(at as usize).copied().unwrap_or(self)
    }
}

/// An action of the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Quit,
    Interrupt,
    Suspend,
    Redraw,
    /// Selects a row this far below, or above if negative.
    Go(isize),
    GoPages(isize),
    Open,
    Back,
    Show(Tab),
    /// Shows the tab this far to the right, or to the left if negative.
    Beside(isize),
    /// Sorts by the column this far to the right, or to the left if negative.
    SortNext(isize),
    Reverse,
    Filter,
    Type(char),
    Erase,
    Accept,
    Clear,
    Pause,
    Slower,
    Faster,
    Help,
}

/// What the program does after an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Continue,
    Quit,
    /// Ends with the exit code of Ctrl-C.
    Interrupt,
    /// Suspends the program, after Ctrl-Z.
    Suspend,
    /// Draws the whole screen again.
    Redraw,
}

/// A message about the node, and its time.
#[derive(Clone, Debug)]
pub(crate) struct Notice {
    pub(crate) what: String,
    pub(crate) at: Duration,
}

/// The state of the program.
#[derive(Clone, Debug)]
pub(crate) struct Model {
    /// The node and prefix, for display.
    pub(crate) place: String,
    pub(crate) interval: Duration,
    /// The current time, monotonic.
    pub(crate) now: Duration,
    /// When the last sample was taken.
    pub(crate) sampled: Option<Duration>,
    pub(crate) node: Option<NodeRow>,
    channels: Vec<Channel>,
    peers: Vec<PeerRow>,
    groups: Vec<QueueInfo>,
    /// Error of the last poll, and the time since when polls fail.
    pub(crate) trouble: Option<Notice>,
    notice: Option<Notice>,
    pub(crate) tab: Tab,
    /// The channel that is open on the page of channels or of peers.
    pub(crate) open: Option<String>,
    pub(crate) channel_list: List<ChannelColumn>,
    pub(crate) peer_list: List<PeerColumn>,
    /// The first line on the page of the node.
    pub(crate) node_top: usize,
    pub(crate) filter: String,
    pub(crate) is_filtering: bool,
    pub(crate) is_paused: bool,
    pub(crate) is_helping: bool,
}

impl Model {
    pub(crate) fn new(place: String, interval: Duration) -> Model {
        Model {
            place,
            interval: interval.clamp(INTERVALS.0, INTERVALS.1),
            now: Duration::ZERO,
            sampled: None,
            node: None,
            channels: Vec::new(),
            peers: Vec::new(),
            groups: Vec::new(),
            trouble: None,
            notice: None,
            tab: Tab::Channels,
            open: None,
            channel_list: List::new(ChannelColumn::Records),
            peer_list: List::new(PeerColumn::Lag),
            node_top: 0,
            filter: String::new(),
            is_filtering: false,
            is_paused: false,
            is_helping: false,
        }
    }

    /// Sets the time.
    pub(crate) fn tick(&mut self, now: Duration) {
        self.now = self.now.max(now);
    }

    /// Adds a sample.
    pub(crate) fn update(&mut self, sample: &Sample) {
        self.tick(sample.taken);
        let before = self.node.take();
        let same = before.as_ref().is_some_and(|before| before.status.node == sample.node.node);
        let runs_on =
            same && before.as_ref().is_some_and(|before| before.status.started == sample.node.started);
        let took = self.sampled.map(|sampled| sample.taken.saturating_sub(sampled)).filter(|_| same);
        let notice = match (&before, &self.trouble) {
            (Some(_), _) if !same => Some("another node has this address now".to_owned()),
            (Some(_), _) if !runs_on => Some("the node was restarted".to_owned()),
            (Some(_), Some(_)) => Some("reconnected".to_owned()),
            _ => sample.unreadable.as_ref().map(ToString::to_string),
        };
        if let Some(what) = notice {
            self.notice = Some(Notice { what, at: sample.taken });
        }
        self.trouble = None;
        self.node = Some(NodeRow::new(sample, before.filter(|_| runs_on).zip(took)));
        let channels = std::mem::take(&mut self.channels);
        self.channels = rows::channels(sample, if same { channels } else { Vec::new() }, took);
        let peers = std::mem::take(&mut self.peers);
        self.peers = rows::peers(sample, if runs_on { peers } else { Vec::new() }, took);
        self.groups.clone_from(&sample.groups);
        self.sampled = Some(sample.taken);
    }

    /// Records that a poll failed.
    pub(crate) fn failed(&mut self, why: String, now: Duration) {
        self.tick(now);
        let at = self.trouble.as_ref().map_or(now, |trouble| trouble.at);
        self.trouble = Some(Notice { what: why, at });
    }

    /// The last notice, unless it is old.
    pub(crate) fn notice(&self) -> Option<&Notice> {
        self.notice.as_ref().filter(|notice| self.now.saturating_sub(notice.at) < NOTICE_TIME)
    }

    /// The channel that is open, if it still exists.
    pub(crate) fn open_channel(&self) -> Option<&Channel> {
        let open = self.open.as_ref()?;
        self.channels.iter().find(|channel| channel.info.name.as_str() == open)
    }

    fn passes(&self, texts: &[&str]) -> bool {
        let filter = self.filter.to_lowercase();
        filter.is_empty() || texts.iter().any(|text| text.to_lowercase().contains(&filter))
    }

    /// The channels that pass the filter, sorted.
    pub(crate) fn shown_channels(&self) -> Vec<&Channel> {
        let passing = self.channels.iter().filter(|channel| self.passes(&[channel.info.name.as_str()]));
        self.channel_list.order(passing)
    }

    /// The peers of the open channel, or all that pass the filter, sorted.
    pub(crate) fn shown_peers(&self) -> Vec<&PeerRow> {
        let is_shown = |row: &&PeerRow| match &self.open {
            Some(open) => row.peer.channel.as_str() == open,
            None => self.passes(&[row.peer.channel.as_str(), &row.peer.peer, &row.peer.node.to_string()]),
        };
        self.peer_list.order(self.peers.iter().filter(is_shown))
    }

    /// The peers of a channel, the one with the largest lag first.
    pub(crate) fn peers_of(&self, channel: &str) -> Vec<&PeerRow> {
        List::new(PeerColumn::Lag).order(self.peers.iter().filter(|row| row.peer.channel.as_str() == channel))
    }

    /// The groups of workers of all channels, sorted by channel and name.
    pub(crate) fn groups(&self) -> &[QueueInfo] {
        &self.groups
    }

    /// The rows of the list that are on the screen, and the number of all rows. `None` if all are on the screen.
    pub(crate) fn rows_shown(&self) -> Option<(std::ops::Range<usize>, usize)> {
        let (shown, count) = match self.list() {
            Shown::Channels => {
                let count = self.shown_channels().len();
                (self.channel_list.shown(count), count)
            }
            Shown::Peers => {
                let count = self.shown_peers().len();
                (self.peer_list.shown(count), count)
            }
            Shown::Node => return None,
        };
        (shown.len() < count).then_some((shown, count))
    }

    pub(crate) fn channel_count(&self) -> usize {
        self.channels.len()
    }

    pub(crate) fn peer_count(&self) -> usize {
        self.peers.len()
    }

    /// Handles an action.
    pub(crate) fn act(&mut self, action: Action) -> Outcome {
        match action {
            Action::Quit => return Outcome::Quit,
            Action::Interrupt => return Outcome::Interrupt,
            Action::Suspend => return Outcome::Suspend,
            Action::Redraw => return Outcome::Redraw,
            Action::Go(rows) => self.go(rows),
            Action::GoPages(pages) => self.go(pages.saturating_mul(self.page())),
            Action::Open => self.open_selected(),
            Action::Back if self.is_helping => self.is_helping = false,
            Action::Back if self.open.is_some() => self.open = None,
            Action::Back => self.filter.clear(),
            Action::Show(tab) => self.show(tab),
            Action::Beside(by) => self.show(self.tab.beside(by)),
            Action::SortNext(by) => match self.list() {
                Shown::Channels => self.channel_list.sort_next(by),
                Shown::Peers => self.peer_list.sort_next(by),
                Shown::Node => {}
            },
            Action::Reverse => match self.list() {
                Shown::Channels => self.channel_list.is_reversed ^= true,
                Shown::Peers => self.peer_list.is_reversed ^= true,
                Shown::Node => {}
            },
            Action::Filter => {
                self.open = None;
                self.is_filtering = self.tab != Tab::Node;
            }
            Action::Type(c) => {
                if self.filter.chars().count() < MAX_FILTER {
                    self.filter.push(c);
                }
            }
            Action::Erase => drop(self.filter.pop()),
            Action::Accept => self.is_filtering = false,
            Action::Clear => {
                self.filter.clear();
                self.is_filtering = false;
            }
            Action::Pause => self.is_paused ^= true,
            Action::Slower => self.interval = (self.interval * 2).min(INTERVALS.1),
            Action::Faster => self.interval = (self.interval / 2).max(INTERVALS.0),
            Action::Help => self.is_helping ^= true,
        }
        Outcome::Continue
    }

    /// The list that the keys move.
    fn list(&self) -> Shown {
        match (self.tab, &self.open) {
            (Tab::Node, _) => Shown::Node,
            (_, Some(_)) | (Tab::Peers, None) => Shown::Peers,
            (Tab::Channels, None) => Shown::Channels,
        }
    }

    fn page(&self) -> isize {
        match self.list() {
            Shown::Channels => self.channel_list.page(),
            Shown::Peers => self.peer_list.page(),
            Shown::Node => 10,
        }
    }

    fn show(&mut self, tab: Tab) {
        (self.tab, self.open, self.is_helping) = (tab, None, false);
    }

    fn go(&mut self, by: isize) {
        match self.list() {
            Shown::Channels => {
                let mut list = self.channel_list.clone();
                list.go(&self.shown_channels(), by);
                self.channel_list = list;
            }
            Shown::Peers => {
                let mut list = self.peer_list.clone();
                list.go(&self.shown_peers(), by);
                self.peer_list = list;
            }
            Shown::Node => self.node_top = self.node_top.saturating_add_signed(by),
        }
    }

    fn open_selected(&mut self) {
        match self.list() {
            Shown::Channels => self.open = self.channel_list.selected_key(&self.shown_channels()),
            Shown::Peers if self.open.is_none() => {
                let rows = self.shown_peers();
                let selected = self.peer_list.selected(&rows).and_then(|at| rows.get(at));
                self.open = selected.map(|row| row.peer.channel.to_string());
            }
            Shown::Peers | Shown::Node => {}
        }
    }
}

/// The list on the screen.
enum Shown {
    Channels,
    Peers,
    Node,
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
