//! INTERVAL partitioning: a short way to write ranges of equal width. Only the ranges are kept.

use tidewater_catalog::{PartitionInfo, PartitionMethod, TableInfo};
use tidewater_parser::ast::{Expr, Ident, PartitionDef, PartitionInterval, PartitionValues};
use tidewater_types::{Datum, ErrorCode, FieldType, IntervalUnit, TypeCode};

use super::check_count;
use super::values::evaluate;
use crate::define::{DefineContext, parse_expression, refuse};
use crate::error::DdlError;

const NULL_PARTITION: &str = "P_NULL";

/// Arithmetic on bounds, which are SQL texts here as in the catalog.
pub(crate) struct Bounds<'a> {
    ctx: &'a DefineContext<'a>,
    info: &'a PartitionInfo,
    field_type: FieldType,
}

#[derive(Clone, Copy)]
struct Step(i64, Option<IntervalUnit>);

fn irregular(end: &str) -> DdlError {
    unsupported(&format!("{end} PARTITION, does not seem like an INTERVAL partitioned table"))
}

impl<'a> Bounds<'a> {
    pub(crate) fn new(
        ctx: &'a DefineContext<'a>,
        table: &TableInfo,
        info: &'a PartitionInfo,
    ) -> Result<Self, DdlError> {
        match info.value_types(table).as_deref() {
            _ if info.method != PartitionMethod::Range => {
                Err(unsupported("INTERVAL partitioning, only allowed on RANGE partitioning"))
            }
            Some([one]) if one.is_integer() || one.is_time() => {
                Ok(Self { ctx, info, field_type: one.clone() })
            }
            _ => Err(unsupported("INTERVAL partitioning, only supports Date, Datetime and INT types")),
        }
    }

    /// For ALTER TABLE .. FIRST PARTITION or LAST PARTITION, which `end` names.
    pub(crate) fn of_existing(
        ctx: &'a DefineContext<'a>,
        table: &TableInfo,
        info: &'a PartitionInfo,
        end: &str,
    ) -> Result<Self, DdlError> {
        if info.method == PartitionMethod::Range { Self::new(ctx, table, info) } else { Err(irregular(end)) }
    }

    /// The partitions that the clause stands for.
    pub(super) fn expand(&self, interval: &PartitionInterval) -> Result<Vec<PartitionDef>, DdlError> {
        let step = match evaluate(self.ctx, &interval.step)?.0 {
            Datum::Int(width @ 1..) if interval.unit.is_some() == self.field_type.is_time() => {
                Step(width, interval.unit)
            }
            _ => return Err(unsupported("INTERVAL, should be a positive number")),
        };
        let [first, last] = &interval.bounds;
        let mut partitions = self.series(&self.text(first)?, step, &self.text(last)?)?;
        if interval.null_partition {
            let lowest = if self.field_type.is_time() {
                "'0000-01-01'".to_owned()
            } else {
                self.field_type.integer_min().to_string()
            };
            partitions.insert(0, partition(NULL_PARTITION, parse_expression(&lowest)));
        }
        partitions.extend(interval.max_partition.then(|| partition("P_MAXVALUE", None)));
        Ok(partitions)
    }

    /// FIRST PARTITION LESS THAN: the partitions that go.
    pub(crate) fn before(&self, bound: &Expr) -> Result<Vec<Ident>, DdlError> {
        let (bound, (ranges, _)) = (self.text(bound)?, self.ranges("FIRST")?);
        match ranges.iter().position(|(_, own)| *own == bound) {
            Some(count @ 1..) => Ok(ranges[..count].iter().map(|(name, _)| name.clone()).collect()),
            _ => Err(unsupported(
                "FIRST PARTITION, given value does not generate a list of partition names to be dropped",
            )),
        }
    }

    /// LAST PARTITION LESS THAN: the partitions that come.
    pub(crate) fn up_to(&self, bound: &Expr) -> Result<Vec<PartitionDef>, DdlError> {
        if self.info.definitions.iter().any(|definition| definition.less_than[0] == "MAXVALUE") {
            return Err(unsupported("LAST PARTITION when MAXVALUE partition exists"));
        }
        let (bound, (ranges, step)) = (self.text(bound)?, self.ranges("LAST")?);
        let added: Vec<_> = self.series(&ranges[0].1, step, &bound)?.into_iter().skip(ranges.len()).collect();
        if added.is_empty() { Err(off_step(&bound, &ranges[ranges.len() - 1].1, step)) } else { Ok(added) }
    }

    /// The names and bounds of the table's ranges, and their common width.
    fn ranges(&self, which: &str) -> Result<(Vec<(Ident, String)>, Step), DdlError> {
        let bounded = self
            .info
            .definitions
            .iter()
            .filter(|one| !one.name.matches(NULL_PARTITION) && one.less_than[0] != "MAXVALUE");
        let ranges = bounded
            .map(|one| Ok((one.name.as_str().into(), self.text(&one.less_than[0])?)))
            .collect::<Result<Vec<_>, DdlError>>()?;
        let [(_, first), (_, second), ..] = &ranges[..] else { return Err(irregular(which)) };
        let widths = match self.field_type.is_time() {
            false => vec![(format!("CAST({second} - {first} AS SIGNED)"), None)],
            true => vec![
                (
                    format!("(YEAR({second}) - YEAR({first})) * 12 + MONTH({second}) - MONTH({first})"),
                    Some(IntervalUnit::Month),
                ),
                (format!("TIMESTAMPDIFF(SECOND, {first}, {second})"), Some(IntervalUnit::Second)),
            ],
        };
        for (width, unit) in widths {
            let Ok(width) = self.compute(&width)?.parse() else { continue };
            let step = Step(width, unit);
            if ranges
                .iter()
                .enumerate()
                .all(|(number, (_, bound))| self.nth(first, step, number).is_ok_and(|own| own == *bound))
            {
                return Ok((ranges, step));
            }
        }
        Err(irregular(which))
    }

    fn series(&self, first: &str, step: Step, last: &str) -> Result<Vec<PartitionDef>, DdlError> {
        let mut partitions = Vec::new();
        loop {
            let bound = self.nth(first, step, partitions.len())?;
            partitions
                .push(partition(&format!("P_LT_{}", bound.trim_matches('\'')), parse_expression(&bound)));
            check_count(partitions.len())?;
            if bound == last {
                return Ok(partitions);
            }
            if self.compute(&format!("{bound} < {last}"))? != "1" {
                return Err(off_step(last, first, step));
            }
        }
    }

    /// Counted from the first bound each time: the ends of months do not drift.
    fn nth(&self, first: &str, Step(width, unit): Step, number: usize) -> Result<String, DdlError> {
        self.text(&match unit {
            Some(unit) => format!("{first} + INTERVAL {number} * {width} {}", unit.name()),
            None => format!("{first} + {number} * {width}"),
        })
    }

    /// The one way to write the bound that an expression gives.
    fn text(&self, expr: &dyn std::fmt::Display) -> Result<String, DdlError> {
        Ok(match self.field_type.code {
            TypeCode::Date => format!("'{}'", self.compute(&format!("DATE({expr})"))?),
            TypeCode::DateTime => format!("'{}'", self.compute(&format!("CAST({expr} AS DATETIME)"))?),
            _ => self.compute(&expr.to_string())?.parse::<i128>().map_err(|_| no_value())?.to_string(),
        })
    }

    fn compute(&self, sql: &str) -> Result<String, DdlError> {
        match evaluate(self.ctx, &parse_expression(sql).ok_or_else(no_value)?)? {
            (Datum::Null, _) => Err(no_value()),
            (value, field_type) => Ok(tidewater_table::datum_text(&value, &field_type)),
        }
    }
}

fn partition(name: &str, bound: Option<Expr>) -> PartitionDef {
    PartitionDef {
        name: name.into(),
        values: PartitionValues::LessThan(vec![bound]),
        options: Vec::new(),
        subpartitions: Vec::new(),
    }
}

fn off_step(bound: &str, first: &str, Step(width, _): Step) -> DdlError {
    unsupported(&format!("INTERVAL: expr ({bound}) not matching FIRST + n INTERVALs ({first} + n * {width})"))
}

fn no_value() -> DdlError {
    unsupported("INTERVAL partitioning: Error when generating partition values")
}

fn unsupported(what: &str) -> DdlError {
    refuse(ErrorCode::UnsupportedDdlOperation, &[&what])
}
