//! Stores.

use std::time::Duration;

use anyhow::Context;
use clap::{Args, Subcommand};
use hyper::Method;
use serde_json::{Map, Value, json};
use tidewater_txn::internal::{Feature, StoreKind};

use super::http::Client;
use super::page::{field, items, joined};
use super::status::predates_status;
use super::table::Table;
use super::{Answer, change};

const RECOGNITION_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Debug, Args)]
pub(super) struct ListOptions {
    /// Those too that were removed.
    #[arg(long)]
    all: bool,
}

#[derive(Debug, Args)]
pub(super) struct StoreOptions {
    /// The store's id.
    id: u64,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Empty the store; it leaves the cluster when nothing is on it any more.
    Offline,
    /// Call that off.
    Up,
    /// Its data are lost: replace its replicas at once, and free its address for another store. It can never come back.
    Destroyed,
    /// Give it labels, as `zone=a`; `zone=` takes one away.
    Label {
        #[arg(required = true, value_name = "KEY=VALUE")]
        labels: Vec<String>,
    },
    /// Give it another part of the leaders and of the regions than other stores have, whose weights are 1.
    Weight { leader: f64, region: f64 },
}

/// Fails on a TiKV cluster, whose PD has pages of the same names with other contents.
pub(super) async fn refuse_tikv(client: &Client) -> anyhow::Result<()> {
    // The command itself reports why PD does not respond, or waits for it.
    let Ok(Ok(page)) = tokio::time::timeout(RECOGNITION_TIMEOUT, client.get_now("stores")).await else {
        return Ok(());
    };
    let stores = page["stores"].as_array().into_iter().flatten();
    let kinds: Vec<_> =
        stores.filter_map(|store| store["store"]["version"].as_str()).map(StoreKind::of_version).collect();
    // In a mixed cluster, this command is the way to remove one kind.
    if kinds.contains(&Some(StoreKind::Tikv)) && !kinds.contains(&Some(StoreKind::Tidewater)) {
        anyhow::bail!("{}; use pd-ctl", Feature::ClusterTools.refusal());
    }
    Ok(())
}

pub(super) async fn list(client: &Client, options: &ListOptions) -> anyhow::Result<Answer> {
    let path = if options.all { "stores?state=Up,Offline,Tombstone" } else { "stores" };
    let mut page = client.get(path).await?;
    if let Some(status) = status_or_warning(client, "a store that has just failed may be listed as Up").await
    {
        let stores = page.get_mut("stores").and_then(Value::as_array_mut).into_iter().flatten();
        stores.for_each(|store| correct(store, &status));
    }
    let mut table = Table::new(&[
        "#id",
        "address",
        "state",
        "#leaders",
        "#regions",
        "#size MiB",
        "used",
        "available",
        "capacity",
        "#slow",
        "labels",
        "last heard",
    ]);
    for store in items(&page, "/stores") {
        let label = |label: &Value| format!("{}={}", field(label, "/key"), field(label, "/value"));
        let cell = |path| field(store, path);
        let state = match cell("/store/state_name").as_str() {
            "Offline" if store["store"]["physically_destroyed"] == true => "Destroyed".to_owned(),
            "Offline" if store["status"]["is_alive"] == false => "Offline,Disconnected".to_owned(),
            state => state.to_owned(),
        };
        table.push([
            cell("/store/id"),
            cell("/store/address"),
            state,
            cell("/status/leader_count"),
            cell("/status/region_count"),
            cell("/status/region_size"),
            cell("/status/used_size"),
            cell("/status/available"),
            cell("/status/capacity"),
            cell("/status/slow_score"),
            joined(items(store, "/store/labels").map(label)),
            cell("/status/last_heartbeat_ts"),
        ]);
    }
    Ok(Answer::Page(page, table.to_text()))
}

/// Returns the status of the cluster to a command that can do without it, or warns of the `consequence`.
async fn status_or_warning(client: &Client, consequence: &str) -> Option<Value> {
    match client.get("cluster/health").await {
        Ok(status) => Some(status),
        Err(error) if predates_status(&error) => None,
        Err(error) => {
            eprintln!("warning: the status of the cluster is unknown, so {consequence}: {error:#}");
            None
        }
    }
}

/// Replaces what PD concludes from the heartbeats of a store with the result of its survey, which is more recent.
fn correct(store: &mut Value, status: &Value) {
    let Some(surveyed) = items(status, "/stores").find(|surveyed| surveyed["id"] == store["store"]["id"])
    else {
        return;
    };
    let is_up = surveyed["state"] == "up";
    let state = match field(store, "/store/state_name").as_str() {
        "Up" if !is_up => "Disconnected".to_owned(),
        "Disconnected" | "Down" if is_up => "Up".to_owned(),
        state => state.to_owned(),
    };
    for (path, value) in [
        ("/store/state_name", state.into()),
        ("/status/is_alive", is_up.into()),
        ("/status/leader_count", surveyed["leaders"].clone()),
    ] {
        if let Some(known) = store.pointer_mut(path) {
            *known = value;
        }
    }
}

pub(super) async fn run(client: &Client, options: StoreOptions) -> anyhow::Result<Answer> {
    let path = format!("store/{}", options.id);
    match options.action {
        None => {
            let page = client.get(&path).await?;
            let mut table = Table::new(&["field", "value"]);
            for part in ["store", "status"] {
                let fields = page.get(part).and_then(Value::as_object).into_iter().flatten();
                for (name, value) in fields {
                    table.push([name.clone(), super::page::text(value)]);
                }
            }
            Ok(Answer::Page(page, table.to_text()))
        }
        Some(Action::Offline) => change(client, Method::DELETE, &path, None).await,
        Some(Action::Destroyed) => {
            let answer = change(client, Method::DELETE, &format!("{path}?force=true"), None).await?;
            let status = status_or_warning(client, "regions may be unavailable").await.unwrap_or_default();
            if let Some(count @ 1..) = status["regions"]["unavailable"]["count"].as_u64() {
                eprintln!(
                    "warning: PD cannot replace the replicas of unavailable regions (there are {count}). If a majority \
                     of them is lost, see `tidewater recover --help` and docs/operations/disasters.md"
                );
            }
            Ok(answer)
        }
        Some(Action::Up) => change(client, Method::POST, &format!("{path}/state?state=Up"), None).await,
        Some(Action::Weight { leader, region }) => {
            let body = json!({ "leader": leader, "region": region });
            change(client, Method::POST, &format!("{path}/weight"), Some(&body)).await
        }
        Some(Action::Label { labels }) => {
            let pair = |label: String| {
                let (key, value) =
                    label.split_once('=').with_context(|| format!("{label:?} is not KEY=VALUE"))?;
                anyhow::Ok((key.to_owned(), Value::from(value)))
            };
            let body: Map<_, _> = labels.into_iter().map(pair).collect::<Result<_, _>>()?;
            change(client, Method::POST, &format!("{path}/label"), Some(&body.into())).await
        }
    }
}
