//! FOR UPDATE and FOR SHARE.
//!
//! As in MySQL, a clause locks rows of the tables that its block names, directly or through mergeable views. Derived
//! tables, common table expressions, other views and subqueries need clauses of their own.

use tidewater_parser::ast;
use tidewater_plan::LockWait;
use tidewater_types::{ErrorCode, SqlError};

use super::from::From;
use super::written::SourceNote;
use super::{Binder, Env};
use crate::logical::{LockTarget, Logical};
use crate::{PlanError, TableAccess};

/// The implied clause of a read in a SERIALIZABLE transaction.
static SHARE: [ast::Locking; 1] =
    [ast::Locking { strength: ast::LockStrength::Share, tables: Vec::new(), wait: ast::LockWait::Wait }];

impl Binder<'_> {
    /// The clauses that apply to a block. A merged view leaves implied locks to the statement that names it.
    pub(super) fn effective_locks<'q>(&self, written: &'q [ast::Locking]) -> &'q [ast::Locking] {
        let vars = &self.cx.vars;
        match written {
            _ if self.writing && self.view_test.is_some() => &[],
            [] if vars.share_reads && !vars.ignore_locks && !self.writing => &SHARE,
            written => written,
        }
    }

    /// Binds the FROM clause of a block, and returns the tables that `locks` may apply to.
    pub(super) fn bind_lockable_from(
        &mut self,
        select: &ast::Select,
        locks: &[ast::Locking],
    ) -> Result<(From, Vec<SourceNote>), PlanError> {
        if locks.is_empty() {
            return Ok((self.bind_hinted_from(&select.from, &select.hints)?, Vec::new()));
        }
        let (noted, is_merged) = (self.sources.len(), std::mem::replace(&mut self.writing, true));
        let from = self.bind_hinted_from(&select.from, &select.hints);
        self.writing = is_merged;
        let sources = if is_merged { self.sources[noted..].to_vec() } else { self.sources.split_off(noted) };
        Ok((from?, sources))
    }

    /// Each clause has tables of its own, and its own way to wait for them.
    pub(super) fn bind_locks(
        &mut self,
        env: &mut Env<'_>,
        locks: &[ast::Locking],
        sources: &[SourceNote],
    ) -> Result<(), PlanError> {
        let mentions = |lock: &ast::Locking, source: &SourceNote| {
            usize::from(lock.tables.is_empty())
                + lock.tables.iter().filter(|name| source.is_named(name)).count()
        };
        for source in sources {
            if locks.iter().map(|lock| mentions(lock, source)).sum::<usize>() > 1 {
                self.reject_with(ErrorCode::DuplicateTableLock, &[&source.alias()])?;
            }
        }
        for lock in locks {
            let is_unresolved =
                |name: &&ast::ObjectName| env.scope.of_table(name).iter().all(|column| column.db.is_empty());
            if let Some(name) = lock.tables.iter().find(is_unresolved) {
                return Err(PlanError::Sql(SqlError::with(
                    ErrorCode::UnresolvedTableLock,
                    &[&name.name.as_str()],
                )));
            }
            let locked: Vec<_> = sources.iter().filter(|source| mentions(lock, source) > 0).collect();
            self.bind_lock(&mut env.plan, lock, &locked);
        }
        Ok(())
    }

    fn bind_lock(&mut self, plan: &mut Logical, lock: &ast::Locking, sources: &[&SourceNote]) {
        let shared = lock.strength == ast::LockStrength::Share;
        let wait = match lock.wait {
            ast::LockWait::Wait => LockWait::Default,
            ast::LockWait::NoWait => LockWait::NoWait,
            ast::LockWait::SkipLocked => LockWait::SkipLocked,
            ast::LockWait::Seconds(seconds) => LockWait::Seconds(seconds),
        };
        // FOR SHARE needs no more privileges than a plain read.
        if !shared {
            sources.iter().for_each(|source| self.note_target(source, TableAccess::Lock));
        }
        if sources.is_empty() || (self.cx.vars.ignore_locks && wait == LockWait::Default) {
            return;
        }
        let schema = plan.schema();
        let column = |id: &u64| schema.iter().find(|column| column.unique_id == *id).cloned();
        let target = |source: &&SourceNote| LockTarget {
            table: source.table.clone(),
            handle: source.handle.iter().filter_map(column).collect(),
        };
        let targets = sources.iter().map(target).collect();
        plan.replace_with(|child| Logical::Lock { child: Box::new(child), targets, wait, shared });
    }
}

/// A clause after parentheses or a set operation belongs to the last block. Returns the query with the clause moved one
/// level towards it, or `None` if there is nothing to move.
pub(super) fn with_locks_on_last_block(query: &ast::Query) -> Option<ast::Query> {
    let body = super::query::without_parentheses(&query.body);
    if query.locks.is_empty() || !matches!(body, ast::QueryBody::Query(_) | ast::QueryBody::SetOperation(_)) {
        return None;
    }
    let mut query = query.clone();
    let last = match &mut query.body {
        ast::QueryBody::SetOperation(set) => &mut set.rest.last_mut()?.body,
        body => body,
    };
    let mut inner = match std::mem::replace(last, ast::QueryBody::Values(Vec::new())) {
        ast::QueryBody::Query(inner) => inner,
        body => Box::new(ast::Query::of(body)),
    };
    inner.locks.append(&mut query.locks);
    *last = ast::QueryBody::Query(inner);
    Some(query)
}
