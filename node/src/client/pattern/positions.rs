//! Positions in several channels, of one node or of a cluster.

use std::collections::BTreeMap;

use netchan_proto::{ChannelName, Holder, LogId, NodeId, Position, Timestamp};

use super::shared_map::SharedMap;

/// The key of the place among the notices of retired nodes. As one of the places, it is kept by all programs that save positions.
const NOTICES: NodeId = NodeId([0xff; 16]);

/// Positions in several channels, to resume from. A receiver by pattern gives its own; a program can store them.
///
/// Those of one node have one entry for each name. Those of [all holders](crate::PatternBuilder::all) have one for each log, with its node.
///
/// A receiver adds its [place](Self::places) in each node's list of deleted channels. Serde keeps it.
///
/// Clones share their memory. So cloning is cheap, and comparing two clones costs about as much as they differ.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChannelPositions(
    /// The key has the log if the entry has a holder, and else [`LogId::NONE`].
    SharedMap<(ChannelName, LogId), (Position, Option<Holder>)>,
    /// The places in the lists of deletions.
    BTreeMap<NodeId, u64>,
);

impl ChannelPositions {
    /// The position in one channel of a single node.
    #[must_use]
    pub fn get(&self, channel: &ChannelName) -> Option<Position> {
        self.get_on(None, channel)
    }

    /// The position in the channel of one holder, such as [that of a record](netchan_proto::Record::holder).
    #[must_use]
    pub fn get_on(&self, holder: Option<&Holder>, channel: &ChannelName) -> Option<Position> {
        let mut logs =
            self.0.from(&(channel.clone(), LogId::NONE)).take_while(|((name, _), _)| name == channel);
        let found = logs.find(|(_, (_, other))| other.as_ref().map(Holder::node) == holder.map(Holder::node));
        found.map(|(_, (position, _))| *position)
    }

    /// The position in one log of a channel, whichever node has it.
    #[must_use]
    pub fn get_in(&self, channel: &ChannelName, log: LogId) -> Option<Position> {
        let entry = |key| self.0.get(&(channel.clone(), key)).map(|(position, _)| *position);
        entry(log).or_else(|| entry(LogId::NONE)).filter(|position| position.log == log)
    }

    /// Sets the position in one channel. If its log has an entry with a holder, that one moves.
    pub fn set(&mut self, channel: ChannelName, position: Position) {
        match self.0.get(&(channel.clone(), position.log)) {
            Some((_, holder)) => self.0.insert((channel, position.log), (position, holder.clone())),
            None => self.0.insert((channel, LogId::NONE), (position, None)),
        }
    }

    /// Removes the position in one channel of a single node, and that in `log` if it has a holder.
    pub(super) fn remove(&mut self, channel: &ChannelName, log: LogId) {
        [log, LogId::NONE].into_iter().for_each(|key| self.0.remove(&(channel.clone(), key)));
    }

    /// Sets the position in the log of one holder. Without a holder, like [`set`](Self::set).
    pub fn set_on(&mut self, holder: Option<Holder>, channel: ChannelName, position: Position) {
        if holder.is_none() {
            return self.set(channel, position);
        }
        let unheld = (channel.clone(), LogId::NONE);
        if self.0.get(&unheld).is_some_and(|(known, _)| known.log == position.log) {
            self.0.remove(&unheld);
        }
        self.0.insert((channel, position.log), (position, holder));
    }

    /// All positions, in the order of channel names. A name comes once for each of its holders.
    pub fn iter(&self) -> impl Iterator<Item = (&ChannelName, &Position)> {
        self.entries().map(|(_, channel, position)| (channel, position))
    }

    /// Like [`iter`](Self::iter), with the holders.
    pub fn entries(&self) -> impl Iterator<Item = (Option<&Holder>, &ChannelName, &Position)> {
        self.0.iter().map(entry)
    }

    /// The entries that are new or have moved since `earlier`, a clone of these positions from before. With other positions it gives the
    /// same answer, but visits all entries.
    pub fn changed_since<'a>(
        &'a self,
        earlier: &'a ChannelPositions,
    ) -> impl Iterator<Item = (Option<&'a Holder>, &'a ChannelName, &'a Position)> {
        self.0.changes(&earlier.0).filter_map(|[_, new]| new).map(entry)
    }

    /// The entries of `earlier` that are gone. Together with [`changed_since`](Self::changed_since), a program can save only what is new.
    pub fn removed_since<'a>(
        &'a self,
        earlier: &'a ChannelPositions,
    ) -> impl Iterator<Item = (Option<&'a Holder>, &'a ChannelName, &'a Position)> {
        self.0.changes(&earlier.0).filter_map(|[old, new]| old.filter(|_| new.is_none())).map(entry)
    }

    /// All positions, beginning after the channel `last` and going round.
    pub(super) fn in_turn(
        &self,
        last: Option<&ChannelName>,
    ) -> impl Iterator<Item = (&ChannelName, &Position)> {
        let later = last.map(|last| self.0.from(&(last.clone(), LogId([0xff; 16]))));
        later
            .into_iter()
            .flatten()
            .chain(self.0.iter())
            .map(entry)
            .map(|(_, channel, position)| (channel, position))
    }

    /// Keeps only the entries for which `keep` returns true.
    pub fn retain(&mut self, mut keep: impl FnMut(Option<&Holder>, &ChannelName, &Position) -> bool) {
        for (key, (position, holder)) in self.0.clone().iter() {
            if !keep(holder.as_ref(), &key.0, position) {
                self.0.remove(key);
            }
        }
    }

    /// The number of positions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are no positions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.len() == 0
    }

    /// How far each node's deletions were reported. A receiver of a single node has [`NodeId::NONE`] for it. A program that stores the
    /// entries one by one stores these too, to be told of channels that come and go while it is away. A receiver of all holders has
    /// one more, by which it is told the same of nodes.
    pub fn places(&self) -> impl Iterator<Item = (NodeId, u64)> {
        self.1.iter().map(|(node, place)| (*node, *place))
    }

    /// Sets or removes one of the [`places`](Self::places).
    pub fn set_place(&mut self, node: NodeId, place: Option<u64>) {
        match place.filter(|place| *place > 0) {
            Some(place) => self.1.insert(node, place),
            None => self.1.remove(&node),
        };
    }

    pub(crate) fn place_on(&self, node: NodeId) -> Option<u64> {
        self.1.get(&node).copied()
    }

    pub(crate) fn retain_places(&mut self, keep: impl Fn(NodeId) -> bool) {
        self.1.retain(|node, _| *node == NOTICES || keep(*node));
    }

    /// The time up to which the notices of retired nodes were handled (NC-HST-028).
    pub(crate) fn notices_until(&self) -> Option<Timestamp> {
        self.place_on(NOTICES).map(|place| Timestamp(place.cast_signed()))
    }

    /// Moves that time forward.
    pub(crate) fn pass_notices(&mut self, until: Timestamp) {
        if Some(until) > self.notices_until() {
            self.set_place(NOTICES, Some(until.0.max(1).cast_unsigned()));
        }
    }

    /// Returns true if no receiver has left a trace in them.
    pub(crate) fn is_of_first_run(&self) -> bool {
        self.is_empty() && self.1.keys().all(|node| *node == NOTICES)
    }
}

type Stored = ((ChannelName, LogId), (Position, Option<Holder>));

fn entry(((channel, _), (position, holder)): &Stored) -> (Option<&Holder>, &ChannelName, &Position) {
    (holder.as_ref(), channel, position)
}

/// Positions on a single node: the last one of a name counts.
impl FromIterator<(ChannelName, Position)> for ChannelPositions {
    fn from_iter<T: IntoIterator<Item = (ChannelName, Position)>>(positions: T) -> ChannelPositions {
        let mut all = ChannelPositions::default();
        positions
            .into_iter()
            .for_each(|(channel, position)| all.0.insert((channel, LogId::NONE), (position, None)));
        all
    }
}

/// A map from channel names to positions. With a holder, the key is `CHANNEL#NODE#NAME`. A place has the key `#NODE`, and is
/// the offset of a position in no log.
#[cfg(feature = "serde")]
impl serde::Serialize for ChannelPositions {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let entries = self.entries().map(|(holder, channel, position)| match holder {
            Some(holder) => (format!("{channel}#{}#{}", holder.node(), holder.name()), *position),
            None => (channel.to_string(), *position),
        });
        let places = self.places().map(|(node, place)| {
            let offset = netchan_proto::Offset(place);
            (format!("#{node}"), Position { log: LogId::NONE, epoch: netchan_proto::Epoch(0), offset })
        });
        serializer.collect_map(entries.chain(places))
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for ChannelPositions {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<ChannelPositions, D::Error> {
        use serde::de::Error;

        let mut positions = ChannelPositions::default();
        for (key, position) in BTreeMap::<String, Position>::deserialize(deserializer)? {
            if let Some(node) = key.strip_prefix('#') {
                positions.set_place(node.parse().map_err(D::Error::custom)?, Some(position.offset.0));
                continue;
            }
            let mut parts = key.splitn(3, '#');
            let channel = ChannelName::new(parts.next().unwrap_or_default()).map_err(D::Error::custom)?;
            let node = parts.next().map(str::parse).transpose().map_err(D::Error::custom)?;
            let holder = node.map(|node| Holder::new(node, parts.next().unwrap_or_default()));
            positions.set_on(holder, channel, position);
        }
        Ok(positions)
    }
}
