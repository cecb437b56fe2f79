//! Row positions in the order of their keys.
//!
//! HOT: comparing byte strings through their positions misses the cache. So the first bytes in which keys differ are
//! packed into one integer with the position, integers are sorted, and only rows that tie there are compared in full.

use std::cmp::Ordering;
use std::panic::AssertUnwindSafe;

use crate::error::ExecError;
use crate::keys::EncodedRows;
use crate::kill::KillFlag;

/// What [`smallest`] needs for each row while it works.
pub(crate) const ENTRY_BYTES: usize = size_of::<u128>();

/// So many are made within a millisecond.
const COMPARISONS_BETWEEN_CHECKS: usize = 64 * 1024;
/// The bytes of a key that are looked at for differences.
const HEAD_BYTES: usize = 48;

/// Positions of the `count` smallest rows, in order; equal keys keep their input order.
pub(crate) fn smallest(rows: &EncodedRows, count: usize, kill: &KillFlag) -> Result<Vec<u32>, ExecError> {
    if count == 0 || rows.len() == 0 {
        return Ok(Vec::new());
    }
    let (mut varying, mut is_exact) = varying_bytes(rows, kill)?;
    if is_exact && varying.len() <= size_of::<u64>() - size_of::<u32>() {
        let mut entries = pack(rows, &varying, |entry| entry as u64, kill)?;
        keep_smallest(&mut entries, count, kill, Ord::cmp)?;
        return Ok(entries.into_iter().map(|entry| entry as u32).collect());
    }
    let room = size_of::<u128>() - size_of::<u32>();
    is_exact &= varying.len() <= room;
    varying.truncate(room);
    let mut entries = pack(rows, &varying, |entry| entry, kill)?;
    let in_full = |left: &u128, right: &u128| {
        let key = |entry: &u128| rows.row(*entry as u32 as usize);
        (left >> 32).cmp(&(right >> 32)).then_with(|| key(left).cmp(key(right))).then(left.cmp(right))
    };
    match is_exact {
        true => keep_smallest(&mut entries, count, kill, Ord::cmp)?,
        false => keep_smallest(&mut entries, count, kill, in_full)?,
    }
    Ok(entries.into_iter().map(|entry| entry as u32).collect())
}

/// The places in which the heads of the keys differ, and whether the heads are the whole keys.
///
/// Short keys count as padded with zeros. That cannot make unequal keys equal: every encoded column ends unambiguously,
/// so no key is a proper prefix of another one of the same columns.
fn varying_bytes(rows: &EncodedRows, kill: &KillFlag) -> Result<(Vec<usize>, bool), ExecError> {
    let first = rows.row(0);
    let (mut differences, mut shortest, mut longest) = ([0; HEAD_BYTES], first.len(), first.len());
    for row in 1..rows.len() {
        if row.is_multiple_of(COMPARISONS_BETWEEN_CHECKS) {
            kill.check()?;
        }
        let key = rows.row(row);
        (shortest, longest) = (shortest.min(key.len()), longest.max(key.len()));
        for ((difference, byte), other) in differences.iter_mut().zip(key).zip(first) {
            *difference |= byte ^ other;
        }
    }
    let varies = |place: &usize| *place >= shortest || differences[*place] != 0;
    Ok(((0..longest.min(HEAD_BYTES)).filter(varies).collect(), longest <= HEAD_BYTES))
}

/// For each row its bytes at these places, followed by its position.
fn pack<T>(
    rows: &EncodedRows,
    places: &[usize],
    narrow: impl Fn(u128) -> T,
    kill: &KillFlag,
) -> Result<Vec<T>, ExecError> {
    let mut entries = Vec::with_capacity(rows.len());
    for row in 0..rows.len() {
        if row.is_multiple_of(COMPARISONS_BETWEEN_CHECKS) {
            kill.check()?;
        }
        let key = rows.row(row);
        let head =
            places.iter().fold(0, |head, place| head << 8 | u128::from(*key.get(*place).unwrap_or(&0)));
        entries.push(narrow(head << 32 | row as u128));
    }
    Ok(entries)
}

/// Sorts the entries and keeps the first `count`. Entries are all different.
fn keep_smallest<T>(
    entries: &mut Vec<T>,
    count: usize,
    kill: &KillFlag,
    compare: impl Fn(&T, &T) -> Ordering,
) -> Result<(), ExecError> {
    interruptible(kill, |checkpoint| {
        let mut compare = |left: &T, right: &T| checkpoint.pass(compare(left, right));
        if count < entries.len() {
            entries.select_nth_unstable_by(count - 1, &mut compare);
            entries.truncate(count);
        }
        entries.sort_unstable_by(&mut compare);
    })
}

/// Counts comparisons, and unwinds when the statement was killed.
struct Checkpoint<'k> {
    kill: &'k KillFlag,
    compared: usize,
}

/// What a comparison is unwound with.
struct Interrupted;

impl Checkpoint<'_> {
    #[inline(always)]
    fn pass(&mut self, order: Ordering) -> Ordering {
        self.compared += 1;
        if self.compared.is_multiple_of(COMPARISONS_BETWEEN_CHECKS) {
            unwind_if_killed(self.kill);
        }
        order
    }
}

#[cold]
fn unwind_if_killed(kill: &KillFlag) {
    if kill.check().is_err() {
        std::panic::resume_unwind(Box::new(Interrupted));
    }
}

/// Runs a sort that its comparisons may end. The standard library's sorts cannot be stopped in another way: they want
/// an answer to each comparison, and a consistent one. Unwinding leaves the entries in some order, which is then not
/// used.
fn interruptible(kill: &KillFlag, sort: impl FnOnce(&mut Checkpoint<'_>)) -> Result<(), ExecError> {
    let mut checkpoint = Checkpoint { kill, compared: 0 };
    if let Err(payload) = std::panic::catch_unwind(AssertUnwindSafe(|| sort(&mut checkpoint)))
        && !payload.is::<Interrupted>()
    {
        std::panic::resume_unwind(payload);
    }
    kill.check()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Keys with long equal beginnings and few different bytes meet every width of entry.
        #[test]
        fn positions_are_those_of_a_stable_sort(
            shared in 0..60_usize,
            longest in 1..20_usize,
            tails in prop::collection::vec(prop::collection::vec(1..3_u8, 0..20), 1..60),
            count in 1..70_usize,
        ) {
            let mut rows = EncodedRows::default();
            for tail in &tails {
                rows.push(&[&vec![7; shared], &tail[..tail.len().min(longest)], &[0]].concat());
            }
            let mut expected: Vec<u32> = (0..tails.len() as u32).collect();
            expected.sort_by_key(|row| rows.row(*row as usize));
            expected.truncate(count);
            prop_assert_eq!(smallest(&rows, count, &KillFlag::new()).unwrap(), expected);
        }
    }
}
