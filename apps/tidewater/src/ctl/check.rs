//! Comparing the replicas of regions.

use anyhow::{Context, ensure};
use clap::Args;
use hyper::Method;
use serde_json::Value;

use super::Answer;
use super::http::Client;
use super::page::field;
use super::table::Table;

const OK: &str = "ok";

#[derive(Debug, Args)]
pub(super) struct Options {
    /// The regions' ids.
    #[arg(required = true)]
    regions: Vec<u64>,
}

/// Has the leader of each region compare its replicas, and tells what each peer has found.
pub(super) async fn run(client: &Client, options: &Options) -> anyhow::Result<Answer> {
    let mut reports = Vec::new();
    for region in &options.regions {
        reports.push((*region, check(client, *region).await?));
    }
    Ok(answer(&reports))
}

/// Fails unless each region has findings, and all of them are `ok`.
fn answer(reports: &[(u64, Value)]) -> Answer {
    let mut table = Table::new(&["#region", "#index", "#peer", "finding", "verdict"]);
    let mut problems = Vec::new();
    for (region, report) in reports {
        let findings = report.get("findings").and_then(Value::as_object);
        if findings.is_none_or(|findings| findings.is_empty()) {
            problems.push(format!("region {region}: no findings"));
        }
        for (peer, finding) in findings.into_iter().flatten() {
            let (found, verdict) = verdict(finding, report.get("agreed"));
            if verdict != OK {
                problems.push(format!("region {region}, peer {peer}: {verdict}"));
            }
            table.push([
                region.to_string(),
                field(report, "/index"),
                peer.clone(),
                found,
                verdict.to_owned(),
            ]);
        }
    }
    let page = Value::Array(reports.iter().map(|(_, report)| report.clone()).collect());
    if problems.is_empty() {
        Answer::Page(page, table.to_text())
    } else {
        Answer::Failed(page, table.to_text(), problems.join("; "))
    }
}

async fn check(client: &Client, region: u64) -> anyhow::Result<Value> {
    let page = client.get(&format!("region/id/{region}")).await?;
    let store = field(&page, "/leader/store_id");
    ensure!(!store.is_empty() && store != "0", "region {region} has no leader known to PD");
    let page = client.get(&format!("store/{store}")).await?;
    let address = field(&page, "/store/status_address");
    ensure!(!address.is_empty(), "store {store} has not reported its status address");
    let path = format!("consistency-check?region={region}");
    let report = client.ask_store(&address, Method::POST, &path).await;
    report.with_context(|| format!("store {store}, the leader of region {region}"))
}

/// What a peer has found, and what that means.
fn verdict(finding: &Value, agreed: Option<&Value>) -> (String, &'static str) {
    match (finding, finding.get("hash"), agreed) {
        (_, Some(hash), Some(agreed)) if hash == agreed => (super::page::text(hash), OK),
        (_, Some(hash), Some(Value::String(_))) => (super::page::text(hash), "damaged"),
        (_, Some(hash), _) => (super::page::text(hash), "no majority agrees"),
        (other, None, _) => (super::page::text(other), "not compared"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_check_fails_unless_every_peer_is_ok() {
        let good = json!({ "agreed": "aa", "findings": { "1": { "hash": "aa" } } });
        assert!(matches!(answer(&[(7, good.clone())]), Answer::Page(..)));
        for (agreed, findings, expected) in [
            (json!("aa"), json!({ "2": { "hash": "ab" } }), "region 8, peer 2: damaged"),
            (Value::Null, json!({ "2": { "hash": "ab" } }), "region 8, peer 2: no majority agrees"),
            (json!("aa"), json!({ "2": "absent" }), "region 8, peer 2: not compared"),
            (Value::Null, json!({}), "region 8: no findings"),
        ] {
            let bad = json!({ "agreed": agreed, "findings": findings });
            let Answer::Failed(page, table, failure) = answer(&[(7, good.clone()), (8, bad.clone())]) else {
                panic!("{bad} has passed");
            };
            assert_eq!((page, failure.as_str()), (json!([good, bad]), expected));
            assert!(table.contains(OK), "{table}");
        }
    }

    #[test]
    fn a_peer_is_judged_by_the_majority() {
        let found = |hash: &str| json!({ "hash": hash });
        assert_eq!(verdict(&found("aa"), Some(&json!("aa"))), ("aa".to_owned(), "ok"));
        assert_eq!(verdict(&found("ab"), Some(&json!("aa"))), ("ab".to_owned(), "damaged"));
        assert_eq!(verdict(&found("ab"), Some(&Value::Null)), ("ab".to_owned(), "no majority agrees"));
        assert_eq!(verdict(&json!("absent"), Some(&json!("aa"))), ("absent".to_owned(), "not compared"));
    }
}
