//! Passes the batches of the files through the stages, several at a time and in order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tidewater_codec::PhysicalTableId;
use tidewater_session::extensions::ImportHost;
use tidewater_statement::StatementContext;
use tidewater_tabular::{Options, Reader};
use tidewater_types::SqlError;
use tokio::runtime::Handle;

use crate::convert::Converter;
use crate::encode::encode;
use crate::files::{Input, Scratch};
use crate::numbering::Numbering;
use crate::sorter::{RUN_BYTES, Sorter};
use crate::{Task, blocking, joined};

/// The bits of an origin that hold the line. The others hold the number of the file.
const LINE_BITS: u32 = 40;
/// With fewer in progress, threads would idle while the oldest batch is awaited.
const BATCHES_PER_THREAD: usize = 2;

pub(crate) struct Pipeline {
    converter: Arc<Converter>,
    compute: Handle,
    threads: usize,
    pub(crate) sorter: Sorter,
    pub(crate) numbering: Numbering,
    pub(crate) rows: BTreeMap<PhysicalTableId, u64>,
    pub(crate) origins: Origins,
}

/// The files that have been read.
#[derive(Default)]
pub(crate) struct Origins(Vec<Input>);

impl Origins {
    pub(crate) fn describe(&self, origin: u64) -> String {
        format!("{} line {}", self.0[(origin >> LINE_BITS) as usize].name(), origin % (1 << LINE_BITS))
    }
}

impl Pipeline {
    pub(crate) fn new(cx: &StatementContext, converter: Converter, threads: usize) -> Result<Self, SqlError> {
        let table = Arc::clone(&converter.table.source.info);
        Ok(Self {
            converter: Arc::new(converter),
            compute: cx.services.compute.clone().unwrap_or_else(Handle::current),
            threads,
            sorter: Sorter::new(Scratch::new(cx)?, 1 + table.indices.len(), RUN_BYTES),
            numbering: Numbering::new(cx, table),
            rows: BTreeMap::new(),
            origins: Origins::default(),
        })
    }

    /// Reads all files, and describes the format of the last.
    pub(crate) async fn read(
        &mut self,
        cx: &StatementContext,
        host: &dyn ImportHost,
        inputs: &[Input],
        options: &Options,
    ) -> Result<String, SqlError> {
        let mut description = String::new();
        for input in inputs {
            let (file, options, converter) = (input.clone(), options.clone(), Arc::clone(&self.converter));
            let reader = blocking(move || file.open(&options, converter.expected())).await?;
            reader.layout().warnings.iter().for_each(|text| cx.warnings.push(input.warning(text)));
            description.clone_from(&reader.layout().description);
            self.read_file(host, input, reader).await?;
        }
        Ok(description)
    }

    async fn read_file(
        &mut self,
        host: &dyn ImportHost,
        input: &Input,
        reader: Reader,
    ) -> Result<(), SqlError> {
        let (layout, first_origin) =
            (Arc::new(reader.layout().clone()), (self.origins.0.len() as u64) << LINE_BITS);
        self.origins.0.push(input.clone());
        let read_next = |mut reader: Reader| blocking(move || Ok((reader.next_batch(), reader)));
        let (mut reading, mut converting, mut encoding) =
            (Some(read_next(reader)), VecDeque::new(), VecDeque::new());
        while reading.is_some() || !converting.is_empty() || !encoding.is_empty() {
            if let Some(pause) = tidewater_meter::pause() {
                pause.await;
            }
            if let Some(read) = reading.take() {
                let (batch, reader) = read.await?;
                if let Some(batch) = batch.map_err(|error| input.invalid(&error))? {
                    let (layout, count) = (Arc::clone(&layout), batch.rows().len());
                    match self.numbering.reserve(count) {
                        // Each row is encoded while it is in the processor's cache.
                        Some(first_id) => encoding.push_back(self.spawn(input, move |converter, input| {
                            let rows = converter.convert(input, &layout, &batch)?;
                            encode(converter, input, first_origin, first_id, rows)
                        })),
                        None => converting.push_back(self.spawn(input, move |converter, input| {
                            converter.convert(input, &layout, &batch)?.collect::<Result<Vec<_>, _>>()
                        })),
                    }
                    reading = Some(read_next(reader));
                }
            }
            let ahead = if reading.is_some() { BATCHES_PER_THREAD * self.threads } else { 0 };
            if converting.len() >= ahead
                && let Some(task) = converting.pop_front()
            {
                let mut rows = task.await?;
                let first_id = self.numbering.number(&mut rows)?;
                encoding.push_back(self.spawn(input, move |converter, input| {
                    encode(converter, input, first_origin, first_id, rows.into_iter().map(Ok))
                }));
            }
            if encoding.len() >= ahead
                && let Some(task) = encoding.pop_front()
            {
                let encoded = task.await?;
                encoded
                    .rows
                    .into_iter()
                    .for_each(|(partition, rows)| *self.rows.entry(partition).or_default() += rows);
                self.sorter.add(encoded.streams).await?;
                host.report_progress(format!("import: read {} rows", self.rows.values().sum::<u64>()));
            }
        }
        Ok(())
    }

    fn spawn<T: Send + 'static>(
        &self,
        input: &Input,
        work: impl FnOnce(&Converter, &Input) -> Result<T, SqlError> + Send + 'static,
    ) -> Task<T> {
        let (converter, input) = (Arc::clone(&self.converter), input.clone());
        joined(self.compute.spawn(tidewater_meter::inherit(async move { work(&converter, &input) })))
    }
}
