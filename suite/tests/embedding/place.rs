//! The columns of the table: where a channel is, and through which kind of handle the program uses it.

use std::time::Duration;

use netchan_tokio::{Durability, Error, LogInfo, Node, Partitions, Record, SenderBuilder, Settings, Start};
use tempfile::TempDir;

use crate::handle::{Handle, KINDS, Kind, key};
use crate::process::Holder;

pub(crate) const NAME: &str = "orders";
/// Longer than any cell takes on a slow and busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    ThisProcess,
    SecondProcess,
    Remote,
    ByName,
    OwnTransport,
}

const PLACES: [Place; 5] =
    [Place::ThisProcess, Place::SecondProcess, Place::Remote, Place::ByName, Place::OwnTransport];

/// Runs a row of the table, and names the cells that fail. Each has a single thread, on which no background task can win a race.
pub(crate) fn row(promise: impl AsyncFn(&mut Cell) -> Result<(), Error> + Sync) {
    row_of(&KINDS, promise);
}

pub(crate) fn row_of(kinds: &[Kind], promise: impl AsyncFn(&mut Cell) -> Result<(), Error> + Sync) {
    let run = &|place, kind| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let cell = async { promise(&mut Cell::new(place, kind).await?).await };
        runtime.block_on(async { tokio::time::timeout(PATIENCE, cell).await.expect("it hangs").unwrap() });
    };
    let mut failed = Vec::new();
    for &kind in kinds {
        std::thread::scope(|scope| {
            let cells = PLACES.map(|place| {
                let name = format!("{place:?}/{kind:?}");
                (
                    std::thread::Builder::new()
                        .name(name.clone())
                        .spawn_scoped(scope, move || run(place, kind))
                        .unwrap(),
                    name,
                )
            });
            failed.extend(cells.into_iter().filter_map(|(cell, name)| cell.join().is_err().then_some(name)));
        });
    }
    assert!(failed.is_empty(), "{} of {} cells fail: {failed:?}", failed.len(), kinds.len() * PLACES.len());
}

/// The builder that `$method` of the program's node makes for `$name`, in the cell's place.
macro_rules! reach {
    ($cell:expr, $method:ident, $name:expr) => {{
        let (builder, socket) = ($cell.node.$method($cell.target($name)), $cell.dir.path().join("streams"));
        match $cell.place {
            $crate::place::Place::OwnTransport => {
                builder.connect_with(move || tokio::net::UnixStream::connect(socket.clone()))
            }
            _ => builder,
        }
    }};
}
pub(crate) use reach;

/// A program, and an empty channel that is synced only on request.
pub(crate) struct Cell {
    pub(crate) place: Place,
    pub(crate) kind: Kind,
    pub(crate) node: Node,
    holder: Option<Holder>,
    pub(crate) dir: TempDir,
}

impl Cell {
    async fn new(place: Place, kind: Kind) -> Result<Cell, Error> {
        let dir = tempfile::tempdir().unwrap();
        let holder = (place != Place::ThisProcess).then(|| Holder::start(dir.path()));
        let mut cell = Cell { place, kind, node: Node::builder().start().await?, holder, dir };
        cell.restart_program().await?;
        let mut settings = Settings::default().durability(Durability::Os);
        if kind.has_partitions {
            settings = settings.partitions(Partitions::new(2).ok());
        }
        cell.operator().await?.create(NAME, settings).await?;
        Ok(cell)
    }

    pub(crate) async fn restart_program(&mut self) -> Result<(), Error> {
        self.node.shutdown(PATIENCE).await?;
        let builder = match self.place {
            Place::ThisProcess | Place::SecondProcess => {
                Node::builder().data_dir(self.dir.path().join("data")).shared(true)
            }
            Place::ByName => Node::builder().find_through(self.holder.iter().map(|holder| &holder.address)),
            Place::Remote | Place::OwnTransport => Node::builder(),
        };
        self.node = builder.start().await?;
        Ok(())
    }

    /// Kills the process that has the channel, if that is another one. It starts again, or the program takes over its directory.
    pub(crate) fn kill_holder(&mut self) {
        match &mut self.holder {
            Some(holder) if self.place == Place::SecondProcess => holder.process.kill(),
            Some(holder) => holder.kill_and_restart(),
            None => {}
        }
    }

    pub(crate) fn target(&self, name: &str) -> String {
        match &self.holder {
            Some(holder) if self.place == Place::Remote => format!("{}/{name}", holder.address),
            _ => name.to_owned(),
        }
    }

    /// The name of the first log.
    pub(crate) fn log(&self) -> &'static str {
        if self.kind.has_partitions { "orders@0" } else { NAME }
    }

    pub(crate) fn sender(&self) -> SenderBuilder {
        let builder = reach!(self, sender, NAME);
        if self.place == Place::ByName { builder.in_cluster() } else { builder }
    }

    pub(crate) async fn open(&self) -> Result<Handle, Error> {
        Handle::open(self.sender(), self.kind).await
    }

    /// A node beside the channel, which does not depend on the way that is tested.
    pub(crate) async fn operator(&self) -> Result<Node, Error> {
        Node::builder().data_dir(self.dir.path().join("data")).shared(true).start().await
    }

    pub(crate) async fn logs(&self) -> Result<Vec<LogInfo>, Error> {
        let operator = self.operator().await?;
        let logs = operator.channels(NAME).await?;
        operator.shutdown(PATIENCE).await?;
        Ok(logs)
    }

    pub(crate) async fn durable(&self) -> Result<u64, Error> {
        Ok(self.logs().await?.iter().map(|log| log.durable.0).sum())
    }

    /// The records of all channels, as they are stored.
    pub(crate) async fn records(&self) -> Result<Vec<Record>, Error> {
        let mut all =
            self.operator().await?.receiver_of("**").from(Start::Earliest).follow(false).open().await?;
        let mut records = Vec::new();
        while let Some(received) = all.recv().await? {
            records.push(received.record);
        }
        Ok(records)
    }

    /// The numbers that were sent, sorted. Each log must have its own in order.
    pub(crate) async fn stored(&self) -> Result<Vec<u64>, Error> {
        let (logs, operator, mut all) = (self.logs().await?, self.operator().await?, Vec::new());
        for log in logs {
            let (builder, before) =
                (operator.receiver(log.name.as_str()).from(Start::Earliest).follow(false), all.len());
            if self.kind.is_typed {
                let mut values = builder.typed::<String>().encrypt(&key()).open().await?;
                while let Some(value) = values.recv().await? {
                    all.push(number(value.value.as_bytes()));
                }
            } else {
                let mut records = builder.open().await?;
                while let Some(record) = records.recv().await? {
                    all.push(number(&record.payload));
                }
            }
            assert!(all[before..].is_sorted(), "{all:?}");
        }
        all.sort_unstable();
        Ok(all)
    }
}

pub(crate) fn number(text: &[u8]) -> u64 {
    str::from_utf8(text).unwrap().parse().unwrap()
}
