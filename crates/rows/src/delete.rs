//! DELETE.

use smallvec::SmallVec;
use tidewater_planner as planner;
use tidewater_statement::Planned;
use tidewater_types::on_heap;

use crate::changes::{ChunkRows, KeyLookup, OldRow, Target, lock_targets};
use crate::contention::{Attempts, open_input};
use crate::counts::Counts;
use crate::error::DmlError;
use crate::session::{WriteContext, WriteSession};
use crate::writer::{Change, RowWriter};

pub(crate) async fn delete(
    session: &mut dyn WriteSession,
    attempts: &mut Attempts,
    node: &planner::Delete,
    planned: &Planned,
    context: &WriteContext<'_>,
) -> Result<Counts, DmlError> {
    let mut targets = Vec::with_capacity(node.targets.len());
    for target in &node.targets {
        targets.push(Target::new(session, &target.table, &target.row, context)?);
    }
    let tables = targets.iter().map(|target| target.layout.info.id);
    let mut writer = RowWriter::new(session, context.eval, Some(planned), tables);
    writer.meets_own_changes = targets.len() > 1;
    let mut deleter = Deleter { targets, writer, counts: Counts::default() };
    if let Some(lookup) = KeyLookup::of(planned, context) {
        session.check_writer()?;
        let (open, target) = (session.writing()?, &deleter.targets[0]);
        if let Some(found) = lookup.find(open, target, context, &mut attempts.tentative).await? {
            deleter.delete(session, 0, found.old).await?;
        }
    } else {
        on_heap(|| deleter.delete_all(session, attempts, node, planned, context)).await?;
    }
    if let Some(open) = session.transaction() {
        deleter.writer.lock_parents(open).await?;
    }
    Ok(deleter.counts)
}

struct Deleter<'p> {
    targets: Vec<Target<'p>>,
    writer: RowWriter,
    counts: Counts,
}

impl Deleter<'_> {
    /// Deletes the rows that the plan's operators return.
    async fn delete_all(
        &mut self,
        session: &mut dyn WriteSession,
        attempts: &mut Attempts,
        node: &planner::Delete,
        planned: &Planned,
        context: &WriteContext<'_>,
    ) -> Result<(), DmlError> {
        let input = &*node.child;
        let mut rows = open_input(session, attempts, input, planned, context).await?;
        let finder = |target| ChunkRows::new(target, planned, Vec::new(), context.eval);
        let mut finders: Vec<_> = self.targets.iter().map(finder).collect();
        lock_targets(session, attempts, &self.targets, &mut finders, input, &mut rows).await?;
        while let Some(chunk) = rows.next(session).await? {
            session.check_writer()?;
            for (target, finder) in finders.iter_mut().enumerate() {
                let fresh = finder.fresh_rows(session.writing()?, &self.targets[target], &chunk).await?;
                let count =
                    self.writer.rows_to_expect(session.writing()?, (&self.targets[target].layout.info, None));
                let (mut places, mut next) = (fresh.places.into_iter(), SmallVec::<[_; 1]>::new());
                while places.len() > 0 {
                    let own = &self.targets[target];
                    let row = |place| finder.row(own, &chunk, place, &fresh.full).old;
                    next.extend(places.by_ref().take(count).map(row));
                    if next.len() > 1 {
                        let rows: Vec<_> = next.iter().map(|old| &old.row[..]).collect();
                        self.writer
                            .expect_changes(session.writing()?, (&own.layout.info, None), &rows)
                            .await?;
                    }
                    for old in next.drain(..) {
                        self.delete(session, target, old).await?;
                    }
                }
            }
        }
        Ok(())
    }

    async fn delete(
        &mut self,
        session: &mut dyn WriteSession,
        target: usize,
        old: OldRow,
    ) -> Result<(), DmlError> {
        let layout = &mut self.targets[target].layout;
        let Some(open) = session.transaction() else { return Ok(()) };
        let Some(old) = self.writer.current(open, layout, old)? else { return Ok(()) };
        if self.writer.apply(session, layout, Change::Delete((&old.row, &old.place))).await? {
            self.counts.found += 1;
            self.counts.affected += 1;
        }
        Ok(())
    }
}
