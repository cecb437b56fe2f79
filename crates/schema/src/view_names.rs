//! Rewrites the query of a view so that later changes to its tables cannot change its meaning.
//!
//! A view is stored as text, and bound again whenever it is read. A new column would otherwise appear in `*`, become a
//! condition of a `NATURAL` join, make a name ambiguous, or capture a name that a subquery took from an outer block.
//!
//! The query has already been planned, so it is valid. The rules of visibility are those of the planner's binder, which
//! cannot report its own decisions because it binds copies of some clauses and skips others. A name that may mean an
//! item of a select list is left as it is.

mod scope;
#[cfg(test)]
mod tests;

use tidewater_catalog::InfoSchema;
use tidewater_parser::ast::{
    ColumnName, Expr, Ident, Join, JoinConstraint, JoinKind, JsonColumn, JsonRows, Literal, OrderItem, Query,
    QueryBody, Select, SelectItem, SourceText, TableFactor, TableRef, With,
};
use tidewater_planner::internal::result_column_name;
use tidewater_types::deeper;

use self::scope::{Lookup, Scope};

/// The result columns of a query; `None` if they are unknown.
type Names = Option<Vec<Ident>>;

/// Expands wildcards, replaces `NATURAL` with `USING`, and qualifies the columns that can see several tables.
pub(crate) fn pin_names(query: &mut Query, schema: &InfoSchema, home: &str) {
    let mut resolver =
        Resolver { schema, home, blocks: Vec::new(), beside: Vec::new(), common_tables: Vec::new() };
    resolver.query(query, None);
}

struct Resolver<'s> {
    schema: &'s InfoSchema,
    home: &'s str,
    /// The current query block and those around it, innermost last.
    blocks: Vec<Block>,
    /// The preceding tables of the current FROM clause, which `LATERAL` and `JSON_TABLE` can read.
    beside: Vec<Scope>,
    common_tables: Vec<(Ident, Names)>,
}

#[derive(Default)]
struct Block {
    scope: Scope,
    /// The names of the select list. Empty in FROM and WHERE.
    items: Vec<Ident>,
}

/// Whether a name means a column or an item of its own block's select list, if it could mean both.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Precedence {
    ColumnsOnly,
    ColumnsFirst,
    ItemsFirst,
    /// Like `ItemsFirst`, but a column that is neither selected nor grouped yields to one of an outer block.
    Having,
}

impl Resolver<'_> {
    /// `recursive` is the position of the common table expression that this query defines and may itself read.
    fn query(&mut self, query: &mut Query, recursive: Option<usize>) -> Names {
        let visible = self.common_tables.len();
        if let Some(with) = &mut query.with {
            self.with(with);
        }
        let names = self.body(&mut query.body, &mut query.order_by, recursive);
        self.common_tables.truncate(visible);
        names
    }

    fn with(&mut self, with: &mut With) {
        for table in &mut with.tables {
            let position = self.common_tables.len();
            let declared = (!table.columns.is_empty()).then(|| table.columns.clone());
            if with.recursive {
                self.common_tables.push((table.name.clone(), declared.clone()));
            }
            let recursive = (with.recursive && declared.is_none()).then_some(position);
            let names = deeper(|| self.query(&mut table.query, recursive));
            self.common_tables.truncate(position);
            self.common_tables.push((table.name.clone(), declared.or(names)));
        }
    }

    fn body(&mut self, body: &mut QueryBody, order_by: &mut [OrderItem], recursive: Option<usize>) -> Names {
        let names = match body {
            QueryBody::Select(select) => return self.select(select, order_by),
            QueryBody::Table(name) => {
                let from = vec![TableRef::Table(Box::new(TableFactor::new(name.clone())))];
                let mut select = Select { items: vec![SelectItem::Wildcard], from, ..Select::default() };
                let names = self.select(&mut select, order_by);
                *body = QueryBody::Select(Box::new(select));
                return names;
            }
            QueryBody::Query(query) if is_only_parentheses(query) => {
                return deeper(|| self.body(&mut query.body, order_by, recursive));
            }
            QueryBody::Query(query) => deeper(|| self.query(query, recursive)),
            QueryBody::SetOperation(operation) => {
                let names = deeper(|| self.body(&mut operation.first, &mut [], recursive));
                if let Some(position) = recursive {
                    self.common_tables[position].1.clone_from(&names);
                }
                for operand in &mut operation.rest {
                    deeper(|| self.body(&mut operand.body, &mut [], None));
                }
                names
            }
            QueryBody::Values(rows) => {
                self.within(Block::default(), rows.iter_mut().flatten(), Precedence::ColumnsOnly);
                rows.first().map(|row| (0..row.len()).map(|at| format!("column_{at}").into()).collect())
            }
        };
        if let Some(items) = names.clone() {
            let keys = order_by.iter_mut().map(|item| &mut item.expr);
            self.within(Block { items, ..Block::default() }, keys, Precedence::ItemsFirst);
        }
        names
    }

    fn select(&mut self, select: &mut Select, order_by: &mut [OrderItem]) -> Names {
        let beside = std::mem::take(&mut self.beside);
        let mut scope = Scope::default();
        for table in &mut select.from {
            let next = self.table_beside(&mut scope, table);
            scope.append(next);
        }
        self.beside = beside;

        let block = Block { scope, items: Vec::new() };
        let mut block = self.within(block, &mut select.selection, Precedence::ColumnsOnly);
        expand_wildcards(&mut select.items, &block.scope);
        let names: Vec<_> = select.items.iter().map(item_name).collect();
        block.items = names.iter().flatten().cloned().collect();
        if names.contains(&None) {
            block.scope = Scope::unknown();
        }
        self.blocks.push(block);
        for item in &mut select.items {
            if let SelectItem::Expr { expr, .. } = item {
                self.expr(expr, Precedence::ColumnsOnly);
            }
        }
        let window_keys = select.windows.iter_mut().flat_map(|window| {
            let order = window.spec.order_by.iter_mut().map(|item| &mut item.expr);
            window.spec.partition_by.iter_mut().chain(order)
        });
        for key in select.group_by.iter_mut().chain(window_keys) {
            self.expr(key, Precedence::ColumnsFirst);
        }
        if let Some(having) = &mut select.having {
            self.expr(having, Precedence::Having);
        }
        for OrderItem { expr, .. } in order_by {
            let is_name = matches!(expr, Expr::Column(_));
            self.expr(expr, if is_name { Precedence::ItemsFirst } else { Precedence::ColumnsFirst });
        }
        self.blocks.pop();
        names.into_iter().collect()
    }

    fn table_beside(&mut self, left: &mut Scope, table: &mut TableRef) -> Scope {
        self.beside.push(std::mem::take(left));
        let scope = self.table(table);
        *left = self.beside.pop().expect("it was pushed above");
        scope
    }

    fn table(&mut self, table: &mut TableRef) -> Scope {
        let levels = self.blocks.len();
        let is_lateral = match table {
            TableRef::Derived(derived) => derived.lateral,
            TableRef::Json(_) => true,
            TableRef::Table(_) | TableRef::Join(_) => false,
        };
        if is_lateral {
            let beside = self.beside.iter().map(|scope| Block { scope: scope.clone(), items: Vec::new() });
            self.blocks.extend(beside);
        }
        let scope = match table {
            TableRef::Table(factor) => self.named_table(factor),
            TableRef::Derived(derived) => {
                let names = deeper(|| self.query(&mut derived.query, None));
                let declared = (!derived.columns.is_empty()).then(|| derived.columns.clone());
                Scope::derived(&derived.alias, declared.or(names))
            }
            TableRef::Json(table) => {
                self.within(Block::default(), [&mut table.document], Precedence::ColumnsOnly);
                Scope::derived(&table.alias, Some(json_columns(&table.rows)))
            }
            TableRef::Join(join) => deeper(|| self.join(join)),
        };
        self.blocks.truncate(levels);
        scope
    }

    fn named_table(&self, TableFactor { name, alias, .. }: &TableFactor) -> Scope {
        let is_named = |(own, _): &&(Ident, Names)| name.schema.is_none() && own.eq_ignore_case(&name.name);
        if let Some((_, names)) = self.common_tables.iter().rfind(is_named) {
            return Scope::derived(alias.as_ref().unwrap_or(&name.name), names.clone());
        }
        let database = name.schema.as_deref().unwrap_or(self.home);
        match self.schema.database(database).zip(self.schema.table(database, &name.name)) {
            Some((database, table)) if table.sequence.is_none() => {
                Scope::stored(database.name.as_str(), table, alias.as_ref())
            }
            _ => Scope::unknown(),
        }
    }

    fn join(&mut self, join: &mut Join) -> Scope {
        let mut left = self.table(&mut join.left);
        let right = self.table_beside(&mut left, &mut join.right);
        let keeps_right = join.kind == JoinKind::Right;
        if join.natural {
            let Some(names) = left.common_names(&right) else { return Scope::unknown() };
            join.natural = false;
            if names.is_empty() {
                join.constraint = Some(JoinConstraint::On(Expr::Literal(Literal::Int(1))));
                // Unlike ON, NATURAL lists the columns of the preserved side first.
                return left.join_using(right, &names, keeps_right);
            }
            join.constraint = Some(JoinConstraint::Using(names));
        }
        let condition = match &mut join.constraint {
            Some(JoinConstraint::Using(names)) => return left.join_using(right, names, keeps_right),
            Some(JoinConstraint::On(condition)) => Some(condition),
            None => None,
        };
        left.append(right);
        self.within(Block { scope: left, items: Vec::new() }, condition, Precedence::ColumnsOnly).scope
    }

    /// Resolves expressions in one more block, and returns that block.
    fn within<'e>(
        &mut self,
        block: Block,
        exprs: impl IntoIterator<Item = &'e mut Expr>,
        precedence: Precedence,
    ) -> Block {
        self.blocks.push(block);
        exprs.into_iter().for_each(|expr| self.expr(expr, precedence));
        self.blocks.pop().expect("it was pushed above")
    }

    fn expr(&mut self, expr: &mut Expr, mut precedence: Precedence) {
        let mut skipped = 0;
        match expr {
            Expr::Column(name) => self.qualify(name, precedence),
            Expr::Default(Some(name)) => self.qualify(name, Precedence::ColumnsOnly),
            Expr::Match { columns, .. } => {
                columns.iter_mut().for_each(|name| self.qualify(name, Precedence::ColumnsOnly));
            }
            Expr::Exists(query) => self.exists(query),
            Expr::Subquery(query) | Expr::InSubquery { query, .. } | Expr::Quantified { query, .. } => {
                deeper(|| self.query(query, None));
            }
            // The binder recognizes equal calls in different clauses, so they must be rewritten alike.
            Expr::Aggregate(_) | Expr::Window(_) => precedence = Precedence::ColumnsFirst,
            // The first argument names a sequence.
            Expr::Function(call) if matches!(call.name.as_str(), "nextval" | "lastval" | "setval") => {
                skipped = 1
            }
            _ => {}
        }
        for child in expr.children_mut().into_iter().skip(skipped) {
            deeper(|| self.expr(child, precedence));
        }
    }

    /// `EXISTS (SELECT * ..)` keeps its wildcard, so that it does not depend on columns that it never reads.
    fn exists(&mut self, query: &mut Query) {
        let is_plain = |select: &&Select| {
            select.items == [SelectItem::Wildcard]
                && !select.distinct
                && select.group_by.is_empty()
                && select.having.is_none()
        };
        let keeps_wildcard = query.order_by.is_empty() && query.as_select().filter(is_plain).is_some();
        deeper(|| self.query(query, None));
        if keeps_wildcard && let QueryBody::Select(select) = &mut query.body {
            select.items = vec![SelectItem::Wildcard];
        }
    }

    fn qualify(&self, name: &mut ColumnName, mut precedence: Precedence) {
        let tables: usize = self.blocks.iter().map(|block| block.scope.table_count()).sum();
        if name.table.is_some() || tables < 2 {
            return;
        }
        for (level, block) in self.blocks.iter().enumerate().rev() {
            let is_item = precedence != Precedence::ColumnsOnly
                && block.items.iter().any(|item| item.eq_ignore_case(&name.name));
            if is_item && precedence != Precedence::ColumnsFirst {
                return;
            }
            match block.scope.lookup(&name.name) {
                Lookup::Found(found) => {
                    let has_name = |outer: &Block| outer.scope.lookup(&name.name) != Lookup::Missing;
                    if precedence != Precedence::Having || !self.blocks[..level].iter().any(has_name) {
                        (name.schema, name.table) = (found.schema, found.table);
                    }
                    return;
                }
                Lookup::Missing if !is_item => precedence = Precedence::ColumnsFirst,
                Lookup::Missing | Lookup::Unknown => return,
            }
        }
    }
}

/// `(SELECT ..) ORDER BY ..` is one block.
fn is_only_parentheses(query: &Query) -> bool {
    query.with.is_none() && query.order_by.is_empty() && query.limit.is_none() && query.locks.is_empty()
}

fn item_name(item: &SelectItem) -> Option<Ident> {
    item.name().map(|name| result_column_name(&name).into())
}

fn expand_wildcards(items: &mut Vec<SelectItem>, scope: &Scope) {
    for item in std::mem::take(items) {
        let columns = match &item {
            SelectItem::Wildcard => scope.all_columns(),
            SelectItem::QualifiedWildcard(table) => scope.columns_of(table),
            SelectItem::Expr { .. } => None,
        };
        let listed = |column| SelectItem::Expr {
            expr: Expr::Column(column),
            alias: None,
            text: SourceText::default(),
        };
        match columns {
            Some(columns) => items.extend(columns.into_iter().map(listed)),
            None => items.push(item),
        }
    }
}

fn json_columns(rows: &JsonRows) -> Vec<Ident> {
    let names = rows.columns.iter().flat_map(|column| match column {
        JsonColumn::Ordinality(name) | JsonColumn::Value { name, .. } | JsonColumn::Exists { name, .. } => {
            vec![name.clone()]
        }
        JsonColumn::Nested(rows) => deeper(|| json_columns(rows)),
    });
    names.collect()
}
