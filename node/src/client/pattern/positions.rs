//! Positions in several channels, of one node or of a cluster.

use std::collections::BTreeMap;

use netchan_proto::{ChannelName, Holder, LogId, NodeId, Position};

/// Positions in several channels, to resume from. A receiver by pattern gives its own; a program can store them.
///
/// Those of one node have one entry for each name. Those of [all holders](crate::PatternBuilder::all) have one for each log, with its node.
///
/// A receiver that [reports deletions](crate::PatternBuilder::report_deletions) adds its [place](Self::places) in each node's list of
/// them. Serde keeps it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChannelPositions(
    /// The key has the log if the entry has a holder, and else [`LogId::NONE`].
    BTreeMap<(ChannelName, LogId), (Position, Option<Holder>)>,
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
        let mut logs = self.0.range((channel.clone(), LogId::NONE)..=(channel.clone(), LogId([0xff; 16])));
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
        match self.0.get_mut(&(channel.clone(), position.log)) {
            Some((known, _)) => *known = position,
            None => drop(self.0.insert((channel, LogId::NONE), (position, None))),
        }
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
        self.0.iter().map(|((channel, _), (position, holder))| (holder.as_ref(), channel, position))
    }

    /// Keeps only the entries for which `keep` returns true.
    pub fn retain(&mut self, mut keep: impl FnMut(Option<&Holder>, &ChannelName, &Position) -> bool) {
        self.0.retain(|(channel, _), (position, holder)| keep(holder.as_ref(), channel, position));
    }

    /// The number of positions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are no positions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// How far each node's deletions were reported. A receiver of a single node has [`NodeId::NONE`] for it. A program that stores the
    /// entries one by one stores these too, to be told of channels that come and go while it is away.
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
        self.1.retain(|node, _| keep(*node));
    }

    /// Returns true if no receiver has left a trace in them.
    pub(crate) fn is_of_first_run(&self) -> bool {
        self.0.is_empty() && self.1.is_empty()
    }
}

/// Positions on a single node: the last one of a name counts.
impl FromIterator<(ChannelName, Position)> for ChannelPositions {
    fn from_iter<T: IntoIterator<Item = (ChannelName, Position)>>(positions: T) -> ChannelPositions {
        let entry = |(channel, position)| ((channel, LogId::NONE), (position, None));
        ChannelPositions(positions.into_iter().map(entry).collect(), BTreeMap::new())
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
