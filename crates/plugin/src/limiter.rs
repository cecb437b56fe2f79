//! Limits on the memory and tables of an instance.
//!
//! `wasmi::StoreLimits` is not used, because it also traps when growth merely coincides with the end of a fuel slice.

use wasmi::ResourceLimiter;
use wasmi::errors::LimiterError;

const TABLES_MAX: usize = 4;
const TABLE_ELEMENTS_MAX: usize = 100_000;

#[derive(Default)]
pub(crate) struct Limiter {
    pub(crate) memory_bytes_max: usize,
}

impl ResourceLimiter for Limiter {
    /// Traps rather than returning -1 to the module, so that the error names the limit.
    fn memory_growing(&mut self, _: usize, desired: usize, _: Option<usize>) -> Result<bool, LimiterError> {
        if desired <= self.memory_bytes_max {
            Ok(true)
        } else {
            Err(LimiterError::ResourceLimiterDeniedAllocation)
        }
    }

    fn table_growing(&mut self, _: usize, desired: usize, _: Option<usize>) -> Result<bool, LimiterError> {
        Ok(desired <= TABLE_ELEMENTS_MAX)
    }

    fn instances(&self) -> usize {
        1
    }

    fn tables(&self) -> usize {
        TABLES_MAX
    }

    fn memories(&self) -> usize {
        1
    }
}
