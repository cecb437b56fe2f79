//! The query of a view as it is kept, and the names of the view's columns.

use std::collections::BTreeSet;

use tidewater_catalog::InfoSchema;
use tidewater_parser::ast::{self, Expr, SelectItem};
use tidewater_parser::compact;
use tidewater_parser::visit::{Visitor, qualify, walk};
use tidewater_planner::OutputColumn;
use tidewater_statement::error::sql_error;
use tidewater_types::{ErrorCode, SqlError};

use crate::view_names::pin_names;

/// Longest name of a column, in characters.
const NAME_MAX: usize = 64;

/// What a view is defined by.
pub(crate) struct Definition {
    pub(crate) select: String,
    pub(crate) columns: Vec<String>,
}

/// Refuses a query whose rows depend on who asks for them: 1351.
pub(crate) fn check_variables(query: &ast::Query) -> Result<(), SqlError> {
    struct Search(bool);
    impl Visitor for Search {
        fn expression(&mut self, expr: &Expr) {
            self.0 |= matches!(
                expr,
                Expr::SystemVariable(_) | Expr::UserVariable(_) | Expr::Assign { .. } | Expr::Parameter(_)
            );
        }
    }
    let mut search = Search(false);
    walk(&mut ast::Statement::Query(Box::new(query.clone())), &mut search);
    if search.0 { Err(SqlError::with(ErrorCode::ViewSelectVariable, &[])) } else { Ok(()) }
}

/// The definition of a view whose query returns these fields. Its text keeps its meaning when a table gets new columns.
///
/// With `marks_strings`, strings get the introducer `_UTF8MB4`, as in TiDB. The planner takes it for the collation of
/// the connection only in an ordinary view, and only if that is one of utf8mb4.
pub(crate) fn view_definition(
    schema: &InfoSchema,
    query: &ast::Query,
    fields: &[OutputColumn],
    named: &[ast::Ident],
    home: &str,
    marks_strings: bool,
) -> Result<Definition, SqlError> {
    let mut query = query.clone();
    pin_names(&mut query, schema, home);
    let items = first_select(&mut query.body).map(|select| &mut select.items);
    let columns = match items {
        _ if !named.is_empty() => named.iter().map(|name| name.0.clone()).collect(),
        Some(items) if items.len() == fields.len() && !items.iter().any(is_wildcard) => name_columns(items)?,
        _ => fields.iter().map(|field| field.name.to_string()).collect(),
    };
    check_names(&columns)?;
    let mut statement = ast::Statement::Query(Box::new(query));
    qualify(&mut statement, home);
    walk(&mut statement, &mut NameItems);
    Ok(Definition { select: compact(&statement.to_string(), marks_strings), columns })
}

fn check_names(columns: &[String]) -> Result<(), SqlError> {
    let mut known = BTreeSet::new();
    for name in columns {
        check_name(name, ErrorCode::WrongColumnName)?;
        if !known.insert(name.to_lowercase()) {
            return Err(duplicate(name));
        }
    }
    Ok(())
}

/// Checks the name of a view or of one of its columns.
pub(crate) fn check_name(name: &str, malformed: ErrorCode) -> Result<(), SqlError> {
    if name.chars().count() > NAME_MAX {
        return Err(sql_error(ErrorCode::TooLongIdent, format!("Identifier name '{name}' is too long")));
    }
    if name.is_empty() || name.ends_with(' ') { Err(SqlError::with(malformed, &[&name])) } else { Ok(()) }
}

fn duplicate(name: &str) -> SqlError {
    sql_error(ErrorCode::DupFieldname, format!("Duplicate column name '{name}'"))
}

/// The SELECT that names the columns of a query.
fn first_select(body: &mut ast::QueryBody) -> Option<&mut ast::Select> {
    match body {
        ast::QueryBody::Select(select) => Some(select),
        ast::QueryBody::SetOperation(operation) => first_select(&mut operation.first),
        ast::QueryBody::Query(query) => first_select(&mut query.body),
        ast::QueryBody::Table(_) | ast::QueryBody::Values(_) => None,
    }
}

fn is_wildcard(item: &SelectItem) -> bool {
    !matches!(item, SelectItem::Expr { .. })
}

/// The names of the columns. Those that only come from the text of an expression give way to the others.
fn name_columns(items: &mut [SelectItem]) -> Result<Vec<String>, SqlError> {
    let is_given = |item: &SelectItem| {
        matches!(
            item,
            SelectItem::Expr { alias: Some(_), .. } | SelectItem::Expr { expr: Expr::Column(_), .. }
        )
    };
    let mut taken = BTreeSet::new();
    for item in items.iter().filter(|item| is_given(item)) {
        let name = item.name().unwrap_or_default();
        if !taken.insert(name.to_lowercase()) {
            return Err(duplicate(&name));
        }
    }
    let mut names = Vec::with_capacity(items.len());
    for (at, item) in items.iter_mut().enumerate() {
        let mut name = item.name().unwrap_or_default();
        if name.is_empty() || name.ends_with(' ') || name.chars().count() > NAME_MAX {
            name = format!("name_exp_{}", at + 1);
            taken.insert(name.clone());
        } else if !is_given(item) && !taken.insert(name.to_lowercase()) {
            let others = (1..).map(|number| format!("Name_exp_{number}_{name}"));
            let mut free = std::iter::once(format!("Name_exp_{name}")).chain(others);
            name = free.find(|free| taken.insert(free.to_lowercase())).unwrap_or_default();
            if let SelectItem::Expr { alias, .. } = item {
                *alias = Some(name.as_str().into());
            }
        }
        names.push(name);
    }
    Ok(names)
}

/// Gives each member of a select list the name that its column has.
struct NameItems;

impl Visitor for NameItems {
    fn items(&mut self, items: &mut Vec<SelectItem>) {
        let has_alias = |item: &&SelectItem| matches!(item, SelectItem::Expr { alias: Some(_), .. });
        let aliases: BTreeSet<_> =
            items.iter().filter(has_alias).filter_map(|item| Some(item.name()?.to_lowercase())).collect();
        for item in items {
            // An earlier alias of the same name would take the references of ORDER BY and HAVING.
            let name = item.name().filter(|name| !name.is_empty() && !aliases.contains(&name.to_lowercase()));
            if let (SelectItem::Expr { alias: alias @ None, .. }, Some(name)) = (item, name) {
                *alias = Some(name.as_str().into());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::parse;

    #[test]
    fn variables_are_found_in_subqueries() {
        for (value, code) in [("1", None), ("@a", Some(1351)), ("@@sql_mode", Some(1351))] {
            let ast::Statement::Query(query) = parse(&format!("SELECT * FROM (SELECT (SELECT {value})) d"))
            else {
                panic!("not a query")
            };
            assert_eq!(check_variables(&query).err().map(|error| error.code), code);
        }
    }
}
