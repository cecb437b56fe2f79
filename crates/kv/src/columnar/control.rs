//! The declared tables, and the control requests of SQL nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use prost::Message;
use tidewater_codec::Key;
use tidewater_columnar::replica::{Declaration, Request, Response, TableStatus};
use tidewater_proto::{coprocessor, metapb};
use tokio::time::Instant;

use super::planning::{Held, coalesce};
use super::records::DECLARATION_KEY;
use super::schema::{Schema, row_span};
use super::{ColumnStore, Part, Parts, Span};
use crate::coprocessor::CoprocessorError;
use crate::{Cf, Durability, Engine, EngineError, WriteBatch, meta};

/// Sizes are estimates, so an incomplete replica reports no more than this.
const INCOMPLETE_PROGRESS_MAX: f64 = 0.99;
const BLOCK_STARTS_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct Catalog {
    version: u64,
    pub(super) tables: BTreeMap<i64, Table>,
}

#[derive(Clone)]
pub(super) struct Table {
    pub(super) schema: Arc<Schema>,
    /// During a requested compaction, changed parts with smaller IDs are rebuilt.
    pub(super) compact_below: Option<u64>,
    /// Why and when the last build failed.
    pub(super) failure: Option<(String, Instant)>,
    pub(super) read_at: Option<Instant>,
}

#[derive(Debug, thiserror::Error)]
enum ControlError {
    #[error("malformed columnar replica request: {0}")]
    Malformed(#[from] prost::DecodeError),
    #[error(transparent)]
    Columns(#[from] CoprocessorError),
    #[error(transparent)]
    Engine(#[from] EngineError),
}

impl Catalog {
    pub(super) fn load(engine: &dyn Engine) -> Result<Self, EngineError> {
        let Some(bytes) = engine.get(Cf::Default, DECLARATION_KEY)? else { return Ok(Self::default()) };
        let parse = || Self::default().redeclared(&Declaration::decode(bytes)?);
        Ok(parse().unwrap_or_else(|error| {
            tracing::warn!(%error, "invalid declaration of columnar replicas; waiting for a new one");
            Self::default()
        }))
    }

    fn redeclared(&self, declaration: &Declaration) -> Result<Self, ControlError> {
        let mut tables = BTreeMap::new();
        for spec in &declaration.tables {
            let table = match self.tables.get(&spec.scan.table_id) {
                Some(known) if known.schema.spec == *spec => known.clone(),
                known => Table {
                    schema: Arc::new(Schema::new(spec.clone())?),
                    compact_below: known.and_then(|known| known.compact_below),
                    failure: None,
                    read_at: None,
                },
            };
            tables.insert(spec.scan.table_id, table);
        }
        Ok(Self { version: declaration.version, tables })
    }

    fn schemas(&self) -> impl Iterator<Item = *const Schema> {
        self.tables.values().map(|table| Arc::as_ptr(&table.schema))
    }
}

impl ColumnStore {
    /// Serves an encoded [`Request`]. `regions` are those with a replica on this store.
    pub(crate) fn control(&self, request: &[u8], regions: &[metapb::Region]) -> coprocessor::Response {
        match self.serve(request, &Held::new(regions)) {
            Ok(response) => {
                coprocessor::Response { data: response.encode_to_vec().into(), ..Default::default() }
            }
            Err(error) => coprocessor::Response { other_error: error.to_string(), ..Default::default() },
        }
    }

    fn serve(&self, request: &[u8], held: &Held) -> Result<Response, ControlError> {
        let request = Request::decode(request)?;
        if let Some(range) = &request.blocks_in {
            return Ok(Response { block_starts: block_starts(&self.parts(), range), ..Response::default() });
        }
        let mut catalog = self.catalog.lock();
        if let Some(declaration) = request.declaration.filter(|new| new.version >= catalog.version) {
            self.declare(&mut catalog, &declaration)?;
        }
        for id in &request.compact {
            if let Some(table) = catalog.tables.get_mut(id) {
                (table.compact_below, table.failure) = (Some(self.next_id.load(Ordering::SeqCst)), None);
                self.wake.notify_one();
            }
        }
        let parts = self.parts();
        let missing = request.estimate.iter().flat_map(|id| held.gaps(*id, &spans(usable(&parts, *id))));
        Ok(Response {
            version: catalog.version,
            tables: catalog.tables.values().map(|table| self.status(table, &parts, held)).collect(),
            available_bytes: self.available_bytes(),
            required_bytes: missing.map(|span| self.stored_bytes(&span)).sum(),
            block_starts: Vec::new(),
        })
    }

    fn declare(&self, catalog: &mut Catalog, declaration: &Declaration) -> Result<(), ControlError> {
        let new = catalog.redeclared(declaration)?;
        if !new.schemas().eq(catalog.schemas()) {
            let mut batch = WriteBatch::new();
            batch.put(Cf::Default, DECLARATION_KEY.to_vec(), declaration.encode_to_vec());
            meta::change_format(&*self.engine, &mut batch, meta::COLUMNAR_FORMAT_VERSION)?;
            self.engine.write(batch, Durability::Sync)?;
            self.wake.notify_one();
        }
        if let Some(memory) = &self.memory {
            let added = new.tables.keys().filter(|id| !catalog.tables.contains_key(id));
            added.for_each(|id| memory.forget(&row_span(*id)));
        }
        *catalog = new;
        Ok(())
    }

    fn status(&self, table: &Table, parts: &Parts, held: &Held) -> TableStatus {
        let table_id = table.schema.table_id();
        let own = || usable(parts, table_id);
        let ready = spans(own().filter(|part| part.record.fingerprint == table.schema.fingerprint));
        let size = |spans: &[Span]| spans.iter().map(|span| self.stored_bytes(span) as f64).sum::<f64>();
        let progress = match &held.gaps(table_id, &ready)[..] {
            [] => 1.0,
            gaps => {
                let done = size(&ready);
                (done / (done + size(gaps)).max(1.0)).min(INCOMPLETE_PROGRESS_MAX)
            }
        };
        let range = |span: Span| coprocessor::KeyRange { start: span.start.into(), end: span.end.into() };
        TableStatus {
            table_id,
            ready: ready.into_iter().map(range).collect(),
            progress,
            files: own().count() as u64,
            bytes: own().map(|part| part.file.bytes()).sum(),
            rows: own().map(|part| part.file.rows() as u64).sum(),
            delta_rows: own().map(|part| part.log.count() as u64).sum(),
            vector_indexes: super::vector_index::statuses(&table.schema, own()),
            is_compacting: table.compact_below.is_some(),
            last_error: table.failure.as_ref().map(|(message, _)| message.clone()).unwrap_or_default(),
        }
    }
}

/// The rows that an encoded [`Request`] asks to compact, with bounds as regions have them.
pub(crate) fn compacted_ranges(request: &[u8]) -> Vec<metapb::Region> {
    let encode = |key: Vec<u8>| Key::new(key).encode().into_bytes().into();
    let range = |Span { start, end }| metapb::Region {
        start_key: encode(start),
        end_key: encode(end),
        ..Default::default()
    };
    Request::decode(request).unwrap_or_default().compact.into_iter().map(row_span).map(range).collect()
}

fn block_starts(parts: &Parts, range: &coprocessor::KeyRange) -> Vec<Vec<u8>> {
    let (start, end) = (&range.start[..], &range.end[..]);
    let blocks = parts.overlapping(start, end).iter().flat_map(|part| part.file.blocks());
    let blocks = blocks.filter(|block| start <= block.start() && (end.is_empty() || block.start() < end));
    let step = blocks.clone().count().div_ceil(BLOCK_STARTS_MAX).max(1);
    blocks.step_by(step).map(|block| block.start().to_vec()).collect()
}

fn usable(parts: &Parts, table_id: i64) -> impl Iterator<Item = &Arc<Part>> {
    let span = row_span(table_id);
    parts.overlapping(&span.start, &span.end).iter().filter(|part| !part.log.is_void())
}

fn spans<'p>(parts: impl Iterator<Item = &'p Arc<Part>>) -> Vec<Span> {
    coalesce(parts.map(|part| part.log.span.clone()))
}
