//! Copies the rows of a snapshot. Each connection holds one INSERT statement in memory.

mod writer;

use std::cell::RefCell;
use std::collections::BTreeMap;

use futures::future::try_join_all;
use indicatif::ProgressBar;

use crate::chunks::{self, Chunk};
use crate::error::{Result, refuse};
use crate::inventory::Table;
use crate::options::Plan;
use crate::server::{Server, list};
use crate::snapshot::Snapshot;
use crate::state;
use writer::Writer;

struct Work<'a> {
    chunks: RefCell<std::vec::IntoIter<Chunk<'a>>>,
    /// By table: the unfinished chunks, and the rows copied.
    tables: RefCell<BTreeMap<&'a str, (usize, u64)>>,
    bar: ProgressBar,
    accepted: &'a [String],
}

/// Fills empty tables, and records each one that is complete.
pub(crate) async fn copy(plan: &Plan, mut snapshot: Snapshot, tables: &[&Table]) -> Result<()> {
    let (chunks, mut counts) = (chunks::split(&mut snapshot.readers[0], tables).await?, BTreeMap::new());
    for chunk in &chunks {
        counts.entry(chunk.table.name.as_str()).or_insert((0, 0)).0 += 1;
    }
    let bar = chunks::progress_bar("Copying", tables);
    let work =
        Work { chunks: chunks.into_iter().into(), tables: counts.into(), bar, accepted: &plan.accepted };
    try_join_all(snapshot.readers.iter_mut().map(|source| work.run(plan, source))).await.map(drop)
}

impl<'a> Work<'a> {
    async fn run(&self, plan: &Plan, source: &mut Server) -> Result<()> {
        let mut writer = Writer::open(plan).await?;
        let next = || self.chunks.borrow_mut().next();
        while let Some(chunk) = next() {
            let rows =
                self.copy_chunk(source, &mut writer, &chunk).await.map_err(|error| chunk.failure(error))?;
            if let Some(rows) = self.finish(chunk.table, rows) {
                state::mark_copied(&mut writer.target, &chunk.table.name).await?;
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

    async fn copy_chunk(&self, source: &mut Server, writer: &mut Writer, chunk: &Chunk<'_>) -> Result<u64> {
        let table = chunk.table;
        let columns: Vec<_> = table.columns.iter().filter(|column| !column.is_generated).collect();
        let names = list(columns.iter().map(|column| column.name.clone()));
        let (head, mut total) = (format!("INSERT INTO {} ({names}) VALUES ", table.name), 0);
        source.execute(chunk.query(&columns).as_bytes()).await?;
        while let Some(row) = source.next_row().await? {
            let cells = chunks::cells(&columns, row);
            for cell in &cells {
                if let Some(obstacle) =
                    cell.obstacle().filter(|_| !self.accepted.contains(&table.subject_of(cell.column)))
                {
                    let (place, advice) =
                        (table.place(&cells, cell.column), table.advice_on_unstorable(cell.column));
                    return refuse(format!("{place} is {} and {obstacle}{advice}", cell.shown()));
                }
            }
            writer.add(table, &head, &cells).await?;
            self.bar.inc(1);
            total += 1;
        }
        writer.flush(table, &head).await?;
        Ok(total)
    }
}
