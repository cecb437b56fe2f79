//! The text of a DEFAULT that is an expression, as MySQL shows it: words in lower case, and strings that say their
//! character set, so that the text means the same whatever the connection's is.

use tidewater_parser::ast::{Expr, SelectItem, Statement};
use tidewater_parser::{ParserOptions, is_introduced, parse_one, quoted_length};

/// The text of an expression.
pub(super) fn default_text(expr: &Expr) -> String {
    let restored = unqualified(expr).to_string();
    if restored == "CURDATE()" {
        return "CURRENT_DATE".to_owned();
    }
    let mut text = String::with_capacity(restored.len());
    let mut rest = restored.as_str();
    while let Some(quote) = rest.find(['\'', '`']) {
        text.push_str(&rest[..quote].to_ascii_lowercase());
        rest = &rest[quote..];
        // The path of `->` is a bare string.
        let is_path = text.ends_with("-> ") || text.ends_with("->> ");
        if rest.starts_with('\'') && !is_path && !is_introduced(&text) {
            text.push_str("_utf8mb4");
        }
        let length = quoted_length(rest);
        text.push_str(&rest[..length]);
        rest = &rest[length..];
    }
    text + &rest.to_ascii_lowercase()
}

/// Returns the stored expression of a default or a generated column as this release writes it.
pub fn column_expression_text(stored: &str) -> String {
    parse_expression(stored).map_or_else(|| stored.to_owned(), |expr| default_text(&expr))
}

/// Removes the table names before columns, which would be wrong after RENAME TABLE.
pub(super) fn unqualified(expr: &Expr) -> Expr {
    let mut copy = expr.clone();
    let mut pending = vec![&mut copy];
    while let Some(expr) = pending.pop() {
        match expr {
            Expr::Column(column) => (column.schema, column.table) = (None, None),
            other => pending.extend(other.children_mut()),
        }
    }
    copy
}

/// The expression that a stored text stands for.
pub(crate) fn parse_expression(text: &str) -> Option<Expr> {
    let parsed = parse_one(&format!("SELECT {text}"), &ParserOptions::default()).ok()?;
    let Statement::Query(query) = parsed.statement else { return None };
    match query.as_select()?.items.first()? {
        SelectItem::Expr { expr, .. } => Some(expr.clone()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use tidewater_parser::ast::{SelectItem, Statement};
    use tidewater_parser::{ParserOptions, parse_one};

    fn text(expr: &str) -> String {
        let parsed = parse_one(&format!("SELECT {expr}"), &ParserOptions::default()).expect("a query");
        let Statement::Query(query) = parsed.statement else { panic!("a query") };
        match &query.as_select().expect("a SELECT").items[0] {
            SelectItem::Expr { expr, .. } => super::default_text(expr),
            _ => panic!("an expression"),
        }
    }

    #[test]
    fn words_are_small_and_strings_say_their_charset() {
        assert_eq!(
            text("REPLACE(UPPER(UUID()), 'It''s', '')"),
            "replace(upper(uuid()), _utf8mb4'It''s', _utf8mb4'')"
        );
        assert_eq!(text("concat(_latin1'A', x'41')"), "concat(_latin1'A', x'41')");
        assert_eq!(text("convert('A' using 'utf8mb4')"), "convert(_utf8mb4'A' using 'utf8mb4')");
        assert_eq!(text("curdate()"), "CURRENT_DATE");
    }
}
