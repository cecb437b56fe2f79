//! `mysql.partition_stats`: the statistics of each partition, and its part of the table's sample.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidewater_accounts::SystemSql;
use tidewater_codec::{PhysicalTableId, TableId};
use tidewater_statement::Services;
use tidewater_stats::{KeptSample, TableStats};
use tidewater_types::SqlError;

use crate::statistics::LOADED_AT_ONCE;

type ByPartition<T> = BTreeMap<PhysicalTableId, T>;

/// The records of one table.
pub(crate) struct PartitionRecords {
    session: Box<dyn SystemSql>,
    table: TableId,
}

/// What is known of a stored sample without reading it.
#[derive(Clone, Copy)]
pub(crate) struct SampleRecord {
    /// Of the partition.
    pub(crate) rows: u64,
    pub(crate) rate: f64,
    pub(crate) bytes: usize,
}

impl PartitionRecords {
    pub(crate) fn of(services: &Services, table: TableId) -> Result<Self, SqlError> {
        Ok(Self { session: services.system_sql()?, table })
    }

    /// A sample comes with the shape of its builder. Loaded statistics have none.
    pub(crate) async fn put(
        &mut self,
        partition: PhysicalTableId,
        stats: &TableStats,
        sample: Option<(u64, &KeptSample)>,
    ) -> Result<(), SqlError> {
        let (shape, rate, bytes) =
            sample.map_or((0, 0.0, &[][..]), |(shape, kept)| (shape, kept.rate, &kept.bytes));
        let sql = format!(
            "REPLACE INTO mysql.partition_stats VALUES ({}, {partition}, {}, {}, {shape}, {rate:e}, ?, UNHEX(?))",
            self.table, stats.version, stats.row_count as u64,
        );
        self.session.execute(&sql, &[Some(stats.to_json()), Some(hex::encode(bytes))]).await
    }

    pub(crate) async fn clear(&mut self) -> Result<(), SqlError> {
        self.keep_only(std::iter::empty()).await
    }

    /// The stored statistics of a partition, if they can be read.
    pub(crate) async fn get(&mut self, partition: PhysicalTableId) -> Result<Option<TableStats>, SqlError> {
        let rows = self.select("stats", &format!("partition_id = {partition}")).await?;
        Ok(rows.get(&partition).and_then(|row| TableStats::from_json(&row[0]).ok()))
    }

    /// Deletes the records of all other partitions.
    pub(crate) async fn keep_only(
        &mut self,
        kept: impl Iterator<Item = &PhysicalTableId>,
    ) -> Result<(), SqlError> {
        let kept: String = kept.map(|id| format!(", {id}")).collect();
        let sql = format!("DELETE {} AND partition_id NOT IN (0{kept})", self.rows());
        self.session.execute(&sql, &[]).await
    }

    /// Reads those that are not `known` in their stored version.
    pub(crate) async fn stats(
        &mut self,
        known: &ByPartition<Arc<TableStats>>,
    ) -> Result<ByPartition<Arc<TableStats>>, SqlError> {
        let (mut all, mut wanted) = (BTreeMap::new(), Vec::new());
        for (id, row) in self.select("version", "TRUE").await? {
            match known.get(&id).filter(|own| row[0].parse() == Ok(own.version)) {
                Some(own) => drop(all.insert(id, Arc::clone(own))),
                None => wanted.push(id.to_string()),
            }
        }
        for ids in wanted.chunks(LOADED_AT_ONCE) {
            for (id, row) in self.select("stats", &format!("partition_id IN ({})", ids.join(", "))).await? {
                match TableStats::from_json(&row[0]) {
                    Ok(stats) => drop(all.insert(id, Arc::new(stats))),
                    Err(error) => {
                        tracing::warn!(
                            %error,
                            partition = id.0,
                            "failed to load partition statistics; using the table's statistics"
                        )
                    }
                }
            }
        }
        Ok(all)
    }

    /// The samples that a builder of this shape can merge.
    pub(crate) async fn samples(&mut self, shape: u64) -> Result<ByPartition<SampleRecord>, SqlError> {
        let rows = self.select("row_count, rate, LENGTH(sample)", &format!("shape = {shape}")).await?;
        let record = |(id, row): (_, Vec<String>)| {
            Some((
                id,
                SampleRecord {
                    rows: row[0].parse().ok()?,
                    rate: row[1].parse().ok()?,
                    bytes: row[2].parse().ok()?,
                },
            ))
        };
        Ok(rows.into_iter().filter_map(record).collect())
    }

    pub(crate) async fn sample(
        &mut self,
        partition: PhysicalTableId,
        shape: u64,
    ) -> Result<Option<KeptSample>, SqlError> {
        let rows = self
            .select("rate, HEX(sample)", &format!("partition_id = {partition} AND shape = {shape}"))
            .await?;
        Ok(rows.get(&partition).and_then(|row| {
            Some(KeptSample { rate: row[0].parse().ok()?, bytes: hex::decode(&row[1]).ok()? })
        }))
    }

    async fn select(&mut self, columns: &str, condition: &str) -> Result<ByPartition<Vec<String>>, SqlError> {
        let sql = format!("SELECT {columns}, partition_id {} AND {condition}", self.rows());
        let rows = self.session.query(&sql).await?.into_iter();
        Ok(rows.filter_map(|mut row| Some((PhysicalTableId(row.pop()?.parse().ok()?), row))).collect())
    }

    fn rows(&self) -> String {
        format!("FROM mysql.partition_stats WHERE table_id = {}", self.table)
    }
}
