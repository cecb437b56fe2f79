//! DELETE.

use tidewater_planner as planner;
use tidewater_statement::Planned;

use crate::changes::{Target, lock_targets};
use crate::contention::Attempts;
use crate::counts::Counts;
use crate::error::DmlError;
use crate::session::{WriteContext, WriteSession};
use crate::source::{RowsRead, read_rows};
use crate::writer::{Change, RowWriter};

pub(crate) async fn delete(
    session: &mut dyn WriteSession,
    attempts: &mut Attempts,
    node: &planner::Delete,
    planned: &Planned,
    context: &WriteContext<'_>,
) -> Result<Counts, DmlError> {
    let mut counts = Counts::default();
    let types = node.child.field_types();
    let mut targets: Vec<_> = node
        .targets
        .iter()
        .map(|target| Target::new(session, &target.table, &target.row, context))
        .collect::<Result<_, _>>()?;
    let RowsRead { chunks, memory: _memory } = read_rows(session, &node.child, planned, context).await?;
    lock_targets(session, attempts, &mut targets, &node.child, &chunks).await?;
    let mut writer =
        RowWriter::new(session, context.eval, targets.iter().map(|target| target.layout.info.id));
    writer.meets_own_changes = targets.len() > 1;
    for chunk in chunks {
        session.check_writer()?;
        for target in &mut targets {
            let fresh = target.fresh_rows(session.writing()?, &chunk, &types).await?;
            for (index, place) in fresh.places {
                let old = target.old_row(&place, &chunk.row(index, &types), fresh.full.as_ref())?;
                let Some(open) = session.transaction() else { continue };
                let Some(old) = writer.current(open, &target.layout, old)? else { continue };
                if writer.apply(session, &mut target.layout, Change::Delete((&old.row, &old.place))).await? {
                    counts.found += 1;
                    counts.affected += 1;
                }
            }
        }
    }
    if let Some(open) = session.transaction() {
        writer.lock_parents(open).await?;
    }
    Ok(counts)
}
