//! Writes rows to the target in batches, and names the row that it rejects.

use std::ops::Range;

use tidewater_types::Collation;

use crate::chunks::{Cell, Transfer};
use crate::error::{Result, refuse};
use crate::inventory::Table;
use crate::json;
use crate::options::Plan;
use crate::server::{Rejection, Server, rejection};

const STATEMENT_BYTES: usize = 512 << 10;
const DUPLICATE_KEY: u16 = 1062;

pub(super) struct Writer {
    pub(super) target: Server,
    packet_bytes_max: usize,
    /// The rows of the next statement, separated by commas.
    values: Vec<u8>,
    /// The range of each row in `values`, and of the values that identify it in `keys`.
    rows: Vec<(Range<usize>, Range<usize>)>,
    /// The index of the column, and the range of its value.
    keys: Vec<(usize, Range<usize>)>,
    /// Statements that must precede the rows.
    staged: Vec<String>,
    has_stage: bool,
}

impl Writer {
    pub(super) async fn open(plan: &Plan) -> Result<Self> {
        let mut target = Server::target(plan).await?;
        let [limit] = target.row("SELECT @@max_allowed_packet").await?;
        let Ok(packet_bytes_max) = limit.parse() else {
            return refuse("the target has no max_allowed_packet");
        };
        let (values, rows, keys, staged) = Default::default();
        Ok(Self { target, packet_bytes_max, values, rows, keys, staged, has_stage: false })
    }

    /// `head` is the statement up to its first row.
    pub(super) async fn add(&mut self, table: &Table, head: &str, cells: &[Cell<'_>]) -> Result<()> {
        // Escaping can double the size of a value.
        let piece_bytes = self.packet_bytes_max / 4;
        let is_large =
            cells.iter().map(|cell| cell.value.map_or(0, <[u8]>::len)).sum::<usize>() > piece_bytes;
        // With a subquery in one of several rows, the target would convert each column's values to a common type.
        let is_staged =
            |cell: &Cell<'_>| cell.transfer == Transfer::Json && cell.detail.is_some_and(json::needs_stage);
        let is_alone = is_large || cells.iter().any(is_staged);
        if is_alone {
            self.flush(table, head).await?;
        }
        self.values.extend((!self.rows.is_empty()).then_some(b','));
        let (row_start, keys_start, mut variables) = (self.values.len(), self.keys.len(), Vec::new());
        self.values.push(b'(');
        for (index, cell) in cells.iter().enumerate() {
            self.values.extend((index > 0).then_some(b','));
            let start = self.values.len();
            let variable = match cell
                .value
                .filter(|bytes| is_large && bytes.len() > piece_bytes / cells.len())
            {
                Some(bytes) if bytes.len() > self.packet_bytes_max => {
                    return refuse(format!(
                        "{} has {} bytes; raise max_allowed_packet on the target above that, and run this \
                         command again",
                        table.place(cells, cell.column),
                        bytes.len()
                    ));
                }
                Some(bytes) => Some(self.send_in_pieces(index, bytes, piece_bytes).await?),
                None => None,
            };
            if self.write_value(cell, variable.as_deref()).is_none() {
                return refuse(format!(
                    "{} has JSON scalars that cannot be copied",
                    table.place(cells, cell.column)
                ));
            }
            variables.extend(variable);
            if table.identifies(index, cell.column) {
                self.keys.push((index, start..self.values.len()));
            }
        }
        self.values.push(b')');
        self.rows.push((row_start..self.values.len(), keys_start..self.keys.len()));
        if is_alone || self.values.len() >= STATEMENT_BYTES.min(piece_bytes) {
            self.flush(table, head).await?;
        }
        for variable in variables {
            self.target.run(&format!("SET {variable} = NULL")).await?;
        }
        Ok(())
    }

    pub(super) async fn flush(&mut self, table: &Table, head: &str) -> Result<()> {
        if !self.staged.is_empty() {
            let create =
                format!("CREATE TEMPORARY TABLE IF NOT EXISTS {} ({})", json::STAGE, json::STAGE_COLUMNS);
            let create = (!std::mem::replace(&mut self.has_stage, true)).then_some(create);
            for statement in create.into_iter().chain(std::mem::take(&mut self.staged)) {
                self.target.run(&statement).await?;
            }
        }
        if !self.rows.is_empty() && self.insert(head, 0..self.values.len()).await?.is_err() {
            // The statement has had no effect, so its rows can be sent again one at a time.
            for (row, keys) in std::mem::take(&mut self.rows) {
                if let Err(rejected) = self.insert(head, row).await? {
                    return refuse(self.explain(table, keys, &rejected));
                }
            }
        }
        self.values.clear();
        self.values.shrink_to(2 * STATEMENT_BYTES);
        self.rows.clear();
        self.keys.clear();
        Ok(())
    }

    async fn insert(&mut self, head: &str, rows: Range<usize>) -> Result<Result<(), Rejection>> {
        rejection(self.target.execute(&[head.as_bytes(), &self.values[rows]].concat()).await.map(drop))
    }

    fn explain(&self, table: &Table, keys: Range<usize>, rejected: &Rejection) -> String {
        let columns: Vec<_> = table.columns.iter().filter(|column| !column.is_generated).collect();
        let key = self.keys[keys].iter().map(|(index, value)| {
            let text = String::from_utf8_lossy(&self.values[value.clone()]);
            let text: String = text.trim_start_matches("_binary").chars().take(64).collect();
            format!("{} = {text}", columns[*index].name)
        });
        let Rejection { code, message } = rejected;
        let mut text =
            format!("the row ({}) is rejected: {message} (error {code})", crate::server::list(key));
        for column in table.columns.iter().filter(|_| *code == DUPLICATE_KEY) {
            if let Some(note) = Collation::replacement_note(&column.collation) {
                text += &format!(
                    "; in column {}, values that differ on the source can be equal here ({note}): change one of the \
                     values, or the collation on the source",
                    column.name
                );
            }
        }
        text
    }

    /// Returns the name of a variable that holds the bytes.
    async fn send_in_pieces(&mut self, index: usize, bytes: &[u8], piece_bytes: usize) -> Result<String> {
        let variable = format!("@value{index}");
        self.target.run(&format!("SET {variable} = _binary''")).await?;
        for piece in bytes.chunks(piece_bytes) {
            let mut sql = format!("SET {variable} = CONCAT({variable}, _binary").into_bytes();
            write_string(&mut sql, piece);
            sql.push(b')');
            self.target.execute(&sql).await?;
        }
        Ok(variable)
    }

    fn write_value(&mut self, cell: &Cell<'_>, variable: Option<&str>) -> Option<()> {
        let sql = &mut self.values;
        let Some(bytes) = cell.value else {
            sql.extend(b"NULL");
            return Some(());
        };
        let typed = cell.detail.filter(|_| cell.transfer == Transfer::Json);
        sql.extend(typed.map_or("", |_| "JSON_REPLACE(").as_bytes());
        match (cell.transfer, variable) {
            (Transfer::Number | Transfer::Member, _) if bytes.iter().all(u8::is_ascii_digit) => {
                sql.extend(bytes)
            }
            (Transfer::Bytes, Some(variable)) => sql.extend(variable.as_bytes()),
            (_, Some(variable)) => sql.extend(format!("CONVERT({variable} USING utf8mb4)").as_bytes()),
            (transfer, None) => {
                sql.extend(if transfer == Transfer::Bytes { "_binary" } else { "" }.as_bytes());
                write_string(sql, bytes);
            }
        }
        if let Some(typed) = typed {
            sql.extend(format!(", {})", json::replacements(bytes, typed, &mut self.staged)?).as_bytes());
        }
        Some(())
    }
}

fn write_string(sql: &mut Vec<u8>, bytes: &[u8]) {
    sql.push(b'\'');
    for &byte in bytes {
        match byte {
            b'\'' | b'\\' => sql.extend([b'\\', byte]),
            0 => sql.extend(b"\\0"),
            _ => sql.push(byte),
        }
    }
    sql.push(b'\'');
}
