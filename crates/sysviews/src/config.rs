//! `information_schema.cluster_config`, SHOW CONFIG and SET CONFIG.

use futures::future::{BoxFuture, join_all};
use tidewater_accounts::Rights;
use tidewater_parser::ast::{ConfigTarget, SetConfig};
use tidewater_statement::ResultTable;
use tidewater_telemetry::{CONFIG_METHOD, Config, ConfigError, ConfigItems};
use tidewater_txn::internal::Feature;
use tidewater_types::{ErrorCode, SqlError};

use crate::cells::text;
use crate::peers::{self, Peer, Request, decode, encode};
use crate::table::columns;
use crate::{Columns, INFORMATION_SCHEMA, Node, Row, Rows, Source, VirtualTable, cluster};

const CLUSTER_CONFIG: Columns = columns! { TYPE INSTANCE: Text(64), KEY: Text(256), VALUE: Long };

/// The name and new value of an item.
type Change = (String, String);

/// A SQL node, store or PD member.
struct Instance {
    kind: &'static str,
    address: String,
    route: Route,
}

enum Route {
    Local(Config),
    SqlNode(Peer),
    Component,
}

pub(crate) fn tables() -> Vec<VirtualTable> {
    vec![VirtualTable::new(INFORMATION_SCHEMA, "CLUSTER_CONFIG", CLUSTER_CONFIG, Rows::fetched(rows))]
}

pub(crate) async fn show(source: &Source) -> Result<ResultTable, SqlError> {
    let table = ResultTable::of_text(&["Type", "Instance", "Name", "Value"], rows(source.clone()).await?);
    Ok(ResultTable { like_column: 2, ..table })
}

/// Runs SET CONFIG. It fails if no instance took the value, and otherwise warns of those that did not.
pub fn set_config<'a>(source: &'a Source, set: &'a SetConfig) -> BoxFuture<'a, Result<(), SqlError>> {
    Box::pin(async move {
        source.privileges.check_global(Rights::CONFIG, "CONFIG")?;
        source.privileges.check_restricted("RESTRICTED_VARIABLES_ADMIN")?;
        let (ConfigTarget::Type(target) | ConfigTarget::Instance(target)) = &set.target;
        let is_target = |instance: &Instance| instance.kind == *target || instance.address == *target;
        let mut instances = sql_nodes(source).await?;
        match Feature::ComponentAccess.require(&source.node.services.client) {
            Ok(()) => instances.extend(components(source).await?),
            Err(error) if !instances.iter().any(is_target) => return Err(error.into()),
            Err(_) => {}
        }
        instances.retain(is_target);
        let change = (set.name.clone(), set.value.clone());
        let outcomes = ask_all(&source.node, &instances, Some(&change)).await;
        let mut failures: Vec<_> = instances
            .iter()
            .zip(outcomes)
            .filter_map(|(instance, outcome)| Some((instance, outcome.err()?)))
            .collect();
        let describe = |(Instance { kind, address, .. }, error): &(&Instance, ConfigError)| {
            format!("Cannot set '{}' on {kind} instance {address}: {error}", set.name)
        };
        let is_accepted = failures.len() < instances.len();
        // The components of a standalone server share an address, but not their items.
        let is_known = is_accepted || failures.iter().any(|(_, error)| *error != ConfigError::Unknown);
        if is_known && matches!(set.target, ConfigTarget::Instance(_)) {
            failures.retain(|(_, error)| *error != ConfigError::Unknown);
        }
        if is_accepted {
            failures.retain(|(_, error)| *error != ConfigError::NotLeader);
            failures.iter().for_each(|failure| source.warn(describe(failure)));
            return Ok(());
        }
        let most_specific =
            failures.iter().min_by_key(|(_, error)| !matches!(error, ConfigError::Refused(_)));
        let unknown = || format!("No instance has the type or address '{target}'; see SHOW CONFIG");
        Err(SqlError::new(ErrorCode::UnknownError, most_specific.map_or_else(unknown, describe)))
    })
}

/// Responds to another SQL node, which has checked the privileges.
pub(crate) async fn serve(node: &Node, change: Option<&Change>) -> String {
    let config = node.configs.lock().get("tidb").cloned().unwrap_or_default();
    encode(&config.respond(change).await)
}

async fn rows(source: Source) -> Result<Vec<Row>, SqlError> {
    source.privileges.check_global(Rights::CONFIG, "CONFIG")?;
    source.privileges.check_restricted("RESTRICTED_TABLES_ADMIN")?;
    let (mut instances, mut rows) = (sql_nodes(&source).await?, Vec::new());
    instances.extend(components(&source).await?);
    instances.retain(|instance| {
        source.filter.admits_text("TYPE", instance.kind)
            && source.filter.admits_text("INSTANCE", &instance.address)
    });
    let outcomes = ask_all(&source.node, &instances, None).await;
    for (Instance { kind, address, .. }, outcome) in instances.iter().zip(outcomes) {
        let row = |(name, value): Change| vec![text(*kind), text(address), text(name), text(value)];
        match outcome {
            Ok(items) => rows.extend(items.into_iter().map(row)),
            Err(error) => source.warn(format!("Rows of {kind} instance {address} are missing: {error}")),
        }
    }
    Ok(rows)
}

async fn sql_nodes(source: &Source) -> Result<Vec<Instance>, SqlError> {
    let (node, mut instances) = (&*source.node, Vec::new());
    for peer in Peer::all(source).await? {
        let address = peer.info.address.clone();
        if peer.is_local {
            // The store and PD of a standalone server have no address of their own.
            for (kind, config) in node.configs.lock().clone() {
                instances.push(Instance { kind, address: address.clone(), route: Route::Local(config) });
            }
        } else {
            instances.push(Instance { kind: "tidb", address, route: Route::SqlNode(peer) });
        }
    }
    Ok(instances)
}

async fn components(source: &Source) -> Result<Vec<Instance>, SqlError> {
    let components = cluster::components(source).await?.into_iter();
    Ok(components.map(|(kind, address)| Instance { kind, address, route: Route::Component }).collect())
}

async fn ask_all(
    node: &Node,
    instances: &[Instance],
    change: Option<&Change>,
) -> Vec<Result<ConfigItems, ConfigError>> {
    let requests: Vec<_> = instances.iter().map(|instance| ask(node, instance, change)).collect();
    join_all(requests).await
}

async fn ask(node: &Node, instance: &Instance, change: Option<&Change>) -> Result<ConfigItems, ConfigError> {
    let response = match &instance.route {
        Route::Local(config) => return config.respond(change).await,
        Route::SqlNode(peer) => peer.call(node, &Request::Config(change.cloned())).await,
        Route::Component => peers::call(node, &instance.address, CONFIG_METHOD, encode(&change).into()).await,
    };
    response.and_then(|(frame, _)| decode(&frame)).map_err(ConfigError::refused)?
}
