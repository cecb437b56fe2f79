//! ADD, DROP, RENAME and ALTER INDEX.

use tidewater_catalog::{CiName, IndexInfo, JobKind, TableInfo};
use tidewater_codec::IndexId;
use tidewater_parser::ast::{self, IndexDef, IndexKind};
use tidewater_types::ErrorCode;
use tidewater_types::internal::portable_name;

use super::{Planner, no_such_key};
use crate::define::{
    add_index_in_zone, check_global, check_index_name, check_unique_key, drop_hidden_keys, fit_index, refuse,
    rename_hidden_keys,
};
use crate::error::{DdlError, reject};

impl Planner<'_> {
    pub(super) fn add_index_definition(&mut self, definition: &IndexDef) -> Result<(), DdlError> {
        self.add_index(&fit_index(&self.ctx.define, &self.table, definition)?, None)
    }

    /// `kind` overrides the index type of the definition.
    pub(super) fn add_index(&mut self, definition: &IndexDef, kind: Option<u8>) -> Result<(), DdlError> {
        if let Some(name) = &definition.name
            && definition.if_not_exists
            && self.table.index(name).is_some()
        {
            let message = format!("Duplicate key name '{}'", name.as_str());
            self.note(ErrorCode::DupKeyname, message);
            return Ok(());
        }
        if definition.kind == IndexKind::Primary
            && let Some(column) = first_nullable(&self.table, definition)
        {
            // The columns become NOT NULL as by MODIFY, which replaces NULL values outside strict mode.
            let mut old = self.column(&column)?.clone();
            self.fill_if_new(&mut old);
            self.retype_column(&old, old.field_type.clone().not_null())?;
            return self.add_index_definition(definition);
        }
        if definition.kind == IndexKind::Primary {
            self.clusters = Some(definition.options.clustered.unwrap_or(self.ctx.define.clustered));
            if definition.options.clustered == Some(true) {
                self.rebuild();
            }
        }
        let will_be_partitioned =
            self.actions.iter().any(|action| matches!(action, ast::AlterAction::PartitionBy(_)));
        check_global(&definition.options, self.table.partition.is_some() || will_be_partitioned)?;
        if let Some(name) = definition.name.as_ref().filter(|_| self.replaces_implicit_namesake(definition)) {
            self.drop_index(name, false)?;
        }
        let zone = &portable_name(&self.ctx.define.convert.time_zone);
        let added = add_index_in_zone(&mut self.table, definition, zone)?;
        added.kind = kind.unwrap_or(added.kind);
        let mut index = added.clone();
        if let Some(partitions) = &self.table.partition {
            check_unique_key(&self.table, &index, partitions)?;
        }
        // Entries of different partitions must differ by their handles.
        if index.global && self.table.row_ids_repeat {
            self.rebuild();
        }
        index.id = IndexId(0);
        // The backfill checks the stored rows by the rules of this statement.
        for column in &mut index.expressions {
            column.change = Some(Box::new(self.column_change()));
        }
        self.job(JobKind::AddIndex { index: Box::new(index) });
        Ok(())
    }

    /// Whether a new index takes both the place and the name of one that was created for a foreign key.
    fn replaces_implicit_namesake(&self, new: &IndexDef) -> bool {
        let Some(old) = new.name.as_ref().and_then(|name| self.table.index(name)) else { return false };
        old.kind == IndexInfo::IMPLICIT
            && old.columns.len() <= new.parts.len()
            && old.columns.iter().zip(&new.parts).all(|(old, new)| match &new.key {
                ast::IndexPartKey::Column { name, length: None } => old.name.matches(name),
                _ => false,
            })
    }

    /// An index of the table as a job has to be given it once it was dropped.
    pub(super) fn to_add_again(&self, index: IndexInfo) -> IndexInfo {
        // Hidden columns go with the old index, and come again with the new one.
        let columns = index.columns.iter().filter_map(|part| self.table.column(part.name.lower()));
        let expressions = columns.filter(|column| column.hidden).cloned().collect();
        IndexInfo { id: IndexId(0), backfill_state: Some(0), expressions, ..index }
    }

    /// An index on other columns, too, is made anew without the one that goes.
    pub(super) fn take_from_index(&mut self, index: &CiName, column: &CiName) -> Result<(), DdlError> {
        let rest = self.table.index(index.lower()).map(|index| {
            let mut rest = index.clone();
            rest.columns.retain(|part| part.name != *column);
            let kept = index.columns.iter().enumerate().filter(|(_, part)| part.name != *column).enumerate();
            rest.descending =
                kept.filter(|(_, (old, _))| index.descending.contains(old)).map(|(new, _)| new).collect();
            self.to_add_again(rest)
        });
        self.drop_index(index.as_str(), false)?;
        if let Some(rest) = rest.filter(|rest| !rest.declared_columns().is_empty()) {
            let is_gone =
                |hidden: &&tidewater_catalog::ColumnInfo| self.table.column(hidden.name.lower()).is_none();
            let gone: Vec<_> = rest.expressions.iter().filter(is_gone).cloned().collect();
            self.table.columns.extend(gone);
            self.job(JobKind::AddIndex { index: Box::new(rest.clone()) });
            self.table.indices.push(rest);
        }
        Ok(())
    }

    pub(super) fn drop_index(&mut self, name: &str, if_exists: bool) -> Result<(), DdlError> {
        if name.eq_ignore_ascii_case("primary") && self.table.is_clustered() {
            self.rebuild();
        }
        let Some(index) = self.table.index(name) else { return self.missing(name, if_exists) };
        let name = index.name.clone();
        self.job(JobKind::DropIndex { name: name.clone(), index_id: None });
        drop_hidden_keys(&mut self.table, &name);
        self.table.indices.retain(|other| other.name != name);
        Ok(())
    }

    pub(super) fn alter_index(&mut self, name: &str, visible: bool) -> Result<(), DdlError> {
        if name.eq_ignore_ascii_case("primary") && !self.table.primary_key_columns().is_empty() {
            return if visible { Ok(()) } else { Err(refuse(ErrorCode::PkIndexCantBeInvisible, &[])) };
        }
        let Some(index) = self.table.index(name) else { return Err(no_such_key(name, &self.table)) };
        let name = index.name.clone();
        self.job(JobKind::AlterIndexVisibility { name: name.clone(), invisible: !visible });
        if let Some(index) = self.table.indices.iter_mut().find(|index| index.name == name) {
            index.invisible = !visible;
        }
        Ok(())
    }

    pub(super) fn rename_index(&mut self, from: &str, to: &str) -> Result<(), DdlError> {
        check_index_name(from)?;
        check_index_name(to)?;
        if self.table.index(from).is_none() {
            return Err(no_such_key(from, &self.table));
        }
        if !from.eq_ignore_ascii_case(to) && self.table.index(to).is_some() {
            return Err(reject(ErrorCode::DupKeyname, format!("Duplicate key name '{to}'")));
        }
        if let Some(index) = self.table.indices.iter_mut().find(|index| index.name.matches(from)) {
            let old = std::mem::replace(&mut index.name, CiName::new(to));
            rename_hidden_keys(&mut self.table, &old, &CiName::new(to));
        }
        self.job(JobKind::RenameIndex { from: CiName::new(from), to: CiName::new(to) });
        Ok(())
    }
}

fn first_nullable(table: &TableInfo, definition: &IndexDef) -> Option<String> {
    definition.parts.iter().find_map(|part| match &part.key {
        ast::IndexPartKey::Column { name, .. } => table
            .public_column(name)
            .filter(|column| !column.field_type.is_not_null())
            .map(|column| column.name.to_string()),
        ast::IndexPartKey::Expr(_) => None,
    })
}
