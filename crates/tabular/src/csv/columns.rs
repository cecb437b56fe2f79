//! Derives the layout of a file from its header and a sample of its rows.

use super::sample::{Row, Sample};
use crate::columns::COLUMNS_MAX;
use crate::infer::{Evidence, Inference};
use crate::notation::date::{Date, SHORT_YEARS};
use crate::{Error, Expected, Kind, Layout, Notation, Options, names};

/// Gives every field a column, except for unnamed fields at the end that are empty, as after a trailing separator.
pub(super) fn for_new_table(
    layout: &mut Layout,
    sample: &Sample,
    header: Option<&Row>,
    options: &Options,
) -> Result<(), Error> {
    let fields = header.map_or(sample.width, |header| header.cells.len());
    layout.names.resize(fields, String::new());
    let is_used = |field: &usize| {
        header.is_none() || !layout.names[*field].is_empty() || !sample.column(*field).is_empty()
    };
    let width = match &options.settled {
        _ if fields > COLUMNS_MAX => 0,
        Some(settled) => settled.targets.iter().flatten().count(),
        None => (0..fields).rfind(is_used).map_or(0, |last| last + 1),
    };
    if width == 0 {
        return Err(Error::File(format!(
            "the file does not begin with a valid record of 1 to {COLUMNS_MAX} fields"
        )));
    }
    layout.targets = (0..fields).map(|field| (field < width).then_some(field)).collect();
    let mut columns = vec![Evidence::default(); fields];
    for (column, cell) in sample.rows.iter().flat_map(|row| row.cells.iter().enumerate()) {
        match columns.get_mut(column) {
            Some(column) if cell.is_quoted && layout.marks_strings => {
                column.observe_string(0, cell.text.as_bytes())
            }
            Some(column) => column.observe(0, cell.text.as_bytes()),
            None => {}
        }
    }
    layout.notation.has_hex = true;
    layout.notation = Inference::new(layout, options, &columns).notation;
    Ok(())
}

pub(super) fn for_table(
    layout: &mut Layout,
    sample: &Sample,
    header: Option<&Row>,
    options: &Options,
    expected: Expected<'_>,
) -> Result<(), Error> {
    while layout.names.pop_if(|name| name.is_empty()).is_some() {}
    if layout.names.len() > COLUMNS_MAX {
        return Err(Error::File(format!("the header has more than {COLUMNS_MAX} fields")));
    }
    layout.targets = match expected.targets(header.map(|_| &layout.names[..]), sample.width) {
        Ok(targets) => targets,
        Err(_) if header.is_some_and(|header| header.names_in_order(expected)) => {
            layout
                .warnings
                .push("matched the numbers or dates in the header with columns by position".to_owned());
            (0..expected.columns().len()).map(Some).collect()
        }
        // The table may have been created from such a file.
        Err(error) => {
            expected.targets(Some(&names::distinct(&layout.names)[..]), sample.width).or(Err(error))?
        }
    };
    let values = |is_wanted: fn(Kind) -> bool| -> Vec<Vec<&str>> {
        let kinds = layout.targets.iter().map(|target| Some(expected.columns()[(*target)?].1));
        let fields = kinds.enumerate().filter(|(_, kind)| kind.is_some_and(is_wanted));
        fields.map(|(field, _)| sample.column(field)).collect()
    };
    let (typed, dates) = (values(is_converted), values(|kind| kind == Kind::Date));
    layout.notation = Notation::detect(&layout.separator, &typed);
    let is_short = |value: &&str| Date::parse(value).is_some_and(|date| date.has_short_year);
    if options.date_order.is_some() && dates.iter().flatten().any(is_short) {
        layout.warnings.push(SHORT_YEARS.to_owned());
    }
    Ok(())
}

/// Whether a wrong decision about the header could go unnoticed, because no conversion would fail.
pub(super) fn is_header_doubtful(
    layout: &Layout,
    sample: &Sample,
    header: Option<&Row>,
    expected: Expected<'_>,
) -> bool {
    match (expected, header) {
        (Expected::Unknown, Some(header)) => header.has_values() || !sample.rows.iter().any(Row::has_values),
        (Expected::Unknown, None) => true,
        (_, Some(header)) => !header.names(expected),
        (_, None) => sample.rows.first().is_some_and(|first| {
            let mut kinds = layout.targets.iter().flatten().map(|target| expected.columns()[*target].1);
            !kinds.any(is_converted)
                || sample.contrasts(0)
                || first.filled().any(|cell| expected.position(&cell.text).is_some())
        }),
    }
}

fn is_converted(kind: Kind) -> bool {
    matches!(kind, Kind::Integer | Kind::Boolean | Kind::Number | Kind::Date | Kind::Time)
}
