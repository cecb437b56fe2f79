//! `status` and `can-stop`: shows the status that the PD leader computes, or which members respond if there is none.

use std::time::Duration;

use anyhow::{anyhow, bail};
use clap::Args;
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt};
use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use tidewater_pd::internal::{ClusterStatus, StopVerdict};
use tidewater_rpc::Security;
use tidewater_types::size_text;
use tokio::time::{Instant, sleep, timeout};

use super::http::{Client, error_status, segment};
use super::page::{field, items, text};
use super::table::Table;
use super::{Answer, print};

/// A survey takes up to three seconds, and may be repeated once.
const STATUS_TIMEOUT: Duration = Duration::from_secs(10);
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Options of `tidewater cluster status` and `can-stop`.
#[derive(Debug, Args)]
pub(crate) struct ReportOptions {
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    wait: WaitOption,
}

#[derive(Debug, Args)]
pub(super) struct WaitOption {
    /// Repeat the check until it succeeds, for at most this time, such as `5m`.
    #[arg(long, value_name = "DURATION", value_parser = tidewater_daemon::internal::parse_duration)]
    wait: Option<Duration>,
}

#[derive(Debug, Args)]
pub(super) struct StopOptions {
    /// What would be stopped together: store IDs, PD member names, addresses, or hosts for all that runs on them.
    #[arg(required = true, value_name = "PART")]
    pub(super) parts: Vec<String>,
    #[command(flatten)]
    pub(super) wait: WaitOption,
}

/// What the exit status tells.
pub(super) enum Question<'a> {
    /// Whether the cluster is healthy, and has at least this many PD members, or one for each store.
    Healthy { members_min: usize },
    /// Whether these parts can be stopped together.
    CanStop(&'a [String]),
}

/// What to print, and why the command fails, if it does.
struct Report {
    answer: Answer,
    failure: Option<&'static str>,
}

/// Prints the status. Fails unless the cluster is healthy and PD has `members_min` members, or one per store.
pub(crate) fn show_status(
    pd: &[String],
    security: &Security,
    members_min: usize,
    options: &ReportOptions,
) -> anyhow::Result<()> {
    show(
        &Client::with_security(pd, security)?,
        &Question::Healthy { members_min },
        &options.wait,
        options.json,
    )
}

/// Prints whether `parts` can be stopped together, and fails if not. A part that may be absent starts with `?`.
pub(crate) fn show_can_stop(
    pd: &[String],
    security: &Security,
    parts: &[String],
    options: &ReportOptions,
) -> anyhow::Result<()> {
    show(&Client::with_security(pd, security)?, &Question::CanStop(parts), &options.wait, options.json)
}

pub(super) fn show(
    client: &Client,
    question: &Question<'_>,
    wait: &WaitOption,
    as_json: bool,
) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let report = runtime.block_on(async {
        let started = Instant::now();
        loop {
            let report = check(client, question).await?;
            if report.failure.is_none() || started.elapsed() >= wait.wait.unwrap_or_default() {
                return anyhow::Ok(report);
            }
            sleep(RETRY_INTERVAL).await;
        }
    })?;
    print(&report.answer, as_json)?;
    report.failure.map_or(Ok(()), |failure| Err(anyhow!(failure)))
}

async fn check(client: &Client, question: &Question<'_>) -> anyhow::Result<Report> {
    let path = match question {
        Question::Healthy { .. } => "cluster/health".to_owned(),
        Question::CanStop(parts) => format!("cluster/health?stop={}", segment(&parts.join(","))),
    };
    let mut status: ClusterStatus = match get_from_any(client, &path).await {
        Ok(page) => serde_json::from_value(page)?,
        Err(error) => return without_status(client, question, error).await,
    };
    match question {
        Question::Healthy { members_min } => {
            require_members(&mut status, *members_min);
            let failure = (!status.healthy).then_some("the cluster is not healthy");
            Ok(Report { answer: Answer::Page(serde_json::to_value(&status)?, status_text(&status)), failure })
        }
        Question::CanStop(_) => {
            let Some(verdict) = status.can_stop else { bail!("PD did not say whether stopping is safe") };
            let failure = (!verdict.safe).then_some("stopping is not safe now");
            Ok(Report {
                answer: Answer::Page(serde_json::to_value(&verdict)?, verdict_text(&verdict)),
                failure,
            })
        }
    }
}

/// Asks all members at once, because one on a lost machine does not refuse the connection.
async fn get_from_any(client: &Client, path: &str) -> anyhow::Result<Value> {
    let mut asked: FuturesUnordered<_> =
        client.addresses().iter().map(|address| get(client, address, path, STATUS_TIMEOUT)).collect();
    let mut errors = Vec::new();
    while let Some(response) = asked.next().await {
        match response {
            Ok(page) => return Ok(page),
            Err(error) => errors.push(error),
        }
    }
    // A member that fails later must not hide the leader's refusal.
    Err(errors
        .into_iter()
        .max_by_key(|error| error_status(error).is_some())
        .expect("a client has an address"))
}

async fn get(client: &Client, address: &str, path: &str, limit: Duration) -> anyhow::Result<Value> {
    let response = timeout(limit, client.ask_store(address, Method::GET, &format!("pd/api/v1/{path}"))).await;
    response.unwrap_or_else(|_| Err(anyhow!("{address} did not respond within {limit:?}")))
}

/// The stores count the nodes, because the list in a node's directory lags behind joins.
fn require_members(status: &mut ClusterStatus, members_min: usize) {
    let required = members_min.min(status.stores.len());
    if status.members.len() < required {
        status.problems.push(format!("PD has {} of {required} members", status.members.len()));
        status.healthy = false;
    }
}

/// Returns the members as the member at `address` knows them.
pub(super) async fn members_at(client: &Client, address: &str) -> anyhow::Result<Value> {
    get(client, address, "members", MEMBER_TIMEOUT).await
}

/// Whether PD has rejected the question itself, as it does for an unknown store.
pub(crate) fn is_rejection(error: &anyhow::Error) -> bool {
    error_status(error) == Some(StatusCode::BAD_REQUEST)
}

/// Whether a request for the status has failed because PD runs release 0.1.1, which has none.
pub(super) fn predates_status(error: &anyhow::Error) -> bool {
    error_status(error) == Some(StatusCode::NOT_FOUND)
}

/// Explains why no leader has returned a status.
async fn without_status(
    client: &Client,
    question: &Question<'_>,
    error: anyhow::Error,
) -> anyhow::Result<Report> {
    if is_rejection(&error) {
        return Err(error);
    }
    let cause = format!("{error:#}");
    let pages = join_all(client.addresses().iter().map(|address| members_at(client, address))).await;
    let known = pages.iter().flatten().next().into_iter().flat_map(|page| items(page, "/members"));
    let url = |member: &Value| items(member, "/client_urls").next().map(text).unwrap_or_default();
    let mut members: Vec<(String, String)> =
        known.map(|member| (field(member, "/name"), url(member))).collect();
    if members.is_empty() {
        members = client.addresses().iter().map(|address| (String::new(), address.clone())).collect();
    }
    let responses = join_all(members.iter().map(|(_, url)| members_at(client, url))).await;
    let (mut table, mut listed) = (Table::new(&["PD member", "url", "state"]), Vec::new());
    for ((name, url), response) in members.iter().zip(&responses) {
        let state = if response.is_ok() { "up" } else { "down" };
        table.push([name.as_str(), url.as_str(), state]);
        listed.push(json!({ "name": name, "url": url, "state": state }));
    }
    let (up, all) = (responses.iter().flatten().count(), members.len());
    let problem = if predates_status(&error) {
        "the PD leader runs a release that does not report the status: upgrade PD first".to_owned()
    } else if up == 0 {
        format!("no PD member responds ({cause})")
    } else {
        format!("PD has no reachable leader; {up} of {all} members respond ({cause})")
    };
    let (page, headline) = match question {
        Question::Healthy { .. } => {
            (json!({ "healthy": false, "problems": [problem], "members": listed }), "The status is unknown")
        }
        Question::CanStop(_) => {
            (json!({ "safe": false, "reason": problem, "members": listed }), "Not safe to stop")
        }
    };
    let shown = format!("{headline}: {problem}\n\n{}", table.to_text());
    Ok(Report { answer: Answer::Page(page, shown), failure: Some("the status of the cluster is unknown") })
}

fn verdict_text(verdict: &StopVerdict) -> String {
    format!("{} to stop: {}", if verdict.safe { "Safe" } else { "Not safe" }, verdict.reason)
}

fn status_text(status: &ClusterStatus) -> String {
    let mut lines =
        vec![format!("The cluster is {}.", if status.healthy { "healthy" } else { "not healthy" })];
    lines.extend(status.problems.iter().map(|problem| format!("  problem: {problem}")));
    lines.extend(status.warnings.iter().map(|warning| format!("  warning: {warning}")));
    let regions = &status.regions;
    if regions.unavailable.count > 0 {
        lines.push(
            "  If the stores that are down cannot be restarted, see `tidewater recover --help`.".to_owned(),
        );
    }
    lines.push(format!(
        "\nCluster version {}; {} {}: {} unavailable, {} under-replicated, {} unknown\n",
        status.cluster_version,
        regions.total,
        if regions.total == 1 { "region" } else { "regions" },
        regions.unavailable.count,
        regions.under_replicated.count,
        regions.unknown.count
    ));
    let can_stop = |verdict: &StopVerdict| if verdict.safe { "yes" } else { "no" }.to_owned();
    let mut stores = Table::new(&[
        "#store",
        "address",
        "state",
        "version",
        "#replicas",
        "#leaders",
        "disk free",
        "can stop",
    ]);
    for store in &status.stores {
        let disk = store.available_bytes.zip(store.capacity_bytes);
        stores.push([
            store.id.to_string(),
            store.address.clone(),
            format!("{}{}", store.state.name(), if store.removing { ",removing" } else { "" }),
            store.version.clone(),
            store.replicas.to_string(),
            store.leaders.to_string(),
            disk.map(|(free, total)| format!("{}/{}", size_text(free), size_text(total))).unwrap_or_default(),
            can_stop(&store.can_stop),
        ]);
    }
    let mut members = Table::new(&["PD member", "url", "state", "cluster versions", "can stop"]);
    for member in &status.members {
        members.push([
            member.name.clone(),
            member.url.clone(),
            if member.leader { "leader" } else { member.state.name() }.to_owned(),
            member.cluster_versions.clone().unwrap_or_default(),
            can_stop(&member.can_stop),
        ]);
    }
    format!("{}\n{}\n\n{}", lines.join("\n"), stores.to_text(), members.to_text())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_rejection_outweighs_the_failures_of_other_members() {
        let mut addresses = Vec::new();
        for status in [StatusCode::BAD_REQUEST, StatusCode::SERVICE_UNAVAILABLE] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            addresses.push(listener.local_addr().unwrap().to_string());
            let router = axum::Router::new().fallback(move || std::future::ready(status));
            tokio::spawn(axum::serve(listener, router).into_future());
        }
        for _ in 0..2 {
            let client = Client::with_security(&addresses, &Security::default()).unwrap();
            assert!(is_rejection(&get_from_any(&client, "cluster/health").await.unwrap_err()));
            addresses.reverse();
        }
    }

    #[test]
    fn a_cluster_of_nodes_is_not_healthy_until_pd_has_grown_with_it() {
        for (stores, members, is_healthy) in
            [(1, 1, true), (3, 1, false), (3, 2, false), (3, 3, true), (5, 3, true)]
        {
            let mut status = ClusterStatus::default();
            status.healthy = true;
            status.stores.resize_with(stores, Default::default);
            status.members.resize_with(members, Default::default);
            require_members(&mut status, 3);
            assert_eq!(
                (status.healthy, status.problems.is_empty()),
                (is_healthy, is_healthy),
                "{stores}, {members}"
            );
        }
    }
}
