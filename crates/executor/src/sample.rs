//! Sample: what statistics need of the input, as one value.

use std::hash::{DefaultHasher, Hash, Hasher};

use async_trait::async_trait;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use tidewater_chunk::{Chunk, ChunkBuilder};
use tidewater_stats::SampleSpec;
use tidewater_types::{Collation, Datum, FieldType};

use crate::context::ExecContext;
use crate::error::ExecError;
use crate::operator::{BoxedOperator, Operator};

/// Gives one row with the bytes of a [`tidewater_stats::Sample`], or none for no input.
pub(crate) struct Sample {
    ctx: ExecContext,
    child: BoxedOperator,
    spec: SampleSpec,
    seed: u64,
    schema: [FieldType; 1],
}

impl Sample {
    pub(crate) fn new(
        ctx: &ExecContext,
        child: BoxedOperator,
        spec: SampleSpec,
        seed: u64,
    ) -> Result<Self, ExecError> {
        if spec.indices.iter().flatten().any(|part| *part >= child.schema().len()) {
            return Err(ExecError::InvalidPlan { reason: "a sampled column does not exist" });
        }
        let schema = [FieldType::string().with_collation(Collation::Binary)];
        Ok(Self { ctx: ctx.clone(), child, spec, seed, schema })
    }
}

#[async_trait]
impl Operator for Sample {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.child.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        let types = self.child.schema().to_vec();
        let mut sample = tidewater_stats::Sample::new(&self.spec, types.len());
        let (mut random, mut memory) = (None, self.ctx.memory.child("Sample").reservation());
        while let Some(chunk) = self.child.next().await? {
            self.ctx.kill.check()?;
            // All pieces of a table get one seed, and must not draw the same numbers.
            let random = random.get_or_insert_with(|| {
                let mut hasher = DefaultHasher::new();
                (self.seed, format!("{:?}", chunk.row(0, &types))).hash(&mut hasher);
                SmallRng::seed_from_u64(hasher.finish())
            });
            sample
                .push(&self.spec, &chunk, &types, random)
                .map_err(|error| ExecError::Chunk(Box::new(error)))?;
            memory.resize(sample.memory_size())?;
        }
        Ok(random.map(|_| {
            let mut builder = ChunkBuilder::new(&self.schema, 1);
            builder.push_row(&[Datum::Bytes(sample.into_bytes(&self.spec))]);
            builder.finish()
        }))
    }

    async fn close(&mut self) {
        self.child.close().await;
    }
}
