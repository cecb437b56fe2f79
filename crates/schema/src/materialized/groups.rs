//! Arithmetic on the rows of a grouped view.

use std::cmp::Ordering;

use tidewater_statement::Row;
use tidewater_types::internal::order_key;
use tidewater_types::{
    ConvertContext, Datum, Decimal, FieldType, MAX_SCALE, SqlError, SqlMode, TimeZone, TypeCode, convert,
};

use super::shape::Role;
use super::sql::{encode_key, failure};

/// The roles and types of the columns of a grouped view.
pub(super) struct Groups<'a> {
    pub(super) roles: &'a [Role],
    pub(super) types: &'a [FieldType],
    pub(super) zone: &'a TimeZone,
}

/// A group after a change.
#[derive(Debug, PartialEq)]
pub(super) enum Merged {
    Empty,
    /// The row is right if the group still has the extremes at these positions.
    Row(Row, Vec<usize>),
    /// Only the keys and the counts of the row are right.
    Outdated(Row),
    /// The view lacks rows that the change removes.
    Inconsistent,
}

impl Groups<'_> {
    /// Returns the number of rows in a group.
    pub(super) fn rows(&self, row: &[Datum]) -> i64 {
        self.roles.iter().position(|role| *role == Role::Rows).map_or(0, |at| count(&row[at]))
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = usize> {
        (0..self.roles.len()).filter(|at| self.roles[*at] == Role::Key)
    }

    pub(super) fn key(&self, row: &[Datum]) -> Result<Vec<u8>, SqlError> {
        encode_key(self.keys().map(|at| (&row[at], &self.types[at])))
    }

    /// The result of an aggregation without `GROUP BY` over no rows.
    pub(super) fn of_nothing(&self) -> Row {
        let value =
            |role: &Role| if matches!(role, Role::Rows | Role::Count) { Datum::Int(0) } else { Datum::Null };
        self.roles.iter().map(value).collect()
    }

    /// Applies the aggregates of the rows that have left a group and of those that have entered it.
    pub(super) fn merge(
        &self,
        stored: Option<&Row>,
        removed: Option<&Row>,
        added: Option<&Row>,
    ) -> Result<Merged, SqlError> {
        let remaining = stored.map_or(0, |row| self.rows(row)) - removed.map_or(0, |row| self.rows(row));
        let (mut is_outdated, mut doubts) = (self.roles.contains(&Role::Recomputed), Vec::new());
        let mut row = match (stored.filter(|_| remaining > 0), added) {
            _ if remaining < 0 => return Ok(Merged::Inconsistent),
            (None, None) => return Ok(Merged::Empty),
            (None, Some(added)) => added.clone(),
            (Some(stored), _) => {
                let mut row = stored.clone();
                for (at, gone) in removed.into_iter().flatten().enumerate() {
                    match self.roles[at] {
                        Role::Rows | Role::Count => row[at] = Datum::Int(count(&row[at]) - count(gone)),
                        Role::Sum { .. } => row[at] = sum(&row[at], decimal(gone).negate())?,
                        Role::Min | Role::Max
                            if !gone.is_null()
                                && !self.precedes(at, &stored[at], &self.as_stored(at, gone)?)? =>
                        {
                            let new = self.as_stored(at, added.map_or(&Datum::Null, |added| &added[at]))?;
                            if new != stored[at] && !self.precedes(at, &new, &stored[at])? {
                                doubts.push(at);
                            }
                        }
                        Role::HighSpelling { low } => is_outdated |= stored[low] != stored[at],
                        _ => {}
                    }
                }
                added.map_or(Ok(()), |added| self.add(&mut row, added))?;
                row
            }
        };
        self.finish(&mut row)?;
        Ok(if is_outdated { Merged::Outdated(row) } else { Merged::Row(row, doubts) })
    }

    /// Adds the aggregates of further rows of the same group, except for averages.
    pub(super) fn add(&self, row: &mut Row, more: &Row) -> Result<(), SqlError> {
        for (at, value) in more.iter().enumerate() {
            match self.roles[at] {
                Role::Rows | Role::Count => row[at] = Datum::Int(count(&row[at]) + count(value)),
                Role::Sum { .. } => row[at] = sum(&row[at], decimal(value))?,
                Role::Key | Role::Avg { .. } | Role::Recomputed => {}
                Role::Min | Role::Max | Role::LowSpelling | Role::HighSpelling { .. } => {
                    if self.precedes(at, value, &row[at])? {
                        row[at] = value.clone();
                    }
                }
            }
        }
        Ok(())
    }

    fn finish(&self, row: &mut Row) -> Result<(), SqlError> {
        for (at, role) in self.roles.iter().enumerate() {
            match *role {
                Role::Sum { count: of } | Role::Avg { count: of, .. } if count(&row[of]) == 0 => {
                    row[at] = Datum::Null
                }
                Role::Avg { sum, count: of } => {
                    let (total, rows) = (decimal(&row[sum]), Decimal::from_i64(count(&row[of])));
                    let scale = self.types[at].decimals.clamp(0, MAX_SCALE.into());
                    // AVG computes words of nine digits, as in MySQL, so it has no further digit to round by.
                    let average = match scale % 9 {
                        0 => total.checked_div_to(rows, MAX_SCALE).map(|exact| exact.truncate(scale)),
                        _ => total.checked_div_to(rows, scale as u8),
                    };
                    row[at] = Datum::Decimal(average.map_err(failure)?);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Rounds a value as the column at `at` does. A computed DOUBLE can have more digits than its type shows.
    fn as_stored(&self, at: usize, value: &Datum) -> Result<Datum, SqlError> {
        match value {
            Datum::Float(_) | Datum::Double(_) => {
                convert(value, &self.types[at], &ConvertContext::new(SqlMode::empty())).map_err(failure)
            }
            _ => Ok(value.clone()),
        }
    }

    /// Whether `a` is more extreme than `b` for the column at `at`. NULL is the least extreme.
    fn precedes(&self, at: usize, a: &Datum, b: &Datum) -> Result<bool, SqlError> {
        let own = &self.types[at];
        let order = match (a, b) {
            (Datum::Null, _) => return Ok(false),
            (_, Datum::Null) => return Ok(true),
            (Datum::Bytes(a), Datum::Bytes(b)) => own.collation.compare(a, b),
            (Datum::Time(a), Datum::Time(b)) if own.code == TypeCode::Timestamp => {
                order_key(self.zone, *a).cmp(&order_key(self.zone, *b))
            }
            _ => encode_key([(a, own)])?.cmp(&encode_key([(b, own)])?),
        };
        let is_minimum = matches!(self.roles[at], Role::Min | Role::LowSpelling);
        Ok(order == if is_minimum { Ordering::Less } else { Ordering::Greater })
    }
}

fn count(value: &Datum) -> i64 {
    value.as_i64().unwrap_or(0)
}

fn decimal(value: &Datum) -> Decimal {
    match value {
        Datum::Decimal(value) => *value,
        Datum::Null => Decimal::ZERO,
        _ => unreachable!("only decimal sums are added"),
    }
}

fn sum(total: &Datum, more: Decimal) -> Result<Datum, SqlError> {
    decimal(total).checked_add(more).map(Datum::Decimal).map_err(failure)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `COUNT(*), COUNT(x), SUM(x), MIN(x)`.
    fn aggregates(values: &[Option<i64>]) -> Option<Row> {
        let known = || values.iter().flatten().copied();
        let total = known().reduce(|a, b| a + b).map(|total| Datum::Decimal(Decimal::from_i64(total)));
        let counts = [values.len(), known().count()].map(|count| Datum::Int(count as i64));
        let others = [total, known().min().map(Datum::Int)].map(Option::unwrap_or_default);
        (!values.is_empty()).then(|| [counts, others].concat())
    }

    #[test]
    fn a_merge_equals_the_aggregates_of_the_new_rows_unless_it_doubts_an_extreme() {
        let types = [FieldType::int(), FieldType::int(), FieldType::decimal(20, 0), FieldType::int()];
        let roles = [Role::Rows, Role::Count, Role::Sum { count: 1 }, Role::Min];
        let groups = Groups { roles: &roles, types: &types, zone: &TimeZone::utc() };
        let bags: [&[Option<i64>]; 6] =
            [&[], &[None], &[Some(1)], &[Some(2)], &[Some(-1), None], &[Some(1), Some(3)]];
        for (kept, removed, added) in
            bags.iter().flat_map(|a| bags.iter().flat_map(move |b| bags.map(|c| (*a, *b, c))))
        {
            let [old, new] = [removed, added].map(|part| aggregates(&[kept, part].concat()));
            match groups
                .merge(old.as_ref(), aggregates(removed).as_ref(), aggregates(added).as_ref())
                .unwrap()
            {
                Merged::Row(row, doubts) if doubts.is_empty() => assert_eq!(Some(row), new),
                Merged::Row(row, _) => assert_eq!(row[..3], new.unwrap()[..3]),
                other => assert_eq!((other, new), (Merged::Empty, None)),
            }
        }
        assert_eq!(groups.merge(None, aggregates(&[None]).as_ref(), None).unwrap(), Merged::Inconsistent);
    }
}
