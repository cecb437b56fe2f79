//! What MATCH .. AGAINST becomes. All functions take the search, its mode, the tokenizer and the columns.

use tidewater_types::{Datum, FieldType};

use crate::error::ExprError;
use crate::fulltext::Search;
use crate::registry::{CallContext, FunctionDef, Kernel};

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    FunctionDef::new(
        "fulltext_match",
        4,
        usize::MAX,
        |_| Ok(FieldType::int().not_null()),
        Kernel::Row(matches),
    ),
    FunctionDef::new(
        "fulltext_rank",
        5,
        usize::MAX,
        |_| Ok(FieldType::double().not_null()),
        Kernel::Row(rank),
    ),
    FunctionDef::new("fulltext_words", 4, usize::MAX, |_| Ok(FieldType::string()), Kernel::Row(words)),
];

fn matches(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let search = call.call.prepared.get_or_make(|| Search::of_arguments(&call.call.args))?;
    Ok(Datum::Int(search.matches(&args[3..]).into()))
}

/// Behind the columns come the number of the table's rows, and for each term that of the rows which have it.
fn rank(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let search = call.call.prepared.get_or_make(|| Search::of_arguments(&call.call.args))?;
    let mut counts =
        args.iter().filter_map(|arg| if let Datum::Int(count) = arg { Some(*count as f64) } else { None });
    let rows = counts.next().unwrap_or(0.0);
    // A word that all rows have still weighs a little.
    let weights: Vec<f64> = counts.map(|count| (rows / count.max(1.0)).max(1.0001).log10().powi(2)).collect();
    Ok(Datum::Double(search.rank(&args[3..], &weights).unwrap_or(0.0).into()))
}

/// The words of a row as JSON text: an array of pairs, each of a sort key and its number of occurrences.
fn words(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let search = call.call.prepared.get_or_make(|| Search::of_arguments(&call.call.args))?;
    let counts = search.word_counts(&args[3..]);
    let pairs: Vec<_> = counts.iter().map(|(key, count)| format!(r#"["{key:x?}",{count}]"#)).collect();
    Ok(Datum::Bytes(format!("[{}]", pairs.join(",")).into_bytes()))
}
