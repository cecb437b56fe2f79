//! The vector indexes of column files. Each is an attachment, written with its file and cached as a whole.

use std::io;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray};
use foldhash::fast::FixedState;
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};
use tidewater_columnar::replica::{TableSpec, VectorIndexSpec, VectorIndexStatus};
use tidewater_columnar::{ColumnFile, ColumnName, FileWriter};
use tidewater_resource::internal::memory::{Class, Consumer, budget};
use tidewater_types::vector::{self, Metric};
use tidewater_vector::{IS_ENABLED, Index, IndexBuilder};

use super::schema::Schema;
use super::{ColumnarError, Part};

/// The cache is as large as the column cache, but has room for the indexes of two files if the memory limit allows.
const CACHE_BYTES_MIN: u64 = 256 << 20;
const TYPICAL_INDEX_BYTES: usize = 1 << 20;

/// Builds the declared indexes of one file.
pub(super) struct IndexWriter(Vec<(DeclaredIndex, IndexBuilder)>);

struct DeclaredIndex {
    /// The position of the column in new files.
    column: usize,
    metric: Metric,
    attachment: Vec<u8>,
}

/// The loaded indexes of a store, by part and attachment, and the capacity for them.
pub(super) struct IndexCache(Cache<IndexId, Arc<Index>, IndexWeight, FixedState>, u64);

type IndexId = (u64, Vec<u8>);

#[derive(Clone)]
struct IndexWeight;

/// One part's entries in the [`IndexCache`], which are removed with it.
pub(crate) struct PartIndexes {
    cache: Arc<IndexCache>,
    part_id: u64,
}

impl IndexWriter {
    pub(super) fn new(schema: &Schema) -> io::Result<Self> {
        let start = |spec: &VectorIndexSpec| {
            let index = DeclaredIndex::of(schema, spec).ok_or_else(|| {
                io::Error::other(format!("cannot index column {} for {}", spec.column_id, spec.distance))
            })?;
            IndexBuilder::new(index.metric, spec.dimensions as usize).map(|builder| (index, builder))
        };
        buildable(&schema.spec).iter().map(start).collect::<io::Result<_>>().map(Self)
    }

    /// Indexing a block takes seconds, so cancellation is checked for each row.
    pub(super) fn add_block(
        &mut self,
        arrays: &[ArrayRef],
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(), ColumnarError> {
        for (index, builder) in &mut self.0 {
            let column = arrays[index.column].as_binary_opt::<i32>();
            for stored in column.ok_or_else(|| io::Error::other("the indexed column is not a vector"))? {
                if is_cancelled() {
                    return Err(ColumnarError::Outdated);
                }
                builder.push(stored.map(|stored| vector::elements(stored).collect::<Vec<_>>()).as_deref())?;
            }
        }
        Ok(())
    }

    pub(super) fn finish(self, file: &mut FileWriter) -> io::Result<()> {
        self.0.into_iter().try_for_each(|(index, builder)| file.attach(&index.attachment, &builder.finish()?))
    }
}

impl DeclaredIndex {
    fn of(schema: &Schema, spec: &VectorIndexSpec) -> Option<Self> {
        let column = schema.spec.scan.columns.iter().position(|column| column.column_id == spec.column_id)?;
        let metric = Metric::from_function(&spec.distance)?;
        Some(Self { column, metric, attachment: attachment_name(schema.names.get(column)?, metric) })
    }
}

impl IndexCache {
    pub(super) fn new(column_cache_bytes: usize) -> Arc<Self> {
        let bytes = column_cache_bytes.max(budget().share(4, 1 << 20, CACHE_BYTES_MIN) as usize);
        // An entry must fit into one shard.
        let options = OptionsBuilder::new()
            .shards(1)
            .estimated_items_capacity((bytes / TYPICAL_INDEX_BYTES).min(1 << 16))
            .weight_capacity(bytes as u64)
            .build()
            .expect("both capacities are set");
        let cache =
            Cache::with_options(options, IndexWeight, FixedState::default(), DefaultLifecycle::default());
        budget().track("vector indexes", Class::Cache, Self(cache, bytes as u64))
    }

    pub(super) fn for_part(self: &Arc<Self>, part_id: u64) -> PartIndexes {
        PartIndexes { cache: Arc::clone(self), part_id }
    }
}

impl Consumer for IndexCache {
    fn bytes(&self) -> u64 {
        self.0.weight()
    }

    fn capacity(&self) -> Option<u64> {
        Some(self.1)
    }

    fn restrict(&self, bytes_max: u64) {
        self.0.set_capacity(self.1.min(bytes_max));
    }
}

impl Weighter<IndexId, Arc<Index>> for IndexWeight {
    fn weight(&self, _: &IndexId, index: &Arc<Index>) -> u64 {
        index.bytes() as u64
    }
}

impl PartIndexes {
    /// Returns `None` if the part's file was built before the index was declared.
    pub(crate) fn get(
        &self,
        file: &ColumnFile,
        column: usize,
        metric: Metric,
    ) -> io::Result<Option<Arc<Index>>> {
        let id = (self.part_id, attachment_name(&file.column_names()[column], metric));
        let load = || Index::load(file.attachment(&id.1)?.unwrap_or_default()).map(Arc::new);
        (IS_ENABLED && file.has_attachment(&id.1))
            .then(|| self.cache.0.get_or_insert_with(&id, load))
            .transpose()
    }
}

impl Drop for PartIndexes {
    fn drop(&mut self) {
        self.cache.0.retain(|(part_id, _), _| *part_id != self.part_id);
    }
}

/// The declared indexes, or none in a build without the `hnsw` feature.
pub(super) fn buildable(table: &TableSpec) -> &[VectorIndexSpec] {
    if IS_ENABLED { &table.vector_indexes } else { &[] }
}

/// How many rows of a table's parts each declared index covers.
pub(super) fn statuses<'p>(
    schema: &Schema,
    parts: impl Iterator<Item = &'p Arc<Part>>,
) -> Vec<VectorIndexStatus> {
    let files: Vec<_> = parts.map(|part| &part.file).collect();
    let status = |spec: &VectorIndexSpec| {
        let attachment = DeclaredIndex::of(schema, spec)?.attachment;
        let indexed = files.iter().filter(|file| file.has_attachment(&attachment));
        Some(VectorIndexStatus { index: spec.clone(), rows: indexed.map(|file| file.rows() as u64).sum() })
    };
    buildable(&schema.spec).iter().filter_map(status).collect()
}

fn attachment_name(column: &ColumnName, metric: Metric) -> Vec<u8> {
    [&b"hnsw"[..], &[metric.code()], column.description()].concat()
}
