//! SQLite in this process: a table of records with an index on key and offset, and prepared statements.

use anyhow::{Result, ensure};
use bytes::Bytes;
use rusqlite::{Connection, OptionalExtension, Statement};
use tempfile::TempDir;

use super::{Get, Put};
use crate::keys::data::{Entry, Key};

/// The cache has 256 MiB, as netchan's indexes may. It holds all data of each row.
const SCHEMA: &str = "
    PRAGMA synchronous = FULL;
    PRAGMA cache_size = -262144;
    CREATE TABLE records (offset INTEGER PRIMARY KEY, key BLOB NOT NULL, value BLOB NOT NULL);
    CREATE INDEX by_key ON records (key, offset);";

pub struct Database {
    connection: Connection,
    _dir: TempDir,
}

impl Database {
    pub fn create() -> Result<Database> {
        let dir = tempfile::tempdir()?;
        let connection = Connection::open(dir.path().join("state.db"))?;
        let mode: String = connection.query_row("PRAGMA journal_mode = WAL", [], |row| row.get(0))?;
        ensure!(mode == "wal", "SQLite cannot use a write-ahead log here");
        connection.execute_batch(SCHEMA)?;
        Ok(Database { connection, _dir: dir })
    }

    pub fn prepare(&self) -> Result<Sqlite<'_>> {
        let prepare = |text| self.connection.prepare(text);
        Ok(Sqlite {
            begin: prepare("BEGIN IMMEDIATE")?,
            commit: prepare("COMMIT")?,
            insert: prepare("INSERT INTO records (key, value) VALUES (?, ?)")?,
            newest: prepare("SELECT value FROM records WHERE key = ? ORDER BY offset DESC LIMIT 1")?,
        })
    }
}

pub struct Sqlite<'a> {
    begin: Statement<'a>,
    commit: Statement<'a>,
    insert: Statement<'a>,
    newest: Statement<'a>,
}

impl Sqlite<'_> {
    /// Does the work under the write lock, and syncs once.
    pub fn transaction(&mut self, work: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        self.begin.execute([])?;
        work(self)?;
        self.commit.execute([])?;
        Ok(())
    }

    pub fn insert(&mut self, entry: &Entry) -> Result<()> {
        self.insert.execute((entry.key.as_bytes(), &entry.value[..]))?;
        Ok(())
    }

    pub fn newest(&mut self, key: Key) -> Result<Option<Vec<u8>>> {
        Ok(self.newest.query_row([key.as_bytes()], |row| row.get(0)).optional()?)
    }
}

impl Get for Sqlite<'_> {
    async fn get(&mut self, key: Key) -> Result<Option<Bytes>> {
        Ok(self.newest(key)?.map(Bytes::from))
    }
}

impl Put for Sqlite<'_> {
    async fn put(&mut self, mut entries: impl Iterator<Item = Entry>) -> Result<()> {
        self.transaction(|sqlite| entries.try_for_each(|entry| sqlite.insert(&entry)))
    }
}
