//! Items for other Tidewater crates. They are not part of the stable API.

pub use crate::alter::plan_alter_in_transaction;
pub use crate::alter::plan_detach;
pub use crate::alter::{
    added_columns, destroys_values, discard_key, hide_new_keys, omit_hidden_keys, publish_keys,
};
pub use crate::backfill::layout as placing_layout;
pub use crate::branches::{
    BranchChange, ClonedTable, DatabaseClone, Source, change_branch, current_pins, has_base, refuse_on_branch,
};
pub use crate::define::{catalog_text, column_expression_text, default_inputs, drop_unused_keys, row_bytes};
pub use crate::definition_locks::DefinitionLock;
pub use crate::error::{NOT_ROLLED_BACK, job_state_name, mark_not_rolled_back};
pub use crate::members::versions::node_versions;
pub use crate::meta::automatic_replicas::{Automatic, AutomaticReplicas, Revision, choose_columnar_replicas};
pub use crate::meta::journal::{JournalStep, has_journal, read_journal};
pub use crate::meta::materialized_views::{alter_materialized_view, refresh_state};
pub use crate::meta::remainders::{due_remainder, forget_remainder, tables_with_remainders};
pub use crate::queue::{history_before, unfinished_jobs, until_jobs_end};
pub use crate::table_locks::extend_table_lock;
pub use crate::transaction::locks::until_deadlock;
pub use crate::transaction::{Checkpoint, PrivateSchema, SchemaTransaction, not_transactional};
