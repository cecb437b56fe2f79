//! DELETE.

use tidewater_planner as planner;

use crate::context::Statement;
use crate::dml::writer::Change;
use crate::dml::{Counts, DmlError, RowsRead};
use crate::query::Planned;
use crate::session::Session;

impl Session {
    pub(super) async fn delete(
        &mut self,
        node: &planner::Delete,
        planned: &Planned,
        context: &Statement,
    ) -> Result<Counts, DmlError> {
        let mut counts = Counts::default();
        let types = node.child.field_types();
        let mut targets: Vec<_> = node
            .targets
            .iter()
            .map(|target| self.change_target(&target.table, &target.row, context))
            .collect::<Result<_, _>>()?;
        let RowsRead { chunks, memory: _memory } = self.read_rows(&node.child, planned, context).await?;
        self.lock_targets(&mut targets, &node.child, &chunks).await?;
        let mut writer = self.row_writer(context);
        writer.meets_own_changes = targets.len() > 1;
        for chunk in chunks {
            self.check_writer()?;
            for target in &mut targets {
                let fresh = self.fresh_rows(target, &chunk, &types).await?;
                for (index, place) in fresh.places {
                    let old = target.old_row(&place, &chunk.row(index, &types), fresh.full.as_ref())?;
                    let Some(open) = &mut self.transaction.current else { continue };
                    let Some(old) = writer.current(open, &target.layout, old)? else { continue };
                    if writer.apply(self, &mut target.layout, Change::Delete((&old.row, &old.place))).await? {
                        counts.found += 1;
                        counts.affected += 1;
                    }
                }
            }
        }
        if let Some(open) = &mut self.transaction.current {
            writer.lock_parents(open).await?;
        }
        Ok(counts)
    }
}
