//! The parsed bodies of stored programs. One takes about sixty times the size of its text, so sessions share it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tidewater_parser::ast::{ProgramBody, Statement};
use tidewater_parser::{ParserOptions, parse_stored_program};
use tidewater_types::SqlError;

use crate::error::unsupported;

/// The bodies that any session of a node holds.
#[derive(Default)]
pub(crate) struct Bodies(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// By text and `sql_mode`, which are all that parsing depends on.
    bodies: BTreeMap<(String, u64), Weak<ProgramBody>>,
    /// The number of entries at which those of unused bodies are removed.
    sweep_at: usize,
}

impl Bodies {
    /// Parses the statement that creates a program, unless a session holds its body.
    pub(super) fn parse(&self, text: String, options: &ParserOptions) -> Result<Arc<ProgramBody>, SqlError> {
        let key = (text, options.sql_mode.bits());
        if let Some(body) = self.0.lock().bodies.get(&key).and_then(Weak::upgrade) {
            return Ok(body);
        }
        let parsed = parse_stored_program(&key.0, options).map_err(|error| error.to_sql_error())?;
        let body = if let Statement::CreateProgram(create) = parsed.statement { create.body } else { None };
        let body = Arc::new(body.ok_or_else(|| unsupported("a stored program without a body"))?);
        let known = &mut *self.0.lock();
        if known.bodies.len() >= known.sweep_at {
            known.bodies.retain(|_, body| body.strong_count() > 0);
            known.sweep_at = 2 * known.bodies.len();
        }
        // Another session may have parsed it meanwhile.
        let entry = known.bodies.entry(key).or_default();
        Ok(entry.upgrade().unwrap_or_else(|| {
            *entry = Arc::downgrade(&body);
            body
        }))
    }
}

#[cfg(test)]
mod tests {
    use tidewater_types::SqlMode;

    use super::*;

    #[test]
    fn a_body_is_shared_while_it_is_held() {
        let bodies = Bodies::default();
        let parse = |number: u32, sql_mode| {
            bodies.parse(format!("CREATE PROCEDURE p() DO {number}"), &ParserOptions { sql_mode }).unwrap()
        };
        let held = parse(0, SqlMode::empty());
        assert!(!Arc::ptr_eq(&held, &parse(0, SqlMode::ANSI_QUOTES)));
        (1..100).for_each(|number| drop(parse(number, SqlMode::empty())));
        assert!(Arc::ptr_eq(&held, &parse(0, SqlMode::empty())));
        assert!(bodies.0.lock().bodies.len() <= 2);
    }
}
