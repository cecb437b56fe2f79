//! RAND and RANDOM_BYTES.

use parking_lot::Mutex;
use tidewater_types::{Collation, Datum, EvalType, FieldType};

use super::string::int;
use crate::error::ExprError;
use crate::registry::{CallContext, FunctionDef, FunctionTraits, Inference, Kernel};

const VOLATILE: FunctionTraits = FunctionTraits::VOLATILE;

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    FunctionDef::new("rand", 0, 1, infer_rand, Kernel::Row(rand)).with(VOLATILE),
    FunctionDef::new("random_bytes", 1, 1, infer_bytes, Kernel::Strict(random_bytes)).with(VOLATILE),
];

/// Most bytes RANDOM_BYTES gives at once, as in MySQL.
const BYTES_MAX: i64 = 1024;

/// MySQL's generator: equal seeds give equal sequences, there and here.
#[derive(Debug, Clone, Default)]
pub(crate) struct SeededRandom {
    first: u64,
    second: u64,
}

impl SeededRandom {
    const MODULUS: u64 = 0x3fff_ffff;

    /// The generator of `RAND(seed)`.
    fn new(seed: u32) -> Self {
        let mut random = Self::default();
        random.choose(
            Some(seed.wrapping_mul(0x1_0001).wrapping_add(55_555_555)),
            Some(seed.wrapping_mul(0x1000_0001)),
        );
        random
    }

    /// Sets one half of the state, or both.
    pub(crate) fn choose(&mut self, first: Option<u32>, second: Option<u32>) {
        self.first = first.map_or(self.first, |first| u64::from(first) % Self::MODULUS);
        self.second = second.map_or(self.second, |second| u64::from(second) % Self::MODULUS);
    }

    pub(crate) fn next_f64(&mut self) -> f64 {
        self.first = (self.first * 3 + self.second) % Self::MODULUS;
        self.second = (self.first + self.second + 33) % Self::MODULUS;
        self.first as f64 / Self::MODULUS as f64
    }
}

fn infer_rand(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::Int);
    Ok(FieldType::double().not_null())
}

/// A constant seed begins a sequence that goes on from row to row. A seed that changes begins anew in every row.
fn rand(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let Some(seed) = args.first() else { return Ok(Datum::Double(call.eval.random().next_rand())) };
    let begin = || SeededRandom::new(int(seed) as u32);
    if !call.call.args[0].is_constant() {
        return Ok(Datum::Double(begin().next_f64()));
    }
    let sequence = call.call.prepared.get_or_make(|| Ok(Mutex::new(begin())))?;
    let next = sequence.lock().next_f64();
    Ok(Datum::Double(next))
}

fn infer_bytes(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::Int);
    i.collation = Collation::Binary;
    Ok(i.text(BYTES_MAX as i32))
}

/// Keys and tokens are made of these bytes, so they come from the operating system: whoever saw numbers of RAND() could
/// compute those of the session's own source.
fn random_bytes(_: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let count = int(&args[0]);
    if !(1..=BYTES_MAX).contains(&count) {
        return Err(ExprError::OutOfRange { type_name: "length", expression: "random_bytes".to_owned() });
    }
    let mut bytes = vec![0; count as usize];
    getrandom::fill(&mut bytes)
        .map_err(|_| ExprError::Unsupported { feature: "a source of random bytes".to_owned() })?;
    Ok(Datum::Bytes(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sequence that MySQL's manual shows for RAND(3).
    #[test]
    fn seeds_give_mysqls_numbers() {
        let mut random = SeededRandom::new(3);
        for expected in [0.905_769_755_976_060_1, 0.373_079_058_130_347, 0.148_086_053_457_192] {
            assert!((random.next_f64() - expected).abs() < 1e-12);
        }
    }
}
