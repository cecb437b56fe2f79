//! The compiled patterns of one call. Compiling one costs far more than matching a short text.

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tidewater_types::Collation;

use super::pattern::Pattern;
use crate::error::ExprError;

/// A join with a table of rules returns to the same patterns for each row.
const RECENT_MAX: usize = 128;

#[derive(Default)]
pub(super) struct KeptPatterns {
    literal: OnceLock<Arc<Pattern>>,
    /// Only the last one may be large.
    recent: Mutex<Vec<Recent>>,
}

struct Recent {
    source: Box<[u8]>,
    match_type: Box<[u8]>,
    pattern: Arc<Pattern>,
}

/// The arguments of [`Pattern::compile`]. The collation is the same for all patterns of a call.
#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    pub(super) source: &'a [u8],
    pub(super) match_type: &'a [u8],
    pub(super) collation: Collation,
}

impl Request<'_> {
    fn compile(self) -> Result<Arc<Pattern>, ExprError> {
        Pattern::compile(self.source, self.match_type, self.collation).map(Arc::new)
    }
}

impl KeptPatterns {
    /// Returns the pattern of a call that has only this one.
    pub(super) fn literal(&self, request: Request<'_>) -> Result<Arc<Pattern>, ExprError> {
        if let Some(pattern) = self.literal.get() {
            return Ok(Arc::clone(pattern));
        }
        let pattern = request.compile()?;
        Ok(Arc::clone(self.literal.get_or_init(|| pattern)))
    }

    /// Returns a pattern that comes from a variable or a column.
    pub(super) fn varying(&self, request: Request<'_>) -> Result<Arc<Pattern>, ExprError> {
        let Request { source, match_type, .. } = request;
        let is_same = |own: &&Recent| *own.source == *source && *own.match_type == *match_type;
        if let Some(known) = self.recent.lock().iter().rfind(is_same) {
            return Ok(Arc::clone(&known.pattern));
        }
        let pattern = request.compile()?;
        let mut recent = self.recent.lock();
        // Evicting the oldest would make every lookup miss in a cycle that is longer than the list.
        if recent.len() == RECENT_MAX || recent.last().is_some_and(|last| !last.pattern.is_small()) {
            recent.pop();
        }
        let (source, match_type) = (source.into(), match_type.into());
        recent.push(Recent { source, match_type, pattern: Arc::clone(&pattern) });
        Ok(pattern)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn get(kept: &KeptPatterns, source: &str, match_type: &str) -> Arc<Pattern> {
        let (source, match_type) = (source.as_bytes(), match_type.as_bytes());
        kept.varying(Request { source, match_type, collation: Collation::Utf8mb4Bin }).unwrap()
    }

    #[test]
    fn a_pattern_is_compiled_once_for_each_match_type() {
        let kept = KeptPatterns::default();
        let [exact, any_case] = ["", "i"].map(|match_type| get(&kept, "a", match_type));
        assert!(!exact.is_match(b"A").unwrap() && any_case.is_match(b"A").unwrap());
        assert!(Arc::ptr_eq(&exact, &get(&kept, "a", "")) && Arc::ptr_eq(&any_case, &get(&kept, "a", "i")));
    }

    #[test]
    fn the_number_and_size_of_patterns_are_bounded() {
        let kept = KeptPatterns::default();
        let large = get(&kept, r"\w{20}", "");
        assert!(Arc::ptr_eq(&large, &get(&kept, r"\w{20}", "")));
        let first = get(&kept, "first", "");
        assert_eq!(Arc::strong_count(&large), 1);
        for number in 0..2 * RECENT_MAX {
            assert!(get(&kept, &format!("^{number}$"), "").is_match(number.to_string().as_bytes()).unwrap());
        }
        assert_eq!(kept.recent.lock().len(), RECENT_MAX);
        assert!(Arc::ptr_eq(&first, &get(&kept, "first", "")));
    }
}
