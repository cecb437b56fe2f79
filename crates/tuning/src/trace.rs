//! The result of `TRACE`: the spans of a statement as a tree.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tidewater_meter::SpanRecord;
use tidewater_statement::error::unsupported;
use tidewater_statement::{ResultTable, Row, text};
use tidewater_types::{SqlError, TimeZone};

/// Spans that are nested more deeply are listed as roots, which bounds recursion and indentation.
const DEPTH_MAX: usize = 48;

/// The output format of one TRACE statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TraceFormat {
    /// One row per span, with TiDB's columns.
    Row,
    /// One JSON array of nested spans, with their attributes.
    Json,
}

impl TraceFormat {
    /// Returns the format with this lower-case name. The default is [`Self::Row`].
    pub fn named(name: Option<&str>) -> Result<Self, SqlError> {
        match name {
            None | Some("row") => Ok(Self::Row),
            Some("json") => Ok(Self::Json),
            Some(_) => Err(unsupported("TRACE formats other than row and json")),
        }
    }

    /// Arranges spans below their parents, in order of their start times.
    pub fn table(self, time_zone: &TimeZone, spans: &[SpanRecord]) -> ResultTable {
        let roots = trees(spans);
        if self == Self::Json {
            let all: Value = roots.iter().map(Tree::json).collect();
            return ResultTable::of_text(&["operation"], vec![vec![text(all.to_string())]]);
        }
        let mut rows = Vec::new();
        roots.iter().for_each(|root| root.add_rows(time_zone, "", "  ", &mut rows));
        ResultTable::of_text(&["operation", "startTS", "duration"], rows)
    }
}

struct Tree<'s> {
    span: &'s SpanRecord,
    children: Vec<Tree<'s>>,
}

type ByParent<'s> = BTreeMap<u64, Vec<&'s SpanRecord>>;

fn trees(spans: &[SpanRecord]) -> Vec<Tree<'_>> {
    let mut ids = BTreeSet::new();
    let mut sorted: Vec<_> = spans.iter().filter(|span| ids.insert(span.span_id)).collect();
    sorted.sort_by_key(|span| span.start_unix_ns);
    let mut by_parent = ByParent::new();
    for span in sorted {
        // A parent is missing if the trace reached its size limit.
        by_parent
            .entry(if ids.contains(&span.parent_id) { span.parent_id } else { 0 })
            .or_default()
            .push(span);
    }
    let mut roots = Vec::new();
    while let Some(parent) = by_parent.keys().next().copied() {
        roots.extend(take_children(&mut by_parent, parent, 0));
    }
    roots
}

fn take_children<'s>(by_parent: &mut ByParent<'s>, parent: u64, depth: usize) -> Vec<Tree<'s>> {
    let spans = if depth < DEPTH_MAX { by_parent.remove(&parent) } else { None };
    spans
        .into_iter()
        .flatten()
        .map(|span| Tree { span, children: take_children(by_parent, span.span_id, depth + 1) })
        .collect()
}

impl Tree<'_> {
    fn add_rows(&self, time_zone: &TimeZone, prefix: &str, indent: &str, rows: &mut Vec<Row>) {
        let start = time_zone.local_time((self.span.start_unix_ns / 1000) as i64).format(6);
        let time = start.rsplit(' ').next().unwrap_or_default();
        rows.push(vec![
            text(format!("{prefix}{}", self.span.name)),
            text(time),
            text(format!("{:?}", self.span.duration)),
        ]);
        for (at, child) in self.children.iter().enumerate() {
            let (branch, below) =
                if at + 1 == self.children.len() { ("└─", "  ") } else { ("├─", "│ ") };
            child.add_rows(time_zone, &[indent, branch].concat(), &[indent, below].concat(), rows);
        }
    }

    fn json(&self) -> Value {
        let attributes: Value = self.span.attributes.iter().cloned().collect();
        json!({
            "operation": self.span.name,
            "start_unix_us": self.span.start_unix_ns / 1000,
            "duration_ns": self.span.duration.as_nanos() as u64,
            "attributes": attributes,
            "children": self.children.iter().map(Self::json).collect::<Value>(),
        })
    }
}

#[cfg(test)]
mod tests {
    use tidewater_statement::datum_text;

    use super::*;

    fn operations(format: TraceFormat, spans: impl IntoIterator<Item = (u64, u64)>) -> Vec<String> {
        let span = |(span_id, parent_id): (u64, u64)| SpanRecord {
            span_id,
            parent_id,
            name: format!("s{span_id}").into(),
            start_unix_ns: span_id,
            ..SpanRecord::default()
        };
        let spans: Vec<_> = spans.into_iter().map(span).collect();
        let table = format.table(&tidewater_expr::EvalContext::default().time_zone, &spans);
        table.rows.iter().map(|row| datum_text(&row[0])).collect()
    }

    #[test]
    fn spans_nest_in_order_of_their_start() {
        let spans = [(4, 1), (3, 2), (2, 1), (1, 0), (5, 99)];
        assert_eq!(operations(TraceFormat::Row, spans), ["s1", "  ├─s2", "  │ └─s3", "  └─s4", "s5"]);
        let json: Value = serde_json::from_str(&operations(TraceFormat::Json, spans)[0]).unwrap();
        assert_eq!(json[0]["children"][0]["children"][0]["operation"], "s3");
    }

    #[test]
    fn every_span_appears_once_in_cycles_and_long_chains() {
        assert_eq!(operations(TraceFormat::Row, [(1, 2), (2, 1), (2, 1)]).len(), 2);
        assert_eq!(operations(TraceFormat::Row, (0..5000).map(|id| (id + 1, id))).len(), 5000);
    }
}
