//! Compares the rows of both servers at the same place in the source's log, while the application keeps writing.

use std::cell::RefCell;
use std::collections::BTreeSet;

use futures::future::{try_join, try_join_all};
use tidewater_types::Json;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::channel;
use crate::chunks::{self, Chunk, Transfer};
use crate::error::{MigrateError, Result};
use crate::inventory::{self, Table};
use crate::options::Plan;
use crate::server::Server;
use crate::snapshot::Snapshot;

/// Does not depend on the order of the rows.
#[derive(Default, PartialEq)]
struct Checksum {
    rows: u64,
    sum: u64,
}

pub(crate) async fn verify(plan: &Plan, source: &mut Server, target: &mut Server) -> Result<()> {
    let tables = inventory::tables(source, &plan.scope).await?;
    channel::stop(target).await?;
    let aligned = align(plan, target, &tables).await;
    channel::start(target).await?;
    let (mut snapshot, mut replicas) = aligned?;

    let tables: Vec<&Table> = tables.iter().collect();
    let queue = RefCell::new(chunks::split(&mut snapshot.readers[0], &tables).await?);
    let (bar, different) = (chunks::progress_bar("Comparing", &tables), RefCell::new(BTreeSet::new()));
    let next = || queue.borrow_mut().pop();
    let compare = async |source: &mut Server, replica: &mut Server| {
        while let Some(chunk) = next() {
            let both = try_join(checksum(source, &chunk), checksum(replica, &chunk)).await;
            let (theirs, ours) = both.map_err(|error| chunk.failure(error))?;
            bar.inc(theirs.rows);
            if theirs != ours {
                let place =
                    format!("{} WHERE {}", chunk.table.name, chunk.condition).replace(" WHERE TRUE", "");
                let counts = format!("{} on the source, {} on the target", theirs.rows, ours.rows);
                bar.suspend(|| println!("error: the rows of {place} differ ({counts})"));
                different.borrow_mut().insert(chunk.table.name.clone());
            }
        }
        Ok::<(), MigrateError>(())
    };
    try_join_all(
        snapshot.readers.iter_mut().zip(&mut replicas).map(|(source, replica)| compare(source, replica)),
    )
    .await?;
    let (rows, different) = (bar.position(), different.borrow().len());
    bar.finish_and_clear();
    if different > 0 {
        return Err(MigrateError::Mismatch(different));
    }
    println!("Checksums match at {}: {} tables, {rows} rows.", snapshot.coordinates.position, tables.len());
    Ok(())
}

/// Returns a snapshot of the source, and connections that see the same transactions on the target.
async fn align(plan: &Plan, target: &mut Server, tables: &[Table]) -> Result<(Snapshot, Vec<Server>)> {
    let (snapshot, mut replicas) = (Snapshot::take(plan, tables).await?, Vec::new());
    channel::advance_to(target, &snapshot.coordinates).await?;
    for _ in &snapshot.readers {
        let mut replica = Server::target(plan).await?;
        replica.begin_snapshot().await?;
        replicas.push(replica);
    }
    Ok((snapshot, replicas))
}

async fn checksum(server: &mut Server, chunk: &Chunk<'_>) -> Result<Checksum> {
    let columns: Vec<_> = chunk.table.columns.iter().collect();
    let transfers: Vec<_> = columns.iter().copied().map(Transfer::of).collect();
    server.execute(chunk.query(&columns).as_bytes()).await?;
    let mut checksum = Checksum::default();
    while let Some(row) = server.next_row().await? {
        let hash =
            row.into_iter().zip(&transfers).fold(0, |seed, (value, transfer)| hash(seed, value, *transfer));
        checksum.sum = checksum.sum.wrapping_add(hash);
        checksum.rows += 1;
    }
    Ok(checksum)
}

/// Servers print equal numbers and documents in different ways.
fn hash(seed: u64, value: Option<&[u8]>, transfer: Transfer) -> u64 {
    let Some(bytes) = value else { return xxh3_64_with_seed(b"NULL", !seed) };
    let text = || std::str::from_utf8(bytes).unwrap_or_default();
    let canonical = match transfer {
        Transfer::Real => text().parse::<f64>().ok().map(|number| (number + 0.0).to_le_bytes().to_vec()),
        Transfer::Json => Json::parse(text()).ok().map(|document| document.as_bytes().to_vec()),
        Transfer::Text | Transfer::Bytes | Transfer::Number => None,
    };
    xxh3_64_with_seed(canonical.as_deref().unwrap_or(bytes), seed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_ignore_only_the_notation() {
        let of = |text: &str, transfer| hash(7, Some(text.as_bytes()), transfer);
        assert_eq!(of("1e15", Transfer::Real), of("1000000000000000", Transfer::Real));
        assert_eq!(of(r#"{"a": 1.50, "b": 2}"#, Transfer::Json), of(r#"{"b":2,"a":1.5}"#, Transfer::Json));
        assert_ne!(of("0.1", Transfer::Real), of("0.10000000149011612", Transfer::Real));
        assert_ne!(of("NULL", Transfer::Bytes), hash(7, None, Transfer::Bytes));
    }
}
