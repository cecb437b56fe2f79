//! The encoded column definitions of recent results.
//!
//! All executions of a cached plan share their fields. For a wide row, encoding the definitions again takes longer than
//! encoding the row. Each thread keeps at most 1 MiB of them.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use tidewater_session::ResultField;
use tidewater_types::Collation;

use crate::packets;

/// A prime spreads the addresses by which entries are found.
const ENTRIES: usize = 127;
const ENTRY_BYTES_MAX: usize = 8 << 10;

thread_local! {
    static RECENT: RefCell<[Option<Definitions>; ENTRIES]> = const { RefCell::new([const { None }; ENTRIES]) };
}

struct Definitions {
    /// Keeps the address from being reused.
    fields: Weak<[ResultField]>,
    results: Option<Collation>,
    bytes: Vec<u8>,
    /// Where each payload ends in `bytes`.
    ends: Vec<usize>,
}

/// Passes the payload of each column definition to `send`, for a client that reads text in `results`.
pub fn for_each<E>(
    fields: &Arc<[ResultField]>,
    results: Option<Collation>,
    mut send: impl FnMut(&[u8]) -> Result<(), E>,
) -> Result<(), E> {
    RECENT.with_borrow_mut(|recent| {
        let slot = &mut recent[Arc::as_ptr(fields).addr() % ENTRIES];
        slot.take_if(|known| {
            !std::ptr::eq(known.fields.as_ptr(), Arc::as_ptr(fields)) || known.results != results
        });
        let known = slot.get_or_insert_with(|| Definitions::encode(fields, results));
        let mut start = 0;
        let sent = known
            .ends
            .iter()
            .try_for_each(|end| send(&known.bytes[std::mem::replace(&mut start, *end)..*end]));
        slot.take_if(|known| known.bytes.capacity() > ENTRY_BYTES_MAX);
        sent
    })
}

impl Definitions {
    #[cold]
    fn encode(fields: &Arc<[ResultField]>, results: Option<Collation>) -> Self {
        let (mut bytes, mut payload) = (Vec::with_capacity(64 * fields.len()), Vec::with_capacity(256));
        let encode = |field| {
            packets::column(&mut payload, field, false, results);
            bytes.extend_from_slice(&payload);
            bytes.len()
        };
        let ends = fields.iter().map(encode).collect();
        Self { fields: Arc::downgrade(fields), results, bytes, ends }
    }
}

#[cfg(test)]
mod tests {
    use tidewater_types::FieldType;

    use super::*;

    #[test]
    fn kept_definitions_equal_new_ones() {
        for number in 0..4 * ENTRIES {
            let name = |column| format!("é{number}_{column}");
            let fields: Arc<[_]> =
                (0..number).map(|column| ResultField::computed(name(column), FieldType::string())).collect();
            for results in [None, None, Some(Collation::Latin1SwedishCi)] {
                let (mut rest, mut expected) = (fields.iter(), Vec::new());
                let compare = |payload: &[u8]| {
                    packets::column(&mut expected, rest.next().unwrap(), false, results);
                    if payload == expected { Ok(()) } else { Err(number) }
                };
                assert_eq!((for_each(&fields, results, compare), rest.len()), (Ok(()), 0));
            }
        }
        let kept = RECENT.with_borrow(|recent| recent.iter().flatten().map(|own| own.bytes.len()).max());
        assert!(kept.is_some_and(|bytes| bytes <= ENTRY_BYTES_MAX), "{kept:?}");
    }
}
