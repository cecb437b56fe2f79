//! MATCH .. AGAINST. As a condition it is a function of the row. As a rank it also needs to know how many rows have
//! each word, which subqueries count by the index.

use tidewater_codec::TableId;
use tidewater_expr::Expr;
use tidewater_expr::fulltext::Search;
use tidewater_parser::ast::{self, MatchModifier};
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_plan::JoinKind;
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError};

use super::scope::column_text;
use super::subquery::split_ast_and;
use super::{Binder, Env};
use crate::PlanError;
use crate::expr_tools::column_ids;

/// Tables with more rows by their statistics are not counted for ranks.
const COUNTED_ROWS_MAX: f64 = 10_000.0;

/// A MATCH whose index is found.
struct Resolved {
    table: ast::ObjectName,
    id: TableId,
    parser: String,
    /// As the table names them.
    columns: Vec<ast::Expr>,
    args: Vec<Expr>,
}

fn wrong(what: &str) -> PlanError {
    PlanError::Sql(SqlError::with(ErrorCode::WrongArguments, &[&what]))
}

fn text(value: &str) -> ast::Expr {
    ast::Expr::Literal(ast::Literal::String(ast::StringLiteral::new(value)))
}

fn is_expanded(expr: &ast::Expr) -> bool {
    matches!(
        expr,
        ast::Expr::Match {
            modifier: MatchModifier::QueryExpansion | MatchModifier::NaturalLanguageWithQueryExpansion,
            ..
        }
    )
}

/// The MATCH that a row must fulfil if a condition holds: the condition itself, or that of `MATCH .. > 0`.
pub(super) fn required_match(condition: &ast::Expr) -> Option<&ast::Expr> {
    let found = match condition {
        ast::Expr::Binary { left, op: ast::BinaryOp::Gt, right }
            if matches!(**right, ast::Expr::Literal(ast::Literal::Int(0..))) =>
        {
            left
        }
        other => other,
    };
    matches!(found, ast::Expr::Match { .. }).then_some(found)
}

/// Rows that a search finds in one table come the most relevant first, unless the query asks for something else.
pub(super) fn implicit_order(select: &ast::Select) -> Option<&ast::Expr> {
    let mut conditions = Vec::new();
    split_ast_and(select.selection.as_ref()?, &mut conditions);
    conditions
        .into_iter()
        .find_map(required_match)
        .filter(|_| !select.distinct && matches!(select.from[..], [ast::TableRef::Table(_)]))
}

impl Binder<'_> {
    pub(super) fn bind_match(&mut self, env: &mut Env<'_>, expr: &ast::Expr) -> Result<Expr, PlanError> {
        if is_expanded(expr) {
            let rank = self.bind_rank(env, expr)?;
            return self.call("gt", vec![rank, Expr::int(0)]);
        }
        let resolved = self.resolve_match(env, expr)?;
        self.call("fulltext_match", resolved.args)
    }

    pub(super) fn bind_rank(&mut self, env: &mut Env<'_>, expr: &ast::Expr) -> Result<Expr, PlanError> {
        let resolved = self.resolve_match(env, expr)?;
        // The subqueries are not the user's: they need no privilege on a table that the statement reads through a view.
        let noted = (
            self.tables.clone(),
            self.pending_reads.clone(),
            self.columns.clone(),
            self.subquery_reads.take(),
        );
        let rank =
            if is_expanded(expr) { self.expanded_rank(env, resolved) } else { self.rank(env, resolved) };
        (self.tables, self.pending_reads, self.columns, self.subquery_reads) = noted;
        rank
    }

    fn rank(&mut self, env: &mut Env<'_>, resolved: Resolved) -> Result<Expr, PlanError> {
        let Resolved { table, id, parser, columns, mut args } = resolved;
        let search = Search::of_arguments(&args)?;
        let stats = self.cx.stats.table_stats(id);
        args.push(match !stats.pseudo && stats.row_count > COUNTED_ROWS_MAX {
            true => Expr::int(stats.row_count as i64),
            false => self.bind_expr(env, &count(&table, None))?,
        });
        for term in search.terms() {
            let word = format!("{}{}", term.word, if term.is_prefix { "*" } else { "" });
            let has_word = ast::FunctionCall {
                schema: None,
                name: "fulltext_match".to_owned(),
                args: [&[text(&word), text("boolean"), text(&parser)], &columns[..]].concat(),
            };
            args.push(self.bind_expr(env, &count(&table, Some(ast::Expr::Function(has_word))))?);
        }
        self.call("fulltext_rank", args)
    }

    /// WITH QUERY EXPANSION searches for all words of the rows that match. These are known only at run time, so
    /// a derived table scans the table and ranks each distinct document, and rows are joined to it by their words.
    fn expanded_rank(&mut self, env: &mut Env<'_>, resolved: Resolved) -> Result<Expr, PlanError> {
        let Resolved { table, parser, columns, args, .. } = resolved;
        let Expr::Literal { value: Datum::Bytes(search), .. } = &args[0] else {
            return Err(wrong("AGAINST"));
        };
        let constants = [text(&String::from_utf8_lossy(search)), text("natural"), text(&parser)];
        // Syntax trees print themselves with their names and strings quoted.
        let arguments =
            constants.iter().chain(&columns).map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let ranks = format!(
            "WITH documents AS (
                SELECT fulltext_words({arguments}) words, fulltext_match({arguments}) hit, COUNT(*) OVER () total,
                    ROW_NUMBER() OVER () number
                FROM {table}
            ), terms AS (
                SELECT digest, number, occurrences * MAX(hit) OVER w
                    * POW(LOG10(GREATEST(1e0 * total / COUNT(*) OVER w, 1.0001)), 2) weight
                FROM (SELECT *, SHA2(words, 256) digest FROM documents) d,
                    JSON_TABLE(words, '$[*]' COLUMNS (word TEXT PATH '$[0]', occurrences INT PATH '$[1]')) j
                WINDOW w AS (PARTITION BY word)
            )
            SELECT digest, SUM(weight) / COUNT(DISTINCT number) FROM terms WHERE weight > 0 GROUP BY digest"
);
        let Ok(ast::Statement::Query(ranks)) =
            parse_one(&ranks, &ParserOptions::default()).map(|parsed| parsed.statement)
        else {
            return Err(wrong("AGAINST"));
        };
        let ranks = self.deeper(|binder| binder.bind_query(&ranks))?;
        let [digest, rank] =
            [0, 1].map(|position: usize| Expr::Column(ranks.columns[position].column.clone()));
        let own = self.call("sha2", vec![self.call("fulltext_words", args)?, Expr::int(256)])?;
        let is_own = self.call("eq", vec![own, digest])?;
        self.attach(env, ranks.plan, JoinKind::LeftOuter, vec![is_own], Vec::new());
        self.call("ifnull", vec![rank, Expr::int(0)])
    }

    fn resolve_match(&mut self, env: &mut Env<'_>, expr: &ast::Expr) -> Result<Resolved, PlanError> {
        let ast::Expr::Match { columns, against, modifier } = expr else { return Err(wrong("MATCH")) };
        let mode = match modifier {
            MatchModifier::Boolean => "boolean",
            _ => "natural",
        };
        let search = self.search_text(env, against)?;
        let unknown = |name| PlanError::UnknownColumn { column: column_text(name), clause: env.clause };
        let mut found = columns
            .iter()
            .map(|name| env.scope.resolve(name, env.clause)?.ok_or_else(|| unknown(name)))
            .collect::<Result<Vec<_>, _>>()?;
        found.iter().for_each(|column| self.note_read(column));
        let first = *found
            .first()
            .filter(|first| found.iter().all(|other| other.table == first.table))
            .ok_or_else(|| wrong("MATCH"))?;
        let no_index = || PlanError::Sql(SqlError::with(ErrorCode::FtMatchingKeyNotFound, &[]));
        let id = first.origin.ok_or_else(no_index)?.table;
        if !found.iter().all(|column| column.origin.is_some_and(|origin| origin.table == id)) {
            return Err(wrong("MATCH"));
        }
        let (database, table) = self.cx.info_schema.located_table(id).ok_or_else(no_index)?;
        let index = table.public_indices().find(|index| {
            index.fulltext.is_some()
                && index.columns.len() == found.len()
                && index
                    .columns
                    .iter()
                    .all(|part| found.iter().any(|column| part.name.matches(&column.org_name)))
        });
        let index = index.and_then(|index| index.of_words(table)).ok_or_else(no_index)?;
        // Words are compared by the collation of the first column.
        found.sort_by_key(|column| !index.columns[0].name.matches(&column.org_name));
        let parser = index.fulltext.unwrap_or_default();
        let constants = [search, mode.into(), parser.clone().into()]
            .map(|text| Expr::Literal { value: Datum::Bytes(text), field_type: FieldType::string() });
        let args: Vec<Expr> = constants
            .into_iter()
            .chain(found.iter().map(|column| Expr::Column(column.column.clone())))
            .collect();
        Search::of_arguments(&args)?;
        Ok(Resolved {
            table: ast::ObjectName {
                schema: Some(database.as_str().into()),
                name: table.name.as_str().into(),
            },
            id: table.id,
            parser,
            columns: found
                .iter()
                .map(|column| ast::Expr::Column(ast::ColumnName::bare(&*column.org_name)))
                .collect(),
            args,
        })
    }

    fn search_text(&mut self, env: &mut Env<'_>, against: &ast::Expr) -> Result<Vec<u8>, PlanError> {
        self.cacheable = false;
        let against = tidewater_expr::build_cast(self.bind_expr(env, against)?, FieldType::string());
        let mut is_correlated = false;
        crate::expr_tools::visit(&against, &mut |part| {
            is_correlated |= matches!(part, Expr::Correlated { .. })
        });
        if is_correlated || !column_ids(&against).is_empty() {
            return Err(wrong("AGAINST"));
        }
        // Such a plan only tells the shape of the result, since it cannot be cached.
        if self.cx.vars.keep_parameters {
            return Ok(Vec::new());
        }
        Ok(if let Datum::Bytes(text) = against.eval_datum(self.cx.eval)? { text } else { Vec::new() })
    }
}

/// `(SELECT COUNT(*) FROM table WHERE condition)`.
fn count(table: &ast::ObjectName, selection: Option<ast::Expr>) -> ast::Expr {
    let count = ast::AggregateCall {
        function: ast::AggregateFunction::Count,
        distinct: false,
        args: Vec::new(),
        order_by: Vec::new(),
        separator: None,
    };
    let select = ast::Select {
        items: vec![ast::SelectItem::Expr {
            expr: ast::Expr::Aggregate(count.into()),
            alias: None,
            text: ast::SourceText::default(),
        }],
        from: vec![ast::TableRef::Table(Box::new(ast::TableFactor::new(table.clone())))],
        selection,
        ..ast::Select::default()
    };
    ast::Expr::Subquery(Box::new(ast::Query::of(ast::QueryBody::Select(Box::new(select)))))
}
