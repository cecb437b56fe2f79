//! Passes the batches of the files through the stages, several at a time and in order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tidewater_codec::PhysicalTableId;
use tidewater_resource::internal::memory::budget;
use tidewater_session::extensions::ImportHost;
use tidewater_statement::StatementContext;
use tidewater_tabular::{Options, Reader};
use tidewater_types::SqlError;
use tokio::runtime::Handle;

use crate::convert::Converter;
use crate::encode::encode;
use crate::files::{Input, Scratch};
use crate::numbering::Numbering;
use crate::rejects::Rejects;
use crate::settings::Settings;
use crate::sorter::Sorter;
use crate::{Task, blocking, joined};

/// The bits of an origin that hold the line. The others hold the number of the file.
const LINE_BITS: u32 = 40;
/// With fewer in progress, threads would idle while the oldest batch is awaited.
const BATCHES_PER_THREAD: usize = 2;

pub(crate) struct Pipeline {
    pub(crate) converter: Arc<Converter>,
    compute: Handle,
    threads: usize,
    pub(crate) sorter: Sorter,
    pub(crate) numbering: Numbering,
    pub(crate) rows: BTreeMap<PhysicalTableId, u64>,
    pub(crate) origins: Origins,
    pub(crate) rejects: Rejects,
    /// The sum of `rows`, for other sessions.
    progress: Arc<AtomicU64>,
}

/// The files that have been read.
#[derive(Clone, Default)]
pub(crate) struct Origins(Arc<Vec<Input>>);

impl Origins {
    pub(crate) fn describe(&self, origin: u64) -> String {
        format!("{} line {}", self.0[(origin >> LINE_BITS) as usize].name(), origin % (1 << LINE_BITS))
    }
}

impl Pipeline {
    pub(crate) fn new(
        cx: &StatementContext,
        converter: Converter,
        numbering: Numbering,
        settings: &Settings,
        progress: Arc<AtomicU64>,
    ) -> Result<Self, SqlError> {
        let streams = converter.streams();
        Ok(Self {
            converter: Arc::new(converter),
            compute: cx.services.compute.clone().unwrap_or_else(Handle::current),
            threads: settings.threads,
            sorter: Sorter::new(Scratch::new(cx)?, streams, budget()),
            numbering,
            rows: BTreeMap::new(),
            origins: Origins::default(),
            rejects: Rejects::new(settings.rejected_rows_max),
            progress,
        })
    }

    /// Reads all files, and describes the format of the last. `shown` has the warnings of the first that the user
    /// already has.
    pub(crate) async fn read(
        &mut self,
        cx: &StatementContext,
        host: &dyn ImportHost,
        inputs: &[Input],
        options: &Options,
        mut shown: Vec<String>,
    ) -> Result<String, SqlError> {
        let mut description = String::new();
        for input in inputs {
            let (file, options, converter) = (input.clone(), options.clone(), Arc::clone(&self.converter));
            let interrupt = cx.interrupt.clone();
            let reader = blocking(move || file.open(&options, converter.expected(), &interrupt)).await?;
            let mut warn = |texts: &[String]| {
                for text in texts {
                    if !shown.contains(text) {
                        cx.warnings.push(input.warning(text));
                        shown.push(text.clone());
                    }
                }
            };
            warn(&reader.layout().warnings);
            description.clone_from(&reader.layout().description);
            warn(&self.read_file(host, input, reader).await?);
            shown.clear();
        }
        Ok(description)
    }

    /// Returns the warnings at the end of the file.
    async fn read_file(
        &mut self,
        host: &dyn ImportHost,
        input: &Input,
        reader: Reader,
    ) -> Result<Vec<String>, SqlError> {
        let (layout, first_origin) =
            (Arc::new(reader.layout().clone()), (self.origins.0.len() as u64) << LINE_BITS);
        Arc::make_mut(&mut self.origins.0).push(input.clone());
        let read_next = |mut reader: Reader| blocking(move || Ok((reader.next_batch(), reader)));
        let (mut reading, mut converting, mut encoding) =
            (Some(read_next(reader)), VecDeque::new(), VecDeque::new());
        let mut warnings = Vec::new();
        while reading.is_some() || !converting.is_empty() || !encoding.is_empty() {
            if let Some(pause) = tidewater_meter::pause() {
                pause.await;
            }
            if let Some(read) = reading.take() {
                let (batch, reader) = read.await?;
                if let Some(batch) = batch.map_err(|error| input.invalid(&error))? {
                    let (layout, count) = (Arc::clone(&layout), batch.rows().len());
                    if self.numbering.needs_rows() {
                        converting.push_back(self.spawn(input, move |converter, _| {
                            let rows = Vec::from_iter(converter.convert(&layout, &batch)?);
                            Ok((rows, batch))
                        }));
                    } else {
                        // Each row is encoded while it is in the processor's cache.
                        let first_id = self.numbering.take_ids(count).await?;
                        encoding.push_back(self.spawn(input, move |converter, input| {
                            let rows = converter.convert(&layout, &batch)?;
                            encode(converter, (input, &batch), first_origin, first_id, rows)
                        }));
                    }
                    reading = Some(read_next(reader));
                } else {
                    warnings.clone_from(&reader.layout().warnings);
                }
            }
            let ahead = if reading.is_some() { BATCHES_PER_THREAD * self.threads } else { 0 };
            if converting.len() >= ahead
                && let Some(task) = converting.pop_front()
            {
                let (mut rows, batch) = task.await?;
                let first_id = self.numbering.number(&mut rows).await?;
                encoding.push_back(self.spawn(input, move |converter, input| {
                    encode(converter, (input, &batch), first_origin, first_id, rows.into_iter())
                }));
            }
            if encoding.len() >= ahead
                && let Some(task) = encoding.pop_front()
            {
                let encoded = task.await?;
                encoded.rejects.into_iter().try_for_each(|reject| self.rejects.add(input, reject))?;
                encoded
                    .rows
                    .into_iter()
                    .for_each(|(partition, rows)| *self.rows.entry(partition).or_default() += rows);
                self.sorter.add(encoded.streams).await?;
                let total = self.rows.values().sum();
                self.progress.store(total, Ordering::Relaxed);
                host.report_progress(format!("import: read {total} rows"));
            }
        }
        Ok(warnings)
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
