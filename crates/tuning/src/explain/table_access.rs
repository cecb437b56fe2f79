//! The columns of MySQL's EXPLAIN that describe how one table is read.

use std::collections::BTreeSet;

use tidewater_expr::Expr;
use tidewater_planner::ranges::shape;
use tidewater_planner::{
    CopNode, CopOp, IndexJoin, PartitionsLeft, PhysicalPlan, Ranges, ReadKeys, Reader, TableSource,
};
use tidewater_types::{FieldType, TypeCode};

use crate::column_use::{KeyUse, Uses};

/// A row without `id` and `select_type`. Empty lists are shown as NULL.
#[derive(Default)]
pub(super) struct Access {
    pub(super) table: Option<String>,
    pub(super) partitions: Vec<String>,
    pub(super) kind: Option<&'static str>,
    pub(super) possible_keys: Vec<String>,
    /// Names, each with the length of the columns in use.
    pub(super) keys: Vec<(String, usize)>,
    pub(super) refs: Vec<String>,
    /// For each execution or lookup.
    pub(super) rows: Option<f64>,
    /// The limit at which the read stops.
    pub(super) rows_max: Option<f64>,
    /// The share of `rows` that passes the conditions.
    pub(super) filtered: f64,
    pub(super) extra: BTreeSet<Extra>,
}

/// The notes of the `Extra` column, in MySQL's order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Extra {
    Source(String),
    IndexCondition,
    Where,
    NotExists,
    Backward,
    Index,
    Temporary,
    Filesort,
    FirstMatch(String),
    HashJoin,
    MergeJoin,
}

impl std::fmt::Display for Extra {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Source(text) => text,
            Self::IndexCondition => "Using index condition",
            Self::Where => "Using where",
            Self::NotExists => "Not exists",
            Self::Backward => "Backward index scan",
            Self::Index => "Using index",
            Self::Temporary => "Using temporary",
            Self::Filesort => "Using filesort",
            Self::FirstMatch(table) if table.is_empty() => "FirstMatch",
            Self::FirstMatch(table) => return write!(f, "FirstMatch({table})"),
            Self::HashJoin => "Using join buffer (hash join)",
            Self::MergeJoin => "Using merge join",
        })
    }
}

impl Access {
    /// A row that reads no table.
    pub(super) fn note(text: &str) -> Self {
        Self { extra: [Extra::Source(text.to_owned())].into(), ..Self::default() }
    }

    /// A read of all rows.
    pub(super) fn scan(table: impl ToString, rows: Option<f64>) -> Self {
        Self { table: Some(table.to_string()), kind: Some("ALL"), rows, filtered: 1.0, ..Self::default() }
    }

    /// Describes a reader. `join` is the index join whose inner side contains it.
    pub(super) fn of(uses: &Uses, plan: &PhysicalPlan, join: Option<&IndexJoin>) -> Option<Self> {
        let (reader, join) = (Reader::of(plan)?, join.filter(|_| plan.is_looked_up()));
        let (key, info) = (KeyUse::of(&reader), &reader.table.info);
        let lookups = join.map_or(1.0, |join| join.outer.rows().max(1.0));
        let mut access = Self::scan(&reader.table.alias, Some(reader.scan.rows / lookups));
        // As in MySQL, LIMIT shortens the scan of a whole index in order.
        if reader.is_full()
            && reader.keep_order
            && let Some(CopNode { op: CopOp::Limit(count), .. }) = reader.steps.first()
        {
            access.rows_max = Some(*count as f64);
        }
        access.partitions = partitions(reader.table);
        access.possible_keys = possible_keys(uses, &reader);
        access.set_kind(uses, &reader, &key, join);
        if let Some(name) = reader.key_name() {
            let parts = if reader.is_full() { &key.parts[..] } else { &key.parts[..key.used] };
            let bytes =
                parts.iter().map(|(offset, prefix)| key_length(&info.columns[*offset].field_type, *prefix));
            access
                .keys
                .push((name.to_owned(), if access.kind == Some("fulltext") { 0 } else { bytes.sum() }));
        }
        if let PhysicalPlan::IndexLookUp(node) = plan {
            access.add_steps(reader.scan.rows, reader.steps, Extra::IndexCondition);
            access.add_steps(node.table_scan.base.rows, &node.table_cop, Extra::Where);
        } else {
            access.add_steps(reader.scan.rows, reader.steps, Extra::Where);
        }
        access.extra.extend(matches!(plan, PhysicalPlan::IndexReader(_)).then_some(Extra::Index));
        access.extra.extend(reader.desc.then_some(Extra::Backward));
        Some(access)
    }

    fn set_kind(&mut self, uses: &Uses, reader: &Reader<'_>, key: &KeyUse, join: Option<&IndexJoin>) {
        let names = |values: &[Expr]| values.iter().map(|value| value_name(uses, value)).collect();
        let constants = || vec!["const".to_owned(); key.used.max(1)];
        let mut is_unique = key.equal == key.parts.len() && reader.index.is_none_or(|index| index.unique);
        self.refs = match (reader.keys, join) {
            (_, Some(join)) => names(&join.lookup_keys),
            (ReadKeys::Points([values]), _) => names(values),
            (ReadKeys::Ranges(Ranges::Static(ranges)), _)
                if ranges.len() == 1 && key.equal == key.used && key.used > 0 =>
            {
                is_unique &= !ranges[0].low.iter().any(|value| value.is_null());
                constants()
            }
            (ReadKeys::Ranges(Ranges::Dynamic(ranges)), _) if key.equal == key.used => {
                names(&shape(&ranges.columns, &ranges.conditions).values)
            }
            _ => Vec::new(),
        };
        self.kind = Some(match is_unique {
            _ if reader.index.is_some_and(|index| index.fulltext.is_some()) => "fulltext",
            _ if reader.is_full() => reader.key_name().map_or("ALL", |_| "index"),
            _ if self.refs.is_empty() => "range",
            true if self.refs == constants() => "const",
            true => "eq_ref",
            false => "ref",
        });
        if matches!(self.kind, Some("const" | "eq_ref")) {
            self.rows_max = Some(1.0);
        }
    }

    fn add_steps(&mut self, rows: f64, steps: &[CopNode], note: Extra) {
        if let Some(last) = steps.iter().take_while(|step| matches!(step.op, CopOp::Selection(_))).last() {
            self.filter(rows, last.base.rows, note);
        }
    }

    /// Adds conditions that are expected to keep `after` of `before` rows.
    pub(super) fn filter(&mut self, before: f64, after: f64, note: Extra) {
        if before > 0.0 {
            self.filtered *= (after / before).min(1.0);
        }
        self.extra.insert(note);
    }

    /// Combines the readers of one table reference. `method` is `union` or `intersect`.
    pub(super) fn merged(parts: Vec<Self>, method: &str) -> Option<Self> {
        let mut merged = parts.into_iter().reduce(|mut all, part| {
            all.rows = all.rows.zip(part.rows).map(|(one, other)| one + other);
            all.rows_max = None;
            for (name, bytes) in part.keys {
                match all.keys.iter_mut().find(|(known, _)| *known == name) {
                    Some((_, longest)) => *longest = bytes.max(*longest),
                    None => all.keys.push((name, bytes)),
                }
            }
            if all.partitions == part.partitions {
                (all.kind, all.refs) = (Some("range"), Vec::new());
            }
            add_missing(&mut all.partitions, part.partitions);
            all.extra.extend(part.extra);
            all
        })?;
        if merged.keys.len() > 1 {
            let names: Vec<_> = merged.keys.iter().map(|(name, _)| name.as_str()).collect();
            merged.extra =
                [Extra::Source(format!("Using {method}({})", names.join(","))), Extra::Where].into();
            (merged.kind, merged.refs) = (Some("index_merge"), Vec::new());
        }
        Some(merged)
    }
}

fn add_missing<T: PartialEq>(all: &mut Vec<T>, mut more: Vec<T>) {
    more.retain(|item| !all.contains(item));
    all.append(&mut more);
}

fn value_name(uses: &Uses, value: &Expr) -> String {
    let name = match value {
        Expr::Column(column) => uses.column_name(column.unique_id),
        Expr::Correlated { unique_id, .. } => uses.column_name(*unique_id),
        Expr::Literal { .. } | Expr::Parameter { .. } => Some("const".to_owned()),
        Expr::Function(_) => None,
    };
    name.unwrap_or_else(|| "func".to_owned())
}

pub(super) fn partitions(table: &TableSource) -> Vec<String> {
    let Some(read) = &table.partitions else { return Vec::new() };
    let is_read = |position| match &read.left {
        PartitionsLeft::These(left) => left.contains(&position),
        PartitionsLeft::All | PartitionsLeft::Deferred(_) => read.includes(position),
    };
    let all = table.info.partitions().iter().enumerate();
    all.filter(|(position, _)| is_read(*position)).map(|(_, partition)| partition.name.to_string()).collect()
}

/// The visible indexes whose first column a condition or a join restricts.
fn possible_keys(uses: &Uses, reader: &Reader<'_>) -> Vec<String> {
    let (info, Some(used)) = (&reader.table.info, uses.of_table(reader.table)) else { return Vec::new() };
    let is_restricted = |offset| {
        [&used.equal, &used.range, &used.alternatives, &used.joined].iter().any(|set| set.contains(&offset))
    };
    let chosen = reader.index.filter(|_| !reader.is_full()).map(|index| index.id);
    let mut indexes: Vec<_> =
        info.public_indices().filter(|index| !index.invisible || chosen == Some(index.id)).collect();
    indexes.retain(|index| {
        chosen == Some(index.id) || (index.is_ordered() && is_restricted(index.columns[0].offset))
    });
    indexes.sort_by_key(|index| (!index.primary, !index.unique));
    let handle =
        info.handle_column().filter(|column| is_restricted(column.offset)).map(|_| "PRIMARY".to_owned());
    handle.into_iter().chain(indexes.iter().map(|index| index.name.to_string())).collect()
}

/// The bytes of a column in a MySQL key. Tools compare `key_len` to learn how many columns of an index are used.
fn key_length(column: &FieldType, prefix: i32) -> usize {
    let (length, fraction) = (column.length.max(0) as usize, usize::from(column.fsp()).div_ceil(2));
    let bytes = match column.code {
        TypeCode::Tiny | TypeCode::Year => 1,
        TypeCode::Short => 2,
        TypeCode::Int24 | TypeCode::Date => 3,
        TypeCode::Long | TypeCode::Float => 4,
        TypeCode::LongLong | TypeCode::Double => 8,
        TypeCode::Duration => 3 + fraction,
        TypeCode::Timestamp => 4 + fraction,
        TypeCode::DateTime => 5 + fraction,
        TypeCode::Bit => column.bit_bytes(),
        TypeCode::Enum => 1 + usize::from(column.elements.len() > 255),
        TypeCode::Set if column.elements.len() > 32 => 8,
        TypeCode::Set => column.elements.len().div_ceil(8),
        // A bounding rectangle with its length.
        TypeCode::Geometry => 34,
        TypeCode::NewDecimal => {
            let scale = column.decimals.max(0) as usize;
            [length.saturating_sub(scale), scale]
                .iter()
                .map(|digits| digits / 9 * 4 + (digits % 9).div_ceil(2))
                .sum()
        }
        code => {
            let characters = usize::try_from(prefix).unwrap_or(length);
            characters * column.charset().max_bytes() + if code == TypeCode::String { 0 } else { 2 }
        }
    };
    bytes + usize::from(!column.is_not_null())
}
