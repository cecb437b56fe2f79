//! ADD, DROP and ALTER CHECK.
//!
//! A constraint on a table with rows is added in three steps: it is enforced for writes, the stored rows are validated,
//! and it becomes visible. If a row violates it, the change is undone. After a node failure between the steps, it stays
//! enforced but hidden until a background job has validated it.

use tidewater_catalog::{CheckInfo, CiName, JobKind, SchemaState};
use tidewater_parser::ast::CheckConstraint;
use tidewater_types::ErrorCode;

use super::{AlterStep, Planned, Planner};
use crate::codes;
use crate::define::{build_check_in_mode, refuse};
use crate::error::{DdlError, raise};

impl Planner<'_> {
    pub(super) fn add_check(
        &mut self,
        check: &CheckConstraint,
        column: Option<&str>,
    ) -> Result<(), DdlError> {
        if let Some(name) = self.missing_column(&check.expr).filter(|_| column.is_none()) {
            return Err(refuse(ErrorCode::BadFieldError, &[&name, &"check constraint expression"]));
        }
        let check = build_check_in_mode(self.ctx.define.convert.sql_mode, &self.table, check, column)?;
        let undo = JobKind::DropCheck { name: check.name.clone() };
        self.put_check(check, undo);
        Ok(())
    }

    pub(super) fn drop_check(&mut self, name: &str) -> Result<(), DdlError> {
        let name = self.check(name)?.name.clone();
        self.job(JobKind::DropCheck { name: name.clone() });
        self.table.checks.retain(|check| check.name != name);
        Ok(())
    }

    pub(super) fn alter_check(&mut self, name: &str, enforced: bool) -> Result<(), DdlError> {
        if let [true, false, _] | [_, false, true] = self.constraints_named(name) {
            return Err(raise(codes::ENFORCEMENT_NOT_SUPPORTED, &[&name]));
        }
        let old = self.check(name)?.clone();
        // An interrupted statement may have left the constraint obeyed, but neither validated nor shown.
        if old.enforced != enforced || !old.state.is_public() {
            let new = CheckInfo { enforced, state: SchemaState::Public, ..old.clone() };
            self.put_check(new, JobKind::PutCheck { check: old });
        }
        Ok(())
    }

    /// A column that goes takes the constraints on it alone along, and stays for others. A column that is renamed must
    /// not be in any.
    pub(super) fn release_checks(&mut self, column: &CiName, goes: bool) -> Result<(), DdlError> {
        let checks: Vec<CheckInfo> =
            self.table.checks.iter().filter(|check| check.columns.contains(column)).cloned().collect();
        for check in checks {
            if !goes || check.columns.len() > 1 {
                return Err(refuse(ErrorCode::DependentByCheckConstraint, &[&check.name, column]));
            }
            self.drop_check(check.name.as_str())?;
        }
        Ok(())
    }

    fn check(&self, name: &str) -> Result<&CheckInfo, DdlError> {
        let found = self.table.checks.iter().find(|check| check.name.matches(name));
        found.ok_or_else(|| refuse(ErrorCode::CheckConstraintNotFound, &[&name]))
    }

    fn put_check(&mut self, check: CheckInfo, undo: JobKind) {
        if check.enforced {
            let obeyed = CheckInfo { state: SchemaState::WriteOnly, ..check.clone() };
            self.job(JobKind::PutCheck { check: obeyed });
            self.steps.push(Planned::Other(AlterStep::VerifyCheck { check: check.clone(), undo }));
        }
        self.job(JobKind::PutCheck { check: check.clone() });
        match self.table.checks.iter_mut().find(|other| other.name == check.name) {
            Some(other) => *other = check,
            None => self.table.checks.push(check),
        }
    }
}
