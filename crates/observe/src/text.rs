//! The only path by which statement text and plans are recorded: truncation, parameters, masking and redaction.

use std::borrow::Cow;
use std::collections::BTreeSet;

use tidewater_parser::{Normalized, inline_parameters, mask_passwords, normalize};
use tidewater_planner::{ExplainOptions, PlanFacts};
use tidewater_sysvars::{GlobalRecording, Redaction};
use tidewater_types::{Datum, FieldType, SqlMode};

use crate::{Origin, Sample, StatementInfo, StatementKind, StatementRecord};

/// Applies whatever the variables say.
const TEXT_BYTES_MAX: usize = 256 << 10;
const PLAN_BYTES_MAX: usize = 64 << 10;

/// A password cannot be located reliably in text that is not SQL.
const INVALID_STATEMENT: &str = "(statement with a syntax error)";

/// A statement as it may be recorded.
pub(crate) struct StatementText {
    pub text: String,
    /// The literals may also appear elsewhere, such as in the plan.
    shows_literals: bool,
}

impl StatementText {
    /// A limit of 0 means the largest.
    pub fn new(statement: &StatementInfo<'_>, global: &GlobalRecording, bytes_max: u32) -> Self {
        if statement.kind == StatementKind::Invalid {
            return Self { text: INVALID_STATEMENT.to_owned(), shows_literals: false };
        }
        let (sql_mode, bytes_max) = (statement.settings.sql_mode, limit(bytes_max));
        let redaction = statement.settings.redaction.max(global.redaction);
        let head = prefix(statement.sql, bytes_max);
        let full = match (redaction, statement.details) {
            (Redaction::On, _) => digest(head, sql_mode).text,
            (_, Some(details)) if statement.origin != Origin::Query => {
                let mut room = bytes_max;
                inline_parameters(head, sql_mode, |index| {
                    let (value, field_type) = details.parameter(index).filter(|_| room > 0)?;
                    let literal = literal(value, field_type, sql_mode, room);
                    room = room.saturating_sub(literal.len());
                    Some(literal)
                })
            }
            _ => head.to_owned(),
        };
        let masked = match redaction {
            Redaction::On => Cow::Borrowed(&*full),
            Redaction::Off | Redaction::Marker => mask_passwords(&full, sql_mode),
        };
        let mut text = prefix(&masked, bytes_max).to_owned();
        let omitted = statement.sql.len() - head.len() + masked.len() - text.len();
        if omitted > 0 {
            text = format!("{text}(len:{})", text.len() + omitted);
        }
        if redaction == Redaction::Marker {
            text = marked(&text);
        }
        // The omitted part was not searched for passwords.
        Self { text, shows_literals: redaction == Redaction::Off && omitted == 0 && masked == full }
    }
}

impl StatementInfo<'_> {
    /// Returns the text as logs may show it: with its parameters, without passwords, and subject to `tidb_redact_log`.
    pub fn recordable_text(&self, global: &GlobalRecording, bytes_max: u32) -> String {
        StatementText::new(self, global, bytes_max).text
    }

    /// Returns the text without literals, and its digest.
    pub fn normalized(&self) -> Normalized {
        let sql = if self.kind == StatementKind::Invalid { INVALID_STATEMENT } else { self.sql };
        digest(sql, self.settings.sql_mode)
    }
}

/// Describes one execution. This lexes the statement and renders its plan.
pub(crate) fn sample(record: &StatementRecord<'_>, global: &GlobalRecording, bytes_max: u32) -> Sample {
    let statement = &record.statement;
    let StatementText { text, shows_literals } = StatementText::new(statement, global, bytes_max);
    let mut sample = Sample {
        statement_type: format!("{:?}", statement.kind.simple_form()),
        database: statement.database.to_owned(),
        user: statement.client.user.to_owned(),
        text,
        is_prepared: statement.origin != Origin::Query,
        end_micros: record.end_micros(),
        latency_nanos: record.cost.total_nanos,
        ..Sample::default()
    };
    if statement.kind != StatementKind::Invalid {
        let normalized = digest(statement.sql, statement.settings.sql_mode);
        if ["explain ", "describe ", "desc "].iter().any(|word| normalized.text.starts_with(word)) {
            sample.statement_type = "ExplainSQL".to_owned();
        }
        sample.digest_text = prefix(&normalized.text, limit(bytes_max)).to_owned();
        sample.digest = normalized.digest;
    }
    if record.plan_fingerprint != 0 {
        sample.plan_digest = tidewater_planner::plan_digest(&sample.digest, record.plan_fingerprint);
    }
    let Some(plan) = record.plan.filter(|_| !record.plan_is_hidden) else { return sample };
    let mut options = ExplainOptions::default();
    options.redact = !shows_literals;
    let reads = PlanFacts::of(plan).reads;
    let actual = |id| {
        let counted = statement.details.and_then(|details| details.operator_rows(id));
        // The operators of a point read are not instrumented, but the meter has its rows.
        let metered = match (&reads[..], record.reads) {
            ([planned], [read]) if planned.scan_id == id => Some(read.rows),
            _ => None,
        };
        Some((counted.or(metered)?, String::new()))
    };
    sample.plan = prefix(&tidewater_planner::plan_text(plan, &options, &actual), PLAN_BYTES_MAX).to_owned();
    sample.plan_hints = tidewater_planner::hints_of(plan);
    let target = match plan {
        tidewater_plan::PhysicalPlan::Insert(insert) => {
            Some((&insert.table.source.database, &insert.table.source.info))
        }
        _ => None,
    };
    let tables = reads.iter().map(|read| (&read.database, &read.table)).chain(target);
    sample.tables = list(tables.map(|(database, table)| format!("{database}.{}", table.name)));
    sample.indexes =
        list(reads.iter().filter_map(|read| Some(format!("{}:{}", read.table.name, read.index.as_ref()?))));
    sample
}

/// Encloses text as `tidb_redact_log = MARKER` asks.
pub(crate) fn marked(text: &str) -> String {
    format!("‹{}›", text.replace('‹', "‹‹").replace('›', "››"))
}

/// Masks first, because normalization keeps unquoted words.
pub(crate) fn digest(sql: &str, sql_mode: SqlMode) -> Normalized {
    normalize(&mask_passwords(sql, sql_mode), sql_mode)
}

/// Returns the longest prefix of whole characters that fits.
pub(crate) fn prefix(text: &str, bytes_max: usize) -> &str {
    (0..=bytes_max.min(text.len())).rev().find_map(|end| text.get(..end)).unwrap_or_default()
}

/// Escapes the characters that end a line or control a terminal. Tabs are kept.
pub(crate) fn single_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        if (character.is_control() && character != '\t') || matches!(character, '\u{2028}' | '\u{2029}') {
            line.extend(character.escape_default());
        } else {
            line.push(character);
        }
    }
    line
}

/// Formats a time as MySQL's logs do.
pub(crate) fn timestamp(micros: i64) -> String {
    format!("{:.6}", jiff::Timestamp::from_microsecond(micros).unwrap_or_default())
}

fn limit(bytes_max: u32) -> usize {
    if bytes_max == 0 { TEXT_BYTES_MAX } else { TEXT_BYTES_MAX.min(bytes_max as usize) }
}

fn list(names: impl Iterator<Item = String>) -> String {
    Vec::from_iter(names.collect::<BTreeSet<_>>()).join(",")
}

fn literal(value: &Datum, field_type: &FieldType, sql_mode: SqlMode, bytes_max: usize) -> String {
    let mut buffer = Vec::new();
    let bytes = match value {
        Datum::Null => return "NULL".to_owned(),
        Datum::Int(number) => return number.to_string(),
        Datum::UInt(number) => return number.to_string(),
        Datum::Decimal(number) => return number.to_string(),
        Datum::Float(number) => return format!("{number:e}"),
        Datum::Double(number) => return format!("{number:e}"),
        Datum::Bytes(bytes) => bytes,
        Datum::Time(_) | Datum::Duration(_) | Datum::Json(_) => {
            field_type.write_text(value, &mut buffer);
            &buffer
        }
    };
    let Ok(text) = std::str::from_utf8(bytes) else {
        return format!("x'{}'", hex::encode(&bytes[..bytes.len().min(bytes_max)]));
    };
    let quoted = format!("'{}'", prefix(text, bytes_max).replace('\'', "''"));
    if sql_mode.contains(SqlMode::NO_BACKSLASH_ESCAPES) { quoted } else { quoted.replace('\\', "\\\\") }
}
