//! Moves a cursor to ascending keys: by steps while they lie close together, by seeks otherwise.

use crate::{EngineError, EngineIterator};

/// A seek takes as long as so many steps.
const SEEK_STEPS: usize = 16;
/// So many steps may be wasted where close keys give way to distant ones.
const CREDIT_MAX: usize = 16 * SEEK_STEPS;

/// Steps are paid from what earlier ones have saved. A seek earns one, so that they are tried again now and then.
#[derive(Default)]
pub(super) struct Stride {
    credit: usize,
}

impl Stride {
    /// To the first entry at or after `key`, which the cursor has not passed. False if there is none.
    pub(super) fn advance(
        &mut self,
        cursor: &mut dyn EngineIterator,
        key: &[u8],
    ) -> Result<bool, EngineError> {
        if !cursor.valid() || cursor.key() >= key {
            return Ok(cursor.valid());
        }
        if self.credit >= SEEK_STEPS {
            for _ in 0..SEEK_STEPS {
                self.credit -= 1;
                if cursor.next_entry()?.is_none_or(|(found, _)| found >= key) {
                    self.credit = CREDIT_MAX.min(self.credit + SEEK_STEPS);
                    return Ok(cursor.valid());
                }
            }
        }
        self.credit += 1;
        cursor.seek(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cf, Durability, Engine, IteratorOptions, MemoryEngine, WriteBatch};

    #[test]
    fn it_lands_where_a_seek_would_and_steps_only_between_close_keys() {
        let (engine, mut batch) = (MemoryEngine::new(), WriteBatch::new());
        (0..9000u32).step_by(2).for_each(|key| batch.put(Cf::Write, key.to_be_bytes().into(), Vec::new()));
        engine.write(batch, Durability::Buffered).unwrap();
        let mut stride = Stride::default();
        for (gap, steps) in [(1, true), (101, false), (7, true), (35, false)] {
            let [mut cursor, mut seeking] =
                [(); 2].map(|()| engine.snapshot().iterator(Cf::Write, IteratorOptions::default()));
            cursor.seek(&[]).unwrap();
            for key in (0..9300u32).step_by(gap).map(u32::to_be_bytes) {
                assert_eq!(stride.advance(&mut *cursor, &key), seeking.seek(&key));
                assert_eq!(cursor.key(), seeking.key());
            }
            assert_eq!(stride.credit > 2 * SEEK_STEPS, steps, "{gap}");
        }
    }
}
