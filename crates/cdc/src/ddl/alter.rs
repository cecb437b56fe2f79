//! The ALTER TABLE clauses between two versions of a table.

use tidewater_catalog::{
    CiName, ColumnInfo, DefaultValue, ForeignKeyInfo, IndexInfo, Job, JobKind, TableInfo,
};
use tidewater_codec::IndexId;
use tidewater_ddl::internal::default_inputs;
use tidewater_portable::internal::{
    is_recollated_in_place, may_round_time, may_use_zone, with_inputs, zerofill_width,
};
use tidewater_types::{Collation, FieldType, TypeCode};

use super::{checks, default_charset, quoted};

pub(super) struct Alteration<'t> {
    old: &'t TableInfo,
    new: &'t TableInfo,
    /// Each new column, with the old one whose values it has.
    columns: Vec<(Option<&'t ColumnInfo>, &'t ColumnInfo)>,
    /// The changes of a rebuild that ends with this version.
    rebuild: Option<&'t [JobKind]>,
}

impl<'t> Alteration<'t> {
    /// `jobs` is empty unless the table's storage was replaced.
    pub(super) fn new(old: &'t TableInfo, new: &'t TableInfo, jobs: &'t [Job]) -> Self {
        let rebuild = jobs.iter().filter(|job| job.table_id == old.id).find_map(|job| rebuild_of(&job.kind));
        let source = |column: &ColumnInfo| {
            // A column gets a new ID when its values are converted, by a rebuild or through a hidden column.
            let planned = rebuild.and_then(|(planned, _)| planned.column(column.name.lower()));
            let mut source = old.column_by_id(planned.map_or(column.id, |planned| planned.id))?;
            if source.hidden {
                source = old.column(source.dependencies.as_ref()?.keys().next()?)?;
            }
            // MySQL cannot turn a virtual column into a stored one.
            (source.state.is_public() && source.is_virtual_generated() == column.is_virtual_generated())
                .then_some(source)
        };
        let columns = new.public_columns().map(|column| (source(column), column)).collect();
        Self { old, new, columns, rebuild: rebuild.map(|(_, changes)| changes) }
    }

    /// Whether a replica could compute other rows than this server has, so that it must receive them all.
    /// `stored` are the two versions before they were made portable, in which a vector differs from a blob.
    pub(super) fn needs_reload(&self, stored: [&TableInfo; 2]) -> bool {
        let is_vector = |table: &TableInfo, column: &ColumnInfo| {
            table.column_by_id(column.id).is_some_and(|column| column.field_type.is_vector())
        };
        let may_differ = |source: &ColumnInfo, column: &ColumnInfo| {
            is_vector(stored[0], source) != is_vector(stored[1], column)
                || !converts_alike(&source.field_type, &column.field_type)
        };
        let removes_rows = |kind: &JobKind| {
            matches!(kind, JobKind::DropPartitions { .. } | JobKind::TruncatePartitions { .. })
        };
        self.rebuild.is_some_and(|changes| changes.iter().any(removes_rows))
            || self
                .new
                .public_columns()
                .any(|column| column.generated_stored && self.may_compute_otherwise(column))
            || self.columns.iter().any(|(source, column)| match (source, column.default()) {
                (Some(source), DefaultValue::AutoIncrement) => {
                    (self.rebuild.is_some() && !source.is_auto_increment()) || may_differ(source, column)
                }
                (Some(source), _) => !column.is_virtual_generated() && may_differ(source, column),
                (None, DefaultValue::AutoIncrement) => true,
                (None, DefaultValue::Expression(_) | DefaultValue::CurrentTimestamp) => {
                    with_initial_value(column).is_none()
                }
                (None, _) => false,
            })
    }

    /// Whether a replica could keep a stored generated column that this server has computed, or compute it
    /// under other settings. The logged statement has neither the time zone nor the `sql_mode` of the
    /// original.
    fn may_compute_otherwise(&self, column: &ColumnInfo) -> bool {
        let mut is_changed = false;
        for own in with_inputs(self.new, vec![column]) {
            let pair = self.columns.iter().find(|(_, new)| new.id == own.id);
            let Some(source) = pair.and_then(|(source, _)| *source) else {
                is_changed = true;
                continue;
            };
            let (from, to) = (&source.field_type, &own.field_type);
            let is_in_place = is_recollated_in_place(from.collation, to.collation)
                || zerofill_width(from) != zerofill_width(to);
            if is_in_place && own.id != column.id {
                return true;
            }
            is_changed |= shape(from) != shape(to) || source.generated_expr != own.generated_expr;
        }
        (is_changed && may_use_zone(self.new, column))
            || ((is_changed || self.rebuild.is_some()) && may_round_time(self.new, column))
    }

    /// Returns the clauses of up to five consecutive statements. Other tables have foreign keys to the `referenced`
    /// columns.
    pub(super) fn clauses(&self, database: &str, referenced: &[&CiName]) -> [Vec<String>; 5] {
        let (Self { old, new, .. }, [mut first, mut main, mut last]) = (self, [const { Vec::new() }; 3]);
        let renamed = self.renamed_key_columns(referenced);
        self.column_clauses(&renamed, &mut main, &mut last);
        self.index_clauses(&mut main, &mut last);
        let lacks_key = |table: &TableInfo, key: &ForeignKeyInfo| {
            table.foreign_keys.iter().all(|other| other.id != key.id || is_respelled(other, key))
        };
        for key in old.foreign_keys.iter().filter(|key| lacks_key(new, key)) {
            first.push(format!("DROP FOREIGN KEY {}", quoted(&key.name)));
        }
        for key in new.foreign_keys.iter().filter(|key| lacks_key(old, key)) {
            last.push(format!("ADD {}", key.clause(database)));
        }
        let (dropped, added) = checks::compare(old, new, &|name| self.is_rebound(name));
        first.extend(dropped);
        last.extend(added);
        main.extend(
            (old.default_collation() != new.default_collation())
                .then(|| default_charset(new.default_collation())),
        );
        main.extend((old.comment != new.comment).then(|| new.comment_clause()));
        main.extend(
            (old.auto_inc_id != new.auto_inc_id)
                .then(|| format!("AUTO_INCREMENT={}", new.auto_inc_id.cast_unsigned())),
        );
        let renames =
            renamed.iter().map(|(from, to)| format!("RENAME COLUMN {} TO {}", quoted(from), quoted(to)));
        [first, renames.collect(), main, last, self.visibility_clauses()]
    }

    /// The old and new names of the columns of foreign keys that can be renamed ahead of the other changes. MySQL
    /// refuses such a rename in a statement that copies the table.
    fn renamed_key_columns(&self, referenced: &[&CiName]) -> Vec<(&'t CiName, &'t CiName)> {
        let old = self.old;
        let names = self.columns.iter().filter_map(|&(source, column)| Some((&source?.name, &column.name)));
        let is_in_key = |name: &CiName| {
            referenced.contains(&name) || old.foreign_keys.iter().any(|key| key.columns.contains(name))
        };
        // A column that is being converted also lists its source as a dependency.
        let is_read = |name: &CiName| {
            old.columns.iter().any(|column| {
                let mut inputs = column.dependencies.iter().filter(|_| column.is_generated());
                inputs.any(|inputs| inputs.contains_key(name.lower()))
                    || default_inputs(column).iter().any(|input| name.matches(input))
            })
        };
        names
            .filter(|(from, to)| old.column(to.lower()).is_none() && is_in_key(from) && !is_read(from))
            .collect()
    }

    /// Whether a name in an expression no longer stands for the same column, although the text may be unchanged.
    fn is_rebound(&self, name: &str) -> bool {
        let old = self.old.public_column(name);
        old.is_some_and(|old| self.successor(old).is_none_or(|new| new.name != old.name))
    }

    fn reads_rebound(&self, column: &ColumnInfo) -> bool {
        column.dependencies.iter().flatten().any(|(name, _)| self.is_rebound(name))
    }

    /// MySQL ignores a change of visibility when one statement drops and adds an otherwise equal index.
    fn visibility_clauses(&self) -> Vec<String> {
        let changes = |index: &&IndexInfo| {
            let mut predecessors =
                self.old.indices.iter().filter(|old| old.id == index.id || old.name == index.name);
            predecessors.any(|old| old.invisible != index.invisible)
        };
        let clauses = self.new.indices.iter().filter(changes).map(|index| {
            format!(
                "ALTER INDEX {} {}",
                quoted(&index.name),
                if index.invisible { "INVISIBLE" } else { "VISIBLE" }
            )
        });
        let clauses = clauses.collect::<Vec<_>>().join(", ");
        match clauses.as_str() {
            "" => Vec::new(),
            // MariaDB has no invisible indexes and skips the comment, unless a name could end it early.
            text if text.contains("*/") || text.contains("/*") => vec![clauses],
            text => vec![format!("/*!80000 {text} */")],
        }
    }

    fn column_clauses(&self, renamed: &[(&CiName, &CiName)], main: &mut Vec<String>, last: &mut Vec<String>) {
        let (mut unplaced, dropped): (Vec<_>, Vec<_>) =
            self.old.public_columns().partition(|column| self.successor(column).is_some());
        main.extend(dropped.iter().map(|column| format!("DROP COLUMN {}", quoted(&column.name))));
        let mut place = " FIRST".to_owned();
        for &(source, column) in &self.columns {
            let definition = column.clause();
            if let Some(source) = source {
                let stays = unplaced.first().is_some_and(|next| next.id == source.id);
                unplaced.retain(|other| other.id != source.id);
                let is_renamed = renamed.iter().any(|(from, _)| **from == source.name);
                let name = if is_renamed { &column.name } else { &source.name };
                let before = ColumnInfo { name: name.clone(), ..source.clone() };
                if !stays || before.clause() != definition || self.reads_rebound(source) {
                    main.push(format!(
                        "CHANGE COLUMN {} {definition}{}",
                        quoted(name),
                        if stays { "" } else { &place }
                    ));
                }
            } else {
                let initial =
                    with_initial_value(column).map_or_else(|| definition.clone(), |initial| initial.clause());
                main.push(format!("ADD COLUMN {initial}{place}"));
                last.extend((initial != definition).then(|| format!("MODIFY COLUMN {definition}")));
            }
            place = format!(" AFTER {}", quoted(&column.name));
        }
    }

    fn index_clauses(&self, main: &mut Vec<String>, last: &mut Vec<String>) {
        let (mut added, mut renames) = (indexes(self.new), Vec::new());
        for mut index in indexes(self.old) {
            let mut keeps_columns = true;
            for part in &mut index.columns {
                let Some(old) = self.old.column(part.name.lower()) else { continue };
                match self.successor(old) {
                    _ if old.hidden => keeps_columns &= !self.reads_rebound(old),
                    Some(column) => part.name = column.name.clone(),
                    None => keeps_columns = false,
                }
            }
            let is_same = |other: &IndexInfo| {
                let renamed =
                    IndexInfo { name: other.name.clone(), invisible: other.invisible, ..index.clone() };
                (other.id == index.id || other.name == index.name)
                    && index_clause(self.old, &renamed) == index_clause(self.new, other)
            };
            match added.iter().position(is_same).filter(|_| keeps_columns).map(|same| added.remove(same)) {
                Some(same) if same.name == index.name => {}
                Some(same) => renames.push((index.name, same.name)),
                None if index.primary => main.push("DROP PRIMARY KEY".to_owned()),
                None => main.push(format!("DROP INDEX {}", quoted(&index.name))),
            }
        }
        // InnoDB in MySQL 8.4.2 can corrupt a table if one statement renames an index and adds or drops columns.
        let frees_name = renames.iter().any(|(from, _)| added.iter().any(|index| index.name == *from));
        let clauses =
            renames.iter().map(|(from, to)| format!("RENAME INDEX {} TO {}", quoted(from), quoted(to)));
        if frees_name { &mut *main } else { last }.extend(clauses);
        main.extend(added.iter().map(|index| format!("ADD {}", index_clause(self.new, index))));
    }

    fn successor(&self, old: &ColumnInfo) -> Option<&'t ColumnInfo> {
        self.columns
            .iter()
            .find(|(source, _)| source.is_some_and(|source| source.id == old.id))
            .map(|(_, column)| *column)
    }
}

/// Whether a conversion is known to give the same values on a replica. The others depend on the session, or on how a
/// server rounds, parses, pads or formats.
fn converts_alike(from: &FieldType, to: &FieldType) -> bool {
    use TypeCode as T;
    // The servers replace NULL by different values.
    if matches!(to.code, T::Timestamp | T::Enum) && to.is_not_null() && !from.is_not_null() {
        return false;
    }
    if shape(from) == shape(to) {
        return true;
    }
    let is_list = matches!(to.code, T::Enum | T::Set);
    let is_approximate = matches!(to.code, T::Float | T::Double);
    let takes_numbers = to.is_integer() || to.code == T::NewDecimal || is_approximate || to.is_string();
    match from.code {
        _ if from.is_integer() => takes_numbers,
        // MySQL limits a decimal to the signed range.
        T::NewDecimal => takes_numbers && !(to.code == T::LongLong && to.is_unsigned()),
        // MySQL does not apply a new precision to the stored values.
        T::Float | T::Double => is_approximate && to.decimals < 0 && from.is_unsigned() == to.is_unsigned(),
        T::Date | T::DateTime | T::Duration if to.is_string() => true,
        T::Date | T::DateTime | T::Duration | T::Timestamp => from.code == to.code && from.fsp() <= to.fsp(),
        T::Enum | T::Set => is_list || to.is_string(),
        T::Bit | T::Year | T::Json | T::Geometry => from.code == to.code,
        _ => from.is_string() && (is_list || (to.is_string() && copies_string_alike(from, to))),
    }
}

fn shape(own: &FieldType) -> (TypeCode, i32, i32, Collation, bool) {
    (own.code, own.length, own.decimals, own.collation, own.is_unsigned())
}

/// MySQL pads a CHAR with spaces when it becomes BINARY, and cuts a value that is too long for a TEXT elsewhere.
fn copies_string_alike(from: &FieldType, to: &FieldType) -> bool {
    let bytes_max = |own: &FieldType| {
        if own.is_blob() { FieldType::new(own.code).length } else { own.length.saturating_mul(4) }
    };
    let pads = from.is_text() && to.is_binary_string() && to.code == TypeCode::String;
    let may_cut = to.is_blob() && bytes_max(to) < bytes_max(from);
    !pads && !may_cut
}

/// Whether two versions of a foreign key name their parent in different case, which is another table for MySQL.
fn is_respelled(old: &ForeignKeyInfo, new: &ForeignKeyInfo) -> bool {
    (&old.ref_schema, &old.ref_table) == (&new.ref_schema, &new.ref_table)
        && (old.ref_schema.as_str(), old.ref_table.as_str())
            != (new.ref_schema.as_str(), new.ref_table.as_str())
}

fn rebuild_of(kind: &JobKind) -> Option<(&TableInfo, &[JobKind])> {
    match kind {
        JobKind::RebuildTable { table, changes, .. } => Some((table, changes)),
        JobKind::MultiSchemaChange { changes } => {
            rebuild_of(&changes.iter().find(|part| !part.state.is_final())?.kind)
        }
        _ => None,
    }
}

/// A new column with the value of the existing rows as its default, such as the time at which it was added.
fn with_initial_value(column: &ColumnInfo) -> Option<ColumnInfo> {
    let has_value = column.origin_default.is_some() || column.origin_default_bytes.is_some();
    let takes_literal = !column.field_type.is_blob() && column.field_type.code != TypeCode::Json;
    (has_value && takes_literal && column.default() != DefaultValue::Missing).then(|| ColumnInfo {
        default_value: column.origin_default.clone(),
        default_bytes: column.origin_default_bytes.clone(),
        default_is_expr: false,
        ..column.clone()
    })
}

/// All indexes, including an integer primary key.
fn indexes(table: &TableInfo) -> Vec<IndexInfo> {
    let primary = |column: &ColumnInfo| {
        IndexInfo::new(IndexId(0), "PRIMARY", [(column.name.as_str(), column.offset)]).primary()
    };
    table.handle_column().map(primary).into_iter().chain(table.indices.iter().cloned()).collect()
}

fn index_clause(table: &TableInfo, index: &IndexInfo) -> String {
    let mut clause = index.clause(table);
    // Whether an added primary key is clustered is left to the replica.
    if index.primary
        && let Some(at) = clause.rfind(" /*T![clustered_index]")
    {
        clause.truncate(at);
    }
    clause
}
