//! Extended statistics: of declared groups of columns, as if each had an index.
//!
//! [`TableStats::correlation`] needs no declaration, but cannot tell apart the values of one bucket, nor count groups.

use serde::{Deserialize, Serialize};
use tidewater_codec::ColumnId;

use crate::{ColumnStats, KeyRange, Restriction, TableStats};

/// Lists that make more combinations count as independent.
const COMBINATIONS_MAX: usize = 256;

/// Columns whose values are counted together.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ColumnGroup {
    /// Unique within the table.
    pub name: String,
    /// What [`ExtendedStats::measure`] tells. Estimates are the same for all kinds.
    pub kind: GroupKind,
    /// Two or more.
    pub columns: Vec<ColumnId>,
}

/// What a user wants to know of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupKind {
    /// The number of different combinations.
    Cardinality,
    /// The values of the first column for each combination: 1 if it determines the second.
    Dependency,
    /// Spearman's coefficient: 1 if both columns rise together, -1 if one falls.
    Correlation,
}

impl GroupKind {
    /// The word of SQL, in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Cardinality => "cardinality",
            Self::Dependency => "dependency",
            Self::Correlation => "correlation",
        }
    }

    /// The way back of [`GroupKind::name`].
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Cardinality, Self::Dependency, Self::Correlation].into_iter().find(|kind| kind.name() == name)
    }
}

/// What ANALYZE found of a group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExtendedStats {
    /// As it was declared then.
    pub group: ColumnGroup,
    /// The figure that the group's kind names.
    pub measure: f64,
    /// Of the combinations.
    pub values: ColumnStats,
}

impl ExtendedStats {
    /// `sampled` has the values of the first two columns, row by row.
    pub(crate) fn new(group: ColumnGroup, values: ColumnStats, sampled: [Vec<&[u8]>; 2]) -> Self {
        let measure = match group.kind {
            GroupKind::Cardinality => values.ndv,
            GroupKind::Dependency => (values.prefix_ndv[0] / values.ndv.max(1.0)).min(1.0),
            GroupKind::Correlation => {
                let [one, other] = sampled.map(|values| centered_ranks(&values));
                let dot = |one: &[f64], other: &[f64]| one.iter().zip(other).map(|(a, b)| a * b).sum::<f64>();
                dot(&one, &other) / (dot(&one, &one) * dot(&other, &other)).sqrt().max(f64::MIN_POSITIVE)
            }
        };
        Self { group, measure, values }
    }

    /// The share of rows with one of the listed values in each of its columns, if all have such a list.
    fn share(&self, restrictions: &[Restriction<'_>]) -> Option<f64> {
        let (mut keys, mut types) = (vec![Vec::new()], Vec::new());
        for id in &self.group.columns {
            let (_, ranges, field_type) = restrictions.iter().find(|(own, ..)| own == id)?;
            if keys.len() * ranges.len() > COMBINATIONS_MAX || !ranges.iter().all(KeyRange::is_point) {
                return None;
            }
            keys = keys
                .iter()
                .flat_map(|key| ranges.iter().map(move |point| [&key[..], &point.low].concat()))
                .collect();
            types.push((*field_type).clone());
        }
        let rows: f64 =
            keys.into_iter().map(|key| self.values.range_rows(&KeyRange::point(key), &types)).sum();
        let total = self.values.total();
        (total > 0.0).then(|| rows.max(1.0) / total)
    }
}

impl TableStats {
    /// The largest group whose columns are all restricted to listed values, and the share of rows that have these.
    pub fn group_share(&self, restrictions: &[Restriction<'_>]) -> Option<(&[ColumnId], f64)> {
        let shares =
            self.extended.iter().filter_map(|own| Some((&own.group.columns[..], own.share(restrictions)?)));
        shares.max_by_key(|(columns, _)| columns.len())
    }
}

/// For each value, how many more are below it than above it.
fn centered_ranks(values: &[&[u8]]) -> Vec<f64> {
    let mut sorted = values.to_vec();
    sorted.sort_unstable();
    let ends = |value| sorted.partition_point(|own| own < value) + sorted.partition_point(|own| own <= value);
    values.iter().map(|value| ends(value) as f64 - values.len() as f64).collect()
}
