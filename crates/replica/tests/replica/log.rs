//! Writes small binary logs without checksums.

use crate::source::Answer;
use crate::{Replica, UNINTERRUPTED};

/// 2020-09-13 12:26:40 UTC.
const NOW: u32 = 1_600_000_000;
pub const EXPLICIT_TIMESTAMP_DEFAULTS: u32 = 1 << 24;

/// A source's log, and what the source answers. Its names are case-sensitive.
pub struct Log {
    bytes: Vec<u8>,
    /// The offset in the file that precedes `bytes`.
    skipped: u64,
    database: &'static str,
    /// The status variables of the following statements.
    settings: Vec<u8>,
    answers: Vec<Answer>,
}

impl Log {
    pub fn mysql() -> Self {
        Self::of("8.4.2")
    }

    pub fn mariadb() -> Self {
        Self::of("10.11.6-MariaDB-log").options(EXPLICIT_TIMESTAMP_DEFAULTS)
    }

    fn of(version: &str) -> Self {
        // An empty sql_mode.
        let settings = vec![1, 0, 0, 0, 0, 0, 0, 0, 0];
        let log =
            Self { bytes: b"\xfebin".to_vec(), skipped: 0, database: "d", settings, answers: Vec::new() };
        log.event(15, &[b"\x04\0", version.as_bytes(), &[0; 60]].concat())
            .answer("lower_case_table_names", &["0"])
    }

    /// A later answer takes precedence. Without values there is no row.
    pub fn answer(mut self, question: &'static str, row: &[&str]) -> Self {
        self.answers.insert(0, (question, row.iter().map(|value| (*value).to_owned()).collect()));
        self
    }

    pub fn using(self, database: &'static str) -> Self {
        Self { database, ..self }
    }

    pub fn setting(mut self, code: u8, value: &[u8]) -> Self {
        self.settings.extend([&[code], value].concat());
        self
    }

    pub fn options(self, bits: u32) -> Self {
        self.setting(0, &bits.to_le_bytes())
    }

    /// Adds statements that are separated by semicolons.
    pub fn run(self, statements: &str) -> Self {
        statements.split(';').fold(self, |log, sql| {
            let lengths = [log.database.len() as u8, 0, 0, log.settings.len() as u8, 0];
            let body =
                [&[0; 8][..], &lengths, &log.settings, log.database.as_bytes(), &[0], sql.trim().as_bytes()];
            let body = body.concat();
            log.event(2, &body)
        })
    }

    /// Adds a row to a table of the default database whose columns are an INT and a VARCHAR of five bytes.
    pub fn insert(self, table: &str, id: i32, text: &[u8]) -> Self {
        self.row(23, table, id, text)
    }

    pub fn delete(self, table: &str, id: i32, text: &[u8]) -> Self {
        self.row(25, table, id, text)
    }

    fn row(self, code: u8, table: &str, id: i32, text: &[u8]) -> Self {
        let name = |name: &str| [&[name.len() as u8], name.as_bytes(), &[0]].concat();
        let map = [&[0; 8][..], &name(self.database), &name(table), &[2, 3, 15, 2, 5, 0, 3]].concat();
        let row = [&[0; 8][..], &[2, 3, 0], &id.to_le_bytes(), &[text.len() as u8], text].concat();
        self.event(19, &map).event(code, &row)
    }

    pub fn offset(&self) -> u64 {
        self.skipped + self.bytes.len() as u64
    }

    /// Continues at another offset, as if the events in between had been sent.
    pub fn jump_to(self, offset: u64) -> Self {
        let log = self.event(4, &[&offset.to_le_bytes()[..], b"log.1"].concat());
        Self { skipped: offset - log.bytes.len() as u64, ..log }
    }

    pub fn event(mut self, code: u8, body: &[u8]) -> Self {
        let size = 19 + body.len() as u32;
        let numbers = [1, size, (self.offset() as u32).wrapping_add(size)].map(u32::to_le_bytes).concat();
        self.bytes.extend([&NOW.to_le_bytes()[..], &[code], &numbers, &[0, 0], body].concat());
        self
    }

    /// Returns the port of a source with this log.
    pub fn serve(self) -> u16 {
        crate::source::serve(self.bytes, UNINTERRUPTED, self.answers)
    }

    /// Returns a stopped replica that has run `setup` in its database `d`.
    pub async fn replica(self, setup: &str) -> Replica {
        let mut replica = Replica::with_answers(self.bytes, UNINTERRUPTED, self.answers).await;
        replica
            .run(&format!("CREATE DATABASE d; USE d; SET sql_mode = '', time_zone = '+00:00'; {setup}"))
            .await;
        replica
    }
}
