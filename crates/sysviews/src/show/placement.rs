//! SHOW PLACEMENT and its kin: what policies ask for, and how far the regions are from it.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_accounts::Rights;
use tidewater_catalog::{CiName, DbInfo, PlacementPolicy, Replicas, TableInfo, quote_identifier};
use tidewater_codec::{PhysicalTableId, physical_key};
use tidewater_parser::ast::{Ident, ObjectName};
use tidewater_proto::{metapb, pdpb};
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
    stores: Stores,
}

struct Stores {
    /// Those that can hold replicas: not leaving, destroyed or lost.
    usable: Vec<metapb::Store>,
    /// The IDs of all columnar stores.
    columnar: BTreeSet<u64>,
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
    let stores = crate::cluster::stores(&source.node.services).await?;
    for label in stores.into_iter().filter_map(|found| found.store).flat_map(|store| store.labels) {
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
        let stores = Stores::new(crate::cluster::stores(&source.node.services).await?);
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
            let Some(policy) = schema.policy(name) else { continue };
            state = state.min(self.state(id, policy).await?);
        }
        let state = match state {
            State::Pending => "PENDING",
            State::InProgress => "INPROGRESS",
            State::Scheduled => "SCHEDULED",
        };
        Ok(Some(vec![text(target), text(policy.to_string()), text(state)]))
    }

    async fn state(&self, id: PhysicalTableId, policy: &PlacementPolicy) -> Result<State, SqlError> {
        let wanted = policy.replicas().unwrap_or_default();
        let seats: Vec<&Replicas> =
            wanted.iter().flat_map(|own| std::iter::repeat_n(own, own.count as usize)).collect();
        if !self.stores.suffice(&seats) {
            return Ok(State::Pending);
        }
        let regions =
            crate::cluster::regions(&self.source.node.services, &physical_key::table_range(id)).await?;
        let is_placed = |found: &pdpb::Region| self.stores.is_placed(found, &seats, policy.places_leader());
        let are_placed = !regions.is_empty() && regions.iter().all(is_placed);
        Ok(if are_placed { State::Scheduled } else { State::InProgress })
    }
}

impl Stores {
    fn new(mut all: Vec<pdpb::GetStoreResponse>) -> Self {
        let stores = all.iter().filter_map(|found| found.store.as_ref());
        let columnar = stores.filter(|store| is_columnar(store)).map(|store| store.id).collect();
        all.retain(|found| found.statistics.is_none_or(|statistics| !statistics.is_lost));
        let stays =
            |store: &metapb::Store| store.state() == metapb::StoreState::Up && !store.physically_destroyed;
        Self { usable: all.into_iter().filter_map(|found| found.store).filter(stays).collect(), columnar }
    }

    fn suffice(&self, seats: &[&Replicas]) -> bool {
        can_fill(seats.len(), self.usable.len(), &|seat, store| accepts(seats[seat], &self.usable[store]))
    }

    /// Whether each seat has a working replica and none is left over. If `places_leader`, the first is the leader's.
    fn is_placed(&self, found: &pdpb::Region, seats: &[&Replicas], places_leader: bool) -> bool {
        let Some(region) = &found.region else { return false };
        let down = found.down_peers.iter().filter_map(|down| down.peer.as_ref());
        let lagging: Vec<u64> = down.chain(&found.pending_peers).map(|peer| peer.id).collect();
        let fits = |seat: usize, peer: usize| {
            let (must_lead, seat, peer) = (places_leader && seat == 0, seats[seat], &region.peers[peer]);
            seat.are_learners == (peer.role() == metapb::PeerRole::Learner)
                && !lagging.contains(&peer.id)
                && (!must_lead || found.leader.is_some_and(|leader| leader.id == peer.id))
                && self.usable.iter().any(|store| store.id == peer.store_id && accepts(seat, store))
        };
        // Columnar replicas have rules of their own, beside the policy.
        let row_replicas = region.peers.iter().filter(|peer| !self.columnar.contains(&peer.store_id)).count();
        row_replicas == seats.iter().filter(|seat| !wants_columnar(seat)).count()
            && can_fill(seats.len(), region.peers.len(), &fits)
    }
}

fn accepts(replicas: &Replicas, store: &metapb::Store) -> bool {
    let has = |(key, value): &(String, String)| {
        store.labels.iter().any(|own| own.key == *key && own.value == *value)
    };
    (wants_columnar(replicas) || !is_columnar(store))
        && replicas.required.iter().all(has)
        && !replicas.forbidden.iter().any(has)
}

fn wants_columnar(replicas: &Replicas) -> bool {
    replicas.are_learners && replicas.required.iter().any(|(key, value)| is_columnar_label(key, value))
}

fn is_columnar(store: &metapb::Store) -> bool {
    store.labels.iter().any(|label| is_columnar_label(&label.key, &label.value))
}

fn is_columnar_label(key: &str, value: &str) -> bool {
    key == "engine" && matches!(value, "tiflash" | "columnar")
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Stores 1 and 2 have the disks `ssd` and `hdd`, and store 3 is columnar.
    fn stores(change: fn(&mut pdpb::GetStoreResponse)) -> Stores {
        let store = |(id, key, value): (u64, &str, &str)| {
            let labels = vec![metapb::StoreLabel { key: key.to_owned(), value: value.to_owned() }];
            let store = Some(metapb::Store { id, labels, ..Default::default() });
            pdpb::GetStoreResponse { store, ..Default::default() }
        };
        let mut all = [(1, "disk", "ssd"), (2, "disk", "hdd"), (3, "engine", "columnar")].map(store);
        change(&mut all[1]);
        Stores::new(all.into())
    }

    #[test]
    fn only_stores_that_stay_fill_seats() {
        let any = Replicas::default();
        let suffice = |change: fn(&mut pdpb::GetStoreResponse)| stores(change).suffice(&[&any, &any]);
        assert!(suffice(|_| {}));
        assert!(!suffice(|found| found.store.as_mut().unwrap().physically_destroyed = true));
        assert!(!suffice(|found| found.store.as_mut().unwrap().set_state(metapb::StoreState::Offline)));
        assert!(!suffice(|found| found.statistics.get_or_insert_default().is_lost = true));
    }

    #[test]
    fn a_region_is_placed_when_its_replicas_work_and_the_right_one_leads() {
        let any = Replicas::default();
        let fast = Replicas { required: vec![("disk".to_owned(), "ssd".to_owned())], ..Replicas::default() };
        let is_placed = |found: &pdpb::Region| stores(|_| {}).is_placed(found, &[&fast, &any], true);
        let mut peers = [1, 2, 3].map(|id| metapb::Peer { id, store_id: id, ..Default::default() });
        peers[2].set_role(metapb::PeerRole::Learner);
        let region = Some(metapb::Region { peers: peers.into(), ..Default::default() });
        let placed = pdpb::Region { region, leader: Some(peers[0]), ..Default::default() };
        assert!(is_placed(&placed));
        assert!(!is_placed(&pdpb::Region { leader: Some(peers[1]), ..placed.clone() }));
        assert!(!is_placed(&pdpb::Region { pending_peers: vec![peers[1]], ..placed }));
    }
}
