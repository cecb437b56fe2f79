//! The hints that ask for a plan again.

use tidewater_catalog::quote_identifier;
use tidewater_plan::{BuildSide, ExchangeType, PhysicalPlan, ScanMethod};
use tidewater_types::deeper;

use crate::Reader;

/// Hints for the outermost block, with commas between them: an index for each table, the order of the tables, and how
/// each is joined. Hints cannot say everything, so planning with them may still give another plan.
pub fn hints_of(plan: &PhysicalPlan) -> String {
    let mut hints = Vec::new();
    let tables = collect(plan, &mut hints);
    if tables.len() > 2 {
        hints.push(format!("leading({})", tables.join(", ")));
    }
    hints.join(", ")
}

/// Gives the tables below, in the order in which they are joined.
fn collect(plan: &PhysicalPlan, hints: &mut Vec<String>) -> Vec<String> {
    let mut below: Vec<Vec<String>> =
        plan.children().into_iter().map(|child| deeper(|| collect(child, hints))).collect();
    if let Some(Reader { table, index, method, .. }) = Reader::of(plan) {
        let name = quote_identifier(&table.alias, '`');
        let index = match method {
            ScanMethod::VectorIndex(index) => Some(index),
            _ => index.map(|index| index.name.as_str()),
        };
        match method {
            ScanMethod::Rows => {}
            ScanMethod::RowsBecause(_) => hints.push(format!("read_from_storage(tikv[{name}])")),
            _ => hints.push(format!("read_from_storage(tiflash[{name}])")),
        }
        let index = index.map(|index| format!(", {}", quote_identifier(index, '`')));
        hints.push(format!("use_index({name}{})", index.unwrap_or_default()));
        return vec![name];
    }
    for (child, tables) in
        plan.children().into_iter().zip(&below).filter(|_| matches!(plan, PhysicalPlan::HashJoin(_)))
    {
        match (child.as_exchange().map(|exchange| exchange.kind), &tables[..]) {
            (Some(ExchangeType::Broadcast), [table]) => hints.push(format!("broadcast_join({table})")),
            (Some(ExchangeType::Hash(_)), [table]) => hints.push(format!("shuffle_join({table})")),
            (None, [table]) if is_aligned_join(plan, child) => hints.push(format!("shuffle_join({table})")),
            _ => {}
        }
    }
    let method = match (plan, &below[..]) {
        (PhysicalPlan::IndexJoin(_), [_, inner]) => Some(("inl_join", inner)),
        (PhysicalPlan::MergeJoin(_), [left, right]) => {
            Some(("merge_join", if left.len() == 1 { left } else { right }))
        }
        (PhysicalPlan::HashJoin(join), [left, right]) => {
            let (build, probe) = if join.build == BuildSide::Left { (left, right) } else { (right, left) };
            Some(if build.len() == 1 { ("hash_join_build", build) } else { ("hash_join_probe", probe) })
        }
        _ => None,
    };
    match (plan, method) {
        (_, Some((method, tables))) if tables.len() == 1 => hints.push(format!("{method}({})", tables[0])),
        (PhysicalPlan::StreamAgg(agg), _) if !agg.group_by.is_empty() => {
            hints.push("stream_agg()".to_owned())
        }
        _ => {}
    }
    below.sort_by_key(|tables| std::cmp::Reverse(tables.len()));
    below.concat()
}

/// Whether a join needs no exchange because this input, like the other, is already divided by its key.
fn is_aligned_join(join: &PhysicalPlan, input: &PhysicalPlan) -> bool {
    join.children().iter().all(|child| child.as_exchange().is_none())
        && Reader::of(input).is_some_and(|reader| reader.method == ScanMethod::ColumnsByKey)
}
