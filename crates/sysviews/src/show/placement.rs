//! SHOW PLACEMENT and its kin: what policies ask for, and how far the regions are from it.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_accounts::Rights;
use tidewater_catalog::{CiName, DbInfo, PlacementPolicy, Replicas, TableInfo, quote_identifier};
use tidewater_codec::{PhysicalTableId, physical_key};
use tidewater_parser::ast::{Ident, ObjectName};
use tidewater_proto::metapb;
use tidewater_statement::StatementContext;
use tidewater_types::{Datum, ErrorCode, SqlError};

use super::Table;
use crate::cells::text;
use crate::{Row, Source};

const COLUMNS: &[&str] = &["Target", "Placement", "Scheduling_State"];

/// How far regions are, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    /// The stores that the policy asks for are not there.
    Pending,
    InProgress,
    Scheduled,
}

/// Looks at the cluster for one statement.
struct Survey<'a> {
    source: &'a Source,
    stores: Vec<metapb::Store>,
}

pub(super) fn create(source: &Source, name: &Ident) -> Result<Table, SqlError> {
    let policy = source.schema.policy(&name.as_str().into());
    let policy =
        policy.ok_or_else(|| SqlError::with(ErrorCode::PlacementPolicyNotExists, &[&name.as_str()]))?;
    let sql = format!("CREATE PLACEMENT POLICY {} {policy}", quote_identifier(policy.name.as_str(), '`'));
    Ok(Table::of_text(&["Policy", "Create Policy"], vec![vec![text(policy.name.as_str()), text(sql)]]))
}

pub(super) async fn labels(source: &Source) -> Result<Table, SqlError> {
    let mut values: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for label in Survey::new(source).await?.stores.into_iter().flat_map(|store| store.labels) {
        values.entry(label.key).or_default().insert(label.value);
    }
    let row = |(key, values): (String, BTreeSet<String>)| {
        let values: Vec<_> = values.iter().map(|value| format!("{value:?}")).collect();
        vec![text(key), text(format!("[{}]", values.join(", ")))]
    };
    Ok(Table::of_text(&["Key", "Values"], values.into_iter().map(row).collect()))
}

pub(super) async fn all(source: &Source) -> Result<Table, SqlError> {
    let (survey, schema) = (Survey::new(source).await?, &source.schema);
    let of_policy = |policy: &PlacementPolicy| {
        vec![text(format!("POLICY {}", policy.name)), text(policy.to_string()), Datum::Null]
    };
    let mut rows: Vec<Row> = schema.policies().map(of_policy).collect();
    let databases =
        || schema.databases().filter(|database| source.privileges.sees_database(database.name.lower()));
    for database in databases() {
        rows.extend(survey.database(database).await?);
    }
    for home in databases() {
        for table in schema.tables(home.name.lower()) {
            if source.privileges.sees_table(home.name.lower(), table.name.lower()) {
                rows.extend(survey.table(home.name.as_str(), table, None).await?);
                for partition in table.partitions().iter() {
                    rows.extend(survey.table(home.name.as_str(), table, Some(partition)).await?);
                }
            }
        }
    }
    Ok(Table::of_text(COLUMNS, rows))
}

pub(super) async fn of_database(
    cx: &StatementContext,
    source: &Source,
    name: &Ident,
) -> Result<Table, SqlError> {
    let database = cx.known_database(&source.schema, Some(name.as_str()))?;
    Ok(Table::of_text(COLUMNS, Vec::from_iter(Survey::new(source).await?.database(&database).await?)))
}

pub(super) async fn of_table(
    cx: &StatementContext,
    source: &Source,
    name: &ObjectName,
    partition: Option<&Ident>,
) -> Result<Table, SqlError> {
    let home = cx.database_name(name.schema.as_deref())?;
    if !source.privileges.sees_table(&home.to_lowercase(), &name.name.lower()) {
        source.privileges.check_table(&home, &name.name, Rights::SELECT, "SHOW")?;
    }
    let (home, table) = cx.known_table(&source.schema, name)?;
    table.named_partitions(partition.map(Ident::as_str))?;
    let mut partitions = table.partitions().iter();
    let partition = partition.and_then(|name| partitions.find(|own| own.name.matches(name)));
    Ok(Table::of_text(
        COLUMNS,
        Vec::from_iter(Survey::new(source).await?.table(&home, &table, partition).await?),
    ))
}

impl<'a> Survey<'a> {
    async fn new(source: &'a Source) -> Result<Self, SqlError> {
        let stores = crate::cluster::stores(&source.node.services)
            .await?
            .into_iter()
            .filter_map(|answer| answer.store)
            .collect();
        Ok(Survey { source, stores })
    }

    async fn database(&self, database: &DbInfo) -> Result<Option<Row>, SqlError> {
        let parts = self.source.schema.tables(database.name.lower()).flat_map(|table| table.placed_parts());
        let parts: Vec<_> = parts.collect();
        self.row(format!("DATABASE {}", database.name), database.placement_policy.as_ref(), parts).await
    }

    async fn table(
        &self,
        home: &str,
        table: &TableInfo,
        partition: Option<&tidewater_catalog::PartitionDefinition>,
    ) -> Result<Option<Row>, SqlError> {
        let target = format!("TABLE {home}.{}", table.name);
        let Some(partition) = partition else {
            let parts: Vec<_> = table.placed_parts().collect();
            return self.row(target, table.placement_policy.as_ref(), parts).await;
        };
        let policy = partition.placement_policy.as_ref().or(table.placement_policy.as_ref());
        let parts = Vec::from_iter(policy.map(|policy| (partition.id, policy)));
        self.row(format!("{target} PARTITION {}", partition.name), policy, parts).await
    }

    async fn row(
        &self,
        target: String,
        policy: Option<&CiName>,
        parts: Vec<(PhysicalTableId, &CiName)>,
    ) -> Result<Option<Row>, SqlError> {
        let schema = &self.source.schema;
        let Some(policy) = policy.and_then(|name| schema.policy(name)) else { return Ok(None) };
        let mut state = State::Scheduled;
        for (id, name) in parts {
            let wanted = schema.policy(name).and_then(|policy| policy.replicas().ok()).unwrap_or_default();
            state = state.min(self.state(id, wanted).await?);
        }
        let state = match state {
            State::Pending => "PENDING",
            State::InProgress => "INPROGRESS",
            State::Scheduled => "SCHEDULED",
        };
        Ok(Some(vec![text(target), text(policy.to_string()), text(state)]))
    }

    async fn state(&self, id: PhysicalTableId, wanted: Vec<Replicas>) -> Result<State, SqlError> {
        let seats: Vec<&Replicas> =
            wanted.iter().flat_map(|own| std::iter::repeat_n(own, own.count as usize)).collect();
        if !can_fill(seats.len(), self.stores.len(), &|seat, store| accepts(seats[seat], &self.stores[store]))
        {
            return Ok(State::Pending);
        }
        let regions =
            crate::cluster::regions(&self.source.node.services, &physical_key::table_range(id)).await?;
        let is_placed = |region: &metapb::Region| {
            let fits = |seat: usize, peer: usize| {
                let (seat, peer) = (seats[seat], &region.peers[peer]);
                seat.are_learners == (peer.role() == metapb::PeerRole::Learner)
                    && self.stores.iter().any(|store| store.id == peer.store_id && accepts(seat, store))
            };
            region.peers.len() == seats.len() && can_fill(seats.len(), seats.len(), &fits)
        };
        let are_placed = regions.iter().filter_map(|found| found.region.as_ref()).all(is_placed);
        Ok(if are_placed { State::Scheduled } else { State::InProgress })
    }
}

fn accepts(replicas: &Replicas, store: &metapb::Store) -> bool {
    let has = |(key, value): &(String, String)| {
        store.labels.iter().any(|own| own.key == *key && own.value == *value)
    };
    replicas.required.iter().all(has) && !replicas.forbidden.iter().any(has)
}

/// Whether each seat can have a candidate of its own: a bipartite matching by augmenting paths.
fn can_fill(seats: usize, candidates: usize, fits: &dyn Fn(usize, usize) -> bool) -> bool {
    fn fill(
        seat: usize,
        taken: &mut [Option<usize>],
        seen: &mut [bool],
        fits: &dyn Fn(usize, usize) -> bool,
    ) -> bool {
        (0..taken.len()).any(|candidate| {
            let is_free = fits(seat, candidate)
                && !std::mem::replace(&mut seen[candidate], true)
                && taken[candidate].is_none_or(|other| fill(other, taken, seen, fits));
            if is_free {
                taken[candidate] = Some(seat);
            }
            is_free
        })
    }
    let mut taken = vec![None; candidates];
    (0..seats).all(|seat| fill(seat, &mut taken, &mut vec![false; candidates], fits))
}
