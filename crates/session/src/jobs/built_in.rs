//! The background jobs of a SQL node.

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, TryFutureExt};
use tidewater_analyze::AutoAnalyzer;
use tidewater_codec::TableId;
use tidewater_groups::TaskType;
use tidewater_schema::internal::{AutoColumnar, ConstraintRecovery};
use tidewater_schema::{ColumnarSync, PlacementSync, TtlScheduler};
use tidewater_tuning::GlobalBindings;
use tokio::runtime::Handle;

use super::Scope::{EveryNode, Owner};
use super::{Job, Schedule};
use crate::cache_reload;
use crate::database::Database;
use crate::error::{from_ddl, from_txn};
use crate::extensions::resource_groups::in_background;
use crate::programs::EventScheduler;
use crate::session::materialized_views::Scheduler;
use crate::session::{analyze, ttl};

pub(crate) fn start(database: &Arc<Database>) {
    let here = &Handle::current();
    // Two jobs, so that loading statistics does not delay the statements that wait for this node.
    if let Some(notices) = database.ddl().notices() {
        let on_notice = || Schedule::OnNotice { notices: notices.clone(), retry: cache_reload::RETRY_PAUSE };
        Job {
            name: "reload_settings",
            schedule: on_notice(),
            scope: EveryNode,
            run: |db, loaded| cache_reload::settings(db, loaded).boxed(),
        }
        .start(database, here);
        Job {
            name: "reload_statistics",
            schedule: on_notice(),
            scope: EveryNode,
            run: |db, loaded| cache_reload::statistics_and_requests(db, loaded).boxed(),
        }
        .start(database, here);
        Job::<()> {
            name: "cluster_version",
            schedule: Schedule::Every(crate::upgrade::REFRESH_INTERVAL),
            scope: EveryNode,
            run: |db, _| crate::upgrade::refresh(db).map_ok(drop).boxed(),
        }
        .start(database, here);
        if tidewater_disk::internal::encryption::is_active() {
            Job::<()> {
                name: "encryption_status",
                schedule: Schedule::Every(crate::encryption::REFRESH_INTERVAL),
                scope: EveryNode,
                run: |db, _| crate::encryption::refresh(db).boxed(),
            }
            .start(database, here);
        }
    }
    Job::<()> {
        name: "gc_safe_point",
        schedule: Schedule::Renewal { interval: Duration::from_secs(60), retry: Duration::from_secs(5) },
        scope: EveryNode,
        run: |db, _| tidewater_schema::claim_versions(&db.services).map_err(|error| from_txn(&error)).boxed(),
    }
    .start(database, here);
    Job::<EventScheduler> {
        name: "event_scheduler",
        schedule: Schedule::Every(EventScheduler::INTERVAL),
        scope: Owner,
        run: |db, events| async { events.run_round(db) }.map(Ok).boxed(),
    }
    .start(database, here);
    Job::<TtlScheduler> {
        name: "ttl",
        schedule: Schedule::Every(TtlScheduler::INTERVAL),
        scope: Owner,
        run: |db, tables| {
            in_background(
                db,
                TaskType::OTHER,
                async { tables.round(&db.services, &mut ttl::Host::new(db)).await }.boxed(),
            )
        },
    }
    .start(database, here);
    // Only the owner sends rules, but a node must notice that it has ceased to be the owner.
    Job::<PlacementSync> {
        name: "placement_rules",
        schedule: Schedule::Every(PlacementSync::INTERVAL),
        scope: EveryNode,
        run: |db, rules| rules.round(&db.services).boxed(),
    }
    .start(database, here);
    Job::<ColumnarSync> {
        name: "columnar_replicas",
        schedule: Schedule::OnSchemaChange {
            changes: database.ddl().schema_changes(),
            pause: ColumnarSync::pause,
            retry: ColumnarSync::INTERVAL,
        },
        scope: EveryNode,
        run: |db, replicas| replicas.round(&db.services).boxed(),
    }
    .start(database, here);
    Job::<Scheduler> {
        name: "materialized_views",
        schedule: Schedule::OnSchemaChange {
            changes: database.ddl().schema_changes(),
            pause: Scheduler::pause,
            retry: Scheduler::INTERVAL,
        },
        scope: Owner,
        run: |db, views| views.round(db).boxed(),
    }
    .start(database, here);
    Job::<()> {
        name: "branch_expiry",
        schedule: Schedule::OnSchemaChange {
            changes: database.ddl().schema_changes(),
            pause: tidewater_schema::internal::until_next_expiry,
            retry: Duration::from_secs(5),
        },
        scope: Owner,
        run: |db, _| crate::statements::accounts::expire_branches(db).boxed(),
    }
    .start(database, here);
    Job::<ConstraintRecovery> {
        name: "constraint_validation",
        schedule: Schedule::Every(ConstraintRecovery::INTERVAL),
        scope: EveryNode,
        run: |db, constraints| constraints.round(&db.services),
    }
    .start(database, here);
    Job::<()> {
        name: "recorders",
        schedule: Schedule::Every(tidewater_observe::TICK_INTERVAL),
        scope: EveryNode,
        run: |db, _| {
            async {
                db.recorders.tick();
                db.plans.publish_metrics();
            }
            .map(Ok)
            .boxed()
        },
    }
    .start(database, here);
    Job::<()> {
        name: "dropped_tables",
        schedule: Schedule::Every(Duration::from_secs(60)),
        scope: EveryNode,
        run: |db, _| async { forget_dropped_tables(db) }.map(Ok).boxed(),
    }
    .start(database, here);
    if let Some(compute) = &database.services.compute {
        Job {
            name: "auto_analyze",
            schedule: Schedule::Every(AutoAnalyzer::INTERVAL),
            scope: EveryNode,
            run: |db, analyzer| in_background(db, TaskType::STATISTICS, analyze::round(analyzer, db).boxed()),
        }
        .start(database, compute);
        Job::<AutoColumnar> {
            name: "auto_columnar",
            schedule: Schedule::Every(AutoColumnar::INTERVAL),
            scope: EveryNode,
            run: |db, replicas| {
                let scans = tidewater_observe::internal::scans(&db.recorders);
                replicas.round(&db.services, scans, db.may_have_older_nodes())
            },
        }
        .start(database, here);
        Job::<()> {
            name: "capture_bindings",
            schedule: Schedule::Every(Duration::from_secs(10)),
            scope: EveryNode,
            run: |db, _| GlobalBindings::capture_if_enabled(&db.services).boxed(),
        }
        .start(database, compute);
        Job::<()> {
            name: "update_times",
            schedule: Schedule::Every(AutoAnalyzer::INTERVAL),
            scope: EveryNode,
            run: |db, _| db.update_times.publish(db.ddl()).map_err(from_ddl).boxed(),
        }
        .start(database, here);
    }
    if database.options.gc {
        Job::<()> {
            name: "gc",
            schedule: Schedule::Configured(tidewater_schema::gc_interval),
            scope: Owner,
            run: |db, _| {
                in_background(
                    db,
                    TaskType::OTHER,
                    Box::pin(tidewater_schema::internal::start_collection(&db.services)),
                )
                .map_ok(|ranges| ranges.into_iter().for_each(|range| db.views.record_deleted_range(range)))
                .and_then(|()| db.stats.release_dropped(&db.services))
                .boxed()
            },
        }
        .start(database, here);
    }
}

/// Frees what this node keeps in memory for tables and sequences that no longer exist.
fn forget_dropped_tables(database: &Database) {
    // A schema taken in advance could lack a sequence that has just been used, which would lose its reservation.
    let exists = |table: TableId| database.schema().table_by_id(table).is_some();
    database.services.sequences.retain(exists);
    database.locks.cached_tables().retain(exists);
    database.stats.retain_provisional(exists);
}
