//! Estimates the distinct values of a column from what files record about their parts.

/// Further parts are assumed to share no values, so that memory does not grow with their number.
const REMEMBERED_PARTS_MAX: usize = 64;

/// An estimate that errs on the high side.
#[derive(Clone, Default)]
pub(crate) struct Distinct {
    /// The values of parts in which they repeat, by a hash of their minimum and maximum. Parts that agree in these are
    /// assumed to have the same values.
    repeated: Vec<(u64, u64)>,
    /// The values of all other parts.
    others: u64,
    /// The bounds of all parts, if the values are stored as integers.
    bounds: Option<(i64, i64)>,
}

impl Distinct {
    /// Describes one part. `signature` is a hash of its minimum and maximum, if its values repeat.
    pub(crate) fn new(values: u64, signature: Option<u64>, bounds: Option<(i64, i64)>) -> Self {
        match signature {
            Some(signature) => Self { repeated: vec![(signature, values)], others: 0, bounds },
            None => Self { repeated: Vec::new(), others: values, bounds },
        }
    }

    /// Describes the rows of both.
    pub(crate) fn merge(mut self, other: Self) -> Self {
        if self.count() == 0 || other.count() == 0 {
            return if self.count() == 0 { other } else { self };
        }
        self.others = self.others.saturating_add(other.others);
        for (signature, values) in other.repeated {
            match self.repeated.iter().position(|known| known.0 == signature) {
                Some(at) => self.repeated[at].1 = self.repeated[at].1.max(values),
                None if self.repeated.len() < REMEMBERED_PARTS_MAX => self.repeated.push((signature, values)),
                None => self.others = self.others.saturating_add(values),
            }
        }
        self.bounds =
            self.bounds.zip(other.bounds).map(|(one, other)| (one.0.min(other.0), one.1.max(other.1)));
        self
    }

    pub(crate) fn count(&self) -> u64 {
        let sum = self.repeated.iter().fold(self.others, |sum, part| sum.saturating_add(part.1));
        self.bounds.map_or(sum, |(min, max)| sum.min(max.abs_diff(min).saturating_add(1)))
    }
}
