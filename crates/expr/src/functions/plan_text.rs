//! TIDB_DECODE_PLAN: the plans in TiDB's logs, as EXPLAIN shows them.
//!
//! Such a plan is text, packed by Snappy and written in base 64. Each line is a node: its depth, its kind and number,
//! where it runs, and columns that are shown as they are, with tabs between.

use base64::Engine;
use tidewater_types::{Datum, EvalType, FieldType};

use super::string::bytes;
use crate::error::ExprError;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel};

pub(crate) const FUNCTIONS: &[FunctionDef] =
    &[FunctionDef::new("tidb_decode_plan", 1, 1, infer_plan, Kernel::Strict(decode_plan))];

/// The kinds of nodes, by their numbers from 1.
const KINDS: &[&str] = &[
    "Selection",
    "Set",
    "Projection",
    "Aggregation",
    "StreamAgg",
    "HashAgg",
    "Show",
    "Join",
    "Union",
    "TableScan",
    "MemTableScan",
    "UnionScan",
    "IndexScan",
    "Sort",
    "TopN",
    "Limit",
    "HashJoin",
    "MergeJoin",
    "IndexJoin",
    "IndexMergeJoin",
    "IndexHashJoin",
    "Apply",
    "MaxOneRow",
    "Exists",
    "TableDual",
    "SelectLock",
    "Insert",
    "Update",
    "Delete",
    "IndexLookUp",
    "TableReader",
    "IndexReader",
    "Window",
    "TiKVSingleGather",
    "IndexMerge",
    "Point_Get",
    "ShowDDLJobs",
    "Batch_Point_Get",
    "ClusterMemTableReader",
    "DataSource",
    "LoadData",
    "TableSample",
    "TableFullScan",
    "TableRangeScan",
    "TableRowIDScan",
    "IndexFullScan",
    "IndexRangeScan",
    "ExchangeReceiver",
    "ExchangeSender",
    "CTEFullScan",
    "CTE",
    "CTETable",
    "PartitionUnion",
    "Shuffle",
    "ShuffleReceiver",
    "Foreign_Key_Check",
    "Foreign_Key_Cascade",
    "Expand",
    "ImportInto",
    "ScalarSubQuery",
    "LocalIndexLookUp",
    "IndexOnlyJoin",
];

/// Where nodes run that are not on the SQL node.
const STORES: &[&str] = &["tikv", "tiflash", "tidb"];

const HEAD: &[&str] =
    &["id", "task", "estRows", "operator info", "actRows", "execution info", "memory", "disk"];

/// A longer plan is not unpacked.
const PLAN_BYTES_MAX: usize = 64 << 20;

fn infer_plan(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::String);
    i.collation = i.ctx.collation();
    Ok(i.text(-1))
}

/// What is no plan stays as it is.
fn decode_plan(_: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let text = bytes(&args[0]);
    if text == b"[discard]" {
        return Ok(Datum::Bytes(b"(plan discarded because too long)".to_vec()));
    }
    let packed = base64::engine::general_purpose::STANDARD.decode(text).ok();
    let plan = packed.and_then(|packed| draw(&String::from_utf8(unpack(&packed)?).ok()?));
    Ok(Datum::Bytes(plan.map_or_else(|| text.to_vec(), String::into_bytes)))
}

/// A line of the plan: its depth and its columns.
type Line = (usize, Vec<String>);

fn draw(plan: &str) -> Option<String> {
    let mut lines: Vec<Line> = Vec::new();
    for line in plan.split('\n').filter(|line| line.contains('\t')) {
        lines.push(read_line(line)?);
    }
    let width = lines.iter().map(|(_, columns)| columns.len()).max()?;
    lines.insert(0, (0, HEAD.iter().take(width).map(|name| (*name).to_owned()).collect()));
    let branches = branches(&lines);
    for ((_, columns), branch) in lines.iter_mut().zip(&branches) {
        columns.resize(width, String::new());
        columns[0].insert_str(0, branch);
    }
    for column in 0..width - 1 {
        let length = |line: &Line| line.1[column].chars().count();
        let longest = lines.iter().map(length).max().unwrap_or(0);
        for line in &mut lines {
            let missing = longest - length(line);
            line.1[column].extend(std::iter::repeat_n(' ', missing));
        }
    }
    let lines: Vec<String> = lines.iter().map(|(_, columns)| format!("\t{}", columns.join("\t"))).collect();
    Some(lines.join("\n"))
}

/// The lines of the tree in front of each node.
fn branches(lines: &[Line]) -> Vec<String> {
    let mut branches = vec![String::new(); lines.len()];
    // For each depth: whether a node of it follows before the tree goes back above it.
    let mut follows: Vec<bool> = Vec::new();
    for (at, (depth, _)) in lines.iter().enumerate().rev() {
        follows.resize((*depth + 1).max(follows.len()), false);
        for &has_sibling in follows[..*depth].iter().skip(1) {
            branches[at].push_str(if has_sibling { "│ " } else { "  " });
        }
        if *depth > 0 {
            branches[at].push_str(if follows[*depth] { "├─" } else { "└─" });
        }
        follows.truncate(*depth + 1);
        follows[*depth] = true;
    }
    branches
}

fn read_line(line: &str) -> Option<Line> {
    let mut columns = line.split('\t');
    let depth = columns.next()?.parse().ok()?;
    let (kind, number) = columns.next().map(|id| id.split_once('_').unwrap_or((id, "")))?;
    let kind: usize = kind.parse().ok()?;
    let name = kind.checked_sub(1).and_then(|at| KINDS.get(at));
    let mut id = name.map_or_else(|| format!("UnknownPlanID{kind}"), |name| (*name).to_owned());
    if !number.is_empty() {
        id.extend(["_", number]);
    }
    let mut shown = vec![id];
    shown.extend(columns.next().map(|task| match task.split_once('_') {
        None if task == "0" => "root".to_owned(),
        None => "cop".to_owned(),
        Some((_, store)) => {
            let store = store.parse::<usize>().ok().and_then(|store| STORES.get(store));
            format!("cop[{}]", store.unwrap_or(&"unspecified"))
        }
    }));
    shown.extend(columns.map(str::to_owned));
    Some((depth, shown))
}

/// Snappy's block format: a length, then literals and copies of what came before.
fn unpack(mut packed: &[u8]) -> Option<Vec<u8>> {
    let mut length = 0usize;
    for shift in (0..35).step_by(7) {
        let (byte, rest) = packed.split_first()?;
        packed = rest;
        length |= usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            break;
        }
    }
    if length > PLAN_BYTES_MAX {
        return None;
    }
    let number =
        |bytes: &[u8]| bytes.iter().rev().fold(0usize, |value, byte| value << 8 | usize::from(*byte));
    let mut out = Vec::with_capacity(length);
    while let Some((tag, rest)) = packed.split_first() {
        packed = rest;
        let high = usize::from(tag >> 2);
        if tag & 3 == 0 {
            // Lengths from 61 on stand in the bytes behind the tag.
            let extra = high.saturating_sub(59);
            let length = if extra == 0 { high } else { number(packed.get(..extra)?) } + 1;
            out.extend_from_slice(packed.get(extra..extra + length)?);
            packed = &packed[extra + length..];
            continue;
        }
        let (length, extra, upper) = match tag & 3 {
            1 => ((high & 7) + 4, 1, usize::from(tag >> 5) << 8),
            2 => (high + 1, 2, 0),
            _ => (high + 1, 4, 0),
        };
        let distance = upper | number(packed.get(..extra)?);
        packed = &packed[extra..];
        let start = out.len().checked_sub(distance).filter(|_| distance > 0)?;
        for from in start..start + length {
            out.push(out[from]);
        }
        if out.len() > PLAN_BYTES_MAX {
            return None;
        }
    }
    (out.len() == length).then_some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packed_text_is_unpacked() {
        // "abcabcabc!": three letters, a copy of six, one letter.
        let packed = [10, 2 << 2, b'a', b'b', b'c', 2 << 2 | 1, 3, 0, b'!'];
        assert_eq!(unpack(&packed).as_deref(), Some(&b"abcabcabc!"[..]));
        assert_eq!(unpack(&packed[..5]), None);
    }

    #[test]
    fn a_plan_is_drawn_as_a_tree() {
        let plan = "0\t8_7\t0\t10\t\n1\t31_8\t0\t5\tx\n2\t43_9\t1_0\t5\ty\n1\t31_10\t0\t5\tz\n";
        let lines = [
            "\tid                 \ttask     \testRows\toperator info",
            "\tJoin_7             \troot     \t10     \t",
            "\t├─TableReader_8    \troot     \t5      \tx",
            "\t│ └─TableFullScan_9\tcop[tikv]\t5      \ty",
            "\t└─TableReader_10   \troot     \t5      \tz",
        ];
        assert_eq!(draw(plan).unwrap(), lines.join("\n"));
    }
}
