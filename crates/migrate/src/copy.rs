//! Copies the rows of a snapshot. Each connection holds one INSERT statement in memory.

use std::cell::RefCell;
use std::collections::BTreeMap;

use futures::future::try_join_all;
use indicatif::ProgressBar;

use crate::chunks::{self, Chunk, Transfer};
use crate::error::Result;
use crate::inventory::Table;
use crate::options::Plan;
use crate::server::{Server, list};
use crate::snapshot::Snapshot;
use crate::state;

const STATEMENT_BYTES: usize = 512 << 10;

struct Work<'a> {
    chunks: RefCell<std::vec::IntoIter<Chunk<'a>>>,
    /// By table: the unfinished chunks, and the rows copied.
    tables: RefCell<BTreeMap<&'a str, (usize, u64)>>,
    bar: ProgressBar,
}

/// Fills empty tables, and records each one that is complete.
pub(crate) async fn copy(plan: &Plan, mut snapshot: Snapshot, tables: &[&Table]) -> Result<()> {
    let (chunks, mut counts) = (chunks::split(&mut snapshot.readers[0], tables).await?, BTreeMap::new());
    for chunk in &chunks {
        counts.entry(chunk.table.name.as_str()).or_insert((0, 0)).0 += 1;
    }
    let bar = chunks::progress_bar("Copying", tables);
    let work = Work { chunks: chunks.into_iter().into(), tables: counts.into(), bar };
    try_join_all(snapshot.readers.iter_mut().map(|source| work.run(plan, source))).await.map(drop)
}

impl<'a> Work<'a> {
    async fn run(&self, plan: &Plan, source: &mut Server) -> Result<()> {
        let mut target = Server::target(plan).await?;
        let next = || self.chunks.borrow_mut().next();
        while let Some(chunk) = next() {
            let rows =
                self.copy_chunk(source, &mut target, &chunk).await.map_err(|error| chunk.failure(error))?;
            if let Some(rows) = self.finish(chunk.table, rows) {
                state::mark_copied(&mut target, &chunk.table.name).await?;
                self.bar.suspend(|| println!("  {}: {rows} rows", chunk.table.name));
            }
        }
        Ok(())
    }

    /// Returns the table's rows if this was its last chunk.
    fn finish(&self, table: &'a Table, rows: u64) -> Option<u64> {
        let mut tables = self.tables.borrow_mut();
        let (unfinished, total) = tables.get_mut(table.name.as_str())?;
        *unfinished -= 1;
        *total += rows;
        (*unfinished == 0).then_some(*total)
    }

    async fn copy_chunk(&self, source: &mut Server, target: &mut Server, chunk: &Chunk<'_>) -> Result<u64> {
        let columns: Vec<_> = chunk.table.columns.iter().filter(|column| !column.is_generated).collect();
        let transfers: Vec<_> = columns.iter().copied().map(Transfer::of).collect();
        let names = list(columns.iter().map(|column| column.name.clone()));
        let mut total = 0;
        source.execute(chunk.query(&columns).as_bytes()).await?;
        loop {
            let (mut sql, mut rows) =
                (format!("INSERT INTO {} ({names}) VALUES", chunk.table.name).into_bytes(), 0);
            while sql.len() < STATEMENT_BYTES
                && let Some(row) = source.next_row().await?
            {
                sql.push(if rows == 0 { b' ' } else { b',' });
                for (index, (value, transfer)) in row.into_iter().zip(&transfers).enumerate() {
                    sql.push(if index == 0 { b'(' } else { b',' });
                    write_value(&mut sql, value, *transfer);
                }
                sql.push(b')');
                rows += 1;
            }
            if rows == 0 {
                return Ok(total);
            }
            target.execute(&sql).await?;
            self.bar.inc(rows);
            total += rows;
        }
    }
}

fn write_value(sql: &mut Vec<u8>, value: Option<&[u8]>, transfer: Transfer) {
    match value {
        None => sql.extend(b"NULL"),
        Some(digits) if transfer == Transfer::Number && digits.iter().all(u8::is_ascii_digit) => {
            sql.extend(digits)
        }
        Some(bytes) => {
            sql.extend(if transfer == Transfer::Bytes { "_binary'" } else { "'" }.as_bytes());
            for &byte in bytes {
                match byte {
                    b'\'' | b'\\' => sql.extend([b'\\', byte]),
                    0 => sql.extend(b"\\0"),
                    _ => sql.push(byte),
                }
            }
            sql.push(b'\'');
        }
    }
}
