//! A plan as bounded text, for the slow log and statement summaries.

use tidewater_plan::PhysicalPlan;

use crate::{ExplainOptions, explain_with};

const HEADER: &str = "id\testRows\tactRows\ttask\taccess object\toperator info\texecution info";
const OPERATORS_MAX: usize = 256;
const FIELD_BYTES_MAX: usize = 512;

/// Prints a header and one line of tab-separated fields per operator. Control characters in fields are escaped.
/// `...` marks a field that is cut at 512 bytes, and a plan that is cut at 256 operators.
///
/// `actual` returns the row count and execution details of the operator with a number, if they were measured.
pub fn plan_text(
    root: &PhysicalPlan,
    options: &ExplainOptions<'_>,
    actual: &dyn Fn(u32) -> Option<(u64, String)>,
) -> String {
    let (rows, mut text) = (explain_with(root, options), HEADER.to_owned());
    for row in rows.iter().take(OPERATORS_MAX) {
        let (count, details) =
            actual(row.plan_id).map(|(count, details)| (count.to_string(), details)).unwrap_or_default();
        let estimate = format!("{:.2}", row.est_rows);
        let fields: [&str; 7] =
            [&row.id, &estimate, &count, row.task, &row.access_object, &row.operator_info, &details];
        for (at, field) in fields.into_iter().enumerate() {
            text.push(if at == 0 { '\n' } else { '\t' });
            push_field(&mut text, field);
        }
    }
    if rows.len() > OPERATORS_MAX {
        text.push_str("\n...\t\t\t\t\t\t");
    }
    text
}

fn push_field(text: &mut String, field: &str) {
    let end = text.len() + FIELD_BYTES_MAX;
    for character in field.chars() {
        if text.len() >= end {
            return text.push_str("...");
        }
        if character.is_control() {
            text.extend(character.escape_default());
        } else {
            text.push(character);
        }
    }
}
