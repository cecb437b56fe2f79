//! The SQL layer over the memory engine: SQL files, and what they cannot say.

#[path = "session/accounts.rs"]
mod accounts;
#[path = "session/administration.rs"]
mod administration;
#[path = "session/advisor.rs"]
mod advisor;
#[path = "session/auto_columnar.rs"]
mod auto_columnar;
#[path = "session/auto_increment.rs"]
mod auto_increment;
#[path = "session/blockers.rs"]
mod blockers;
#[path = "session/branches.rs"]
mod branches;
#[path = "session/cached_tables.rs"]
mod cached_tables;
#[path = "session/causes.rs"]
mod causes;
#[path = "session/columnar.rs"]
mod columnar;
#[path = "session/comparisons.rs"]
mod comparisons;
#[path = "session/concurrency.rs"]
mod concurrency;
#[path = "session/definition_locks.rs"]
mod definition_locks;
#[path = "session/extreme_values.rs"]
mod extreme_values;
#[path = "session/first_rows.rs"]
mod first_rows;
#[path = "session/fixed_order.rs"]
mod fixed_order;
#[path = "session/foreign_keys.rs"]
mod foreign_keys;
#[path = "session/function_list.rs"]
mod function_list;
#[path = "session/garbage.rs"]
mod garbage;
#[path = "session/generated.rs"]
mod generated;
#[path = "session/grants.rs"]
mod grants;
#[path = "session/guards.rs"]
mod guards;
#[path = "session/harness.rs"]
mod harness;
#[path = "session/hints.rs"]
mod hints;
#[path = "session/interleavings.rs"]
mod interleavings;
#[path = "session/interrupted_alter.rs"]
mod interrupted_alter;
#[path = "session/interrupted_ddl.rs"]
mod interrupted_ddl;
#[path = "session/isolation.rs"]
mod isolation;
#[path = "session/join_reads.rs"]
mod join_reads;
#[path = "session/keyed_statements.rs"]
mod keyed_statements;
#[path = "session/kill.rs"]
mod kill;
#[path = "session/large_statements.rs"]
mod large_statements;
#[path = "session/leftover_state.rs"]
mod leftover_state;
#[path = "session/lifecycle.rs"]
mod lifecycle;
#[path = "session/load_atomicity.rs"]
mod load_atomicity;
#[path = "session/load_data.rs"]
mod load_data;
#[path = "session/long_statements.rs"]
mod long_statements;
#[path = "session/long_values.rs"]
mod long_values;
#[path = "session/lookups.rs"]
mod lookups;
#[path = "session/materialized_views.rs"]
mod materialized_views;
#[path = "session/merged_digits.rs"]
mod merged_digits;
#[path = "session/metadata_locks.rs"]
mod metadata_locks;
#[path = "session/missed_changes.rs"]
mod missed_changes;
#[path = "session/named_locks.rs"]
mod named_locks;
#[path = "session/nodes.rs"]
mod nodes;
#[path = "session/outages.rs"]
mod outages;
#[path = "session/outfile.rs"]
mod outfile;
#[path = "session/partition_exchange.rs"]
mod partition_exchange;
#[path = "session/phases.rs"]
mod phases;
#[path = "session/plan_dependencies.rs"]
mod plan_dependencies;
#[path = "session/plans.rs"]
mod plans;
#[path = "session/prefix_indexes.rs"]
mod prefix_indexes;
#[path = "session/program_loops.rs"]
mod program_loops;
#[path = "session/programs.rs"]
mod programs;
#[path = "session/propagation.rs"]
mod propagation;
#[path = "session/pushdown.rs"]
mod pushdown;
#[path = "session/random.rs"]
mod random;
#[path = "session/read_ahead.rs"]
mod read_ahead;
#[path = "session/rebuilds.rs"]
mod rebuilds;
#[path = "session/recorded_privileges.rs"]
mod recorded_privileges;
#[path = "session/resource_groups.rs"]
mod resource_groups;
#[path = "session/retried_statements.rs"]
mod retried_statements;
#[path = "session/row_locks.rs"]
mod row_locks;
#[path = "session/rows_read.rs"]
mod rows_read;
#[path = "session/rules.rs"]
mod rules;
#[path = "session/scan_order.rs"]
mod scan_order;
#[path = "session/schema_changes.rs"]
mod schema_changes;
#[path = "session/settings.rs"]
mod settings;
#[path = "session/shortcuts.rs"]
mod shortcuts;
#[path = "session/simulation.rs"]
mod simulation;
#[path = "session/slt.rs"]
mod slt;
#[path = "session/spilled_writes.rs"]
mod spilled_writes;
#[path = "session/staged_tables.rs"]
mod staged_tables;
#[path = "session/stale_owner.rs"]
mod stale_owner;
#[path = "session/standalone.rs"]
mod standalone;
#[path = "session/statistics.rs"]
mod statistics;
#[path = "session/steps.rs"]
mod steps;
#[path = "session/strict.rs"]
mod strict;
#[path = "session/system_tables.rs"]
mod system_tables;
#[path = "session/table_locks.rs"]
mod table_locks;
#[path = "session/tables.rs"]
mod tables;
#[path = "session/text_plans.rs"]
mod text_plans;
#[path = "session/transactional_ddl.rs"]
mod transactional_ddl;
#[path = "session/triggers.rs"]
mod triggers;
#[path = "session/tuning.rs"]
mod tuning;
#[path = "session/unique_keys.rs"]
mod unique_keys;
#[path = "session/upgrade.rs"]
mod upgrade;
#[path = "session/user_variables.rs"]
mod user_variables;
#[path = "session/view_names.rs"]
mod view_names;
#[path = "session/view_rewrite.rs"]
mod view_rewrite;
#[path = "session/views.rs"]
mod views;
#[path = "session/wide_rows.rs"]
mod wide_rows;
#[path = "session/workers.rs"]
mod workers;
#[path = "session/write_counts.rs"]
mod write_counts;
#[path = "session/write_fence.rs"]
mod write_fence;
#[path = "session/written_rows.rs"]
mod written_rows;

/// The server's allocator. These tests would spend about 8% of their time in the system's.
#[global_allocator]
static ALLOCATOR: tidewater_daemon::Allocator = tidewater_daemon::Allocator;
