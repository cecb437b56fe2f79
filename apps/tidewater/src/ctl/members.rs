//! Members of the placement driver.

use clap::{Args, Subcommand};
use futures::future::join_all;
use hyper::Method;
use serde_json::Value;

use super::http::{Client, segment};
use super::page::{field, items, joined, text};
use super::status::members_at;
use super::table::Table;
use super::{Answer, change};

#[derive(Debug, Args)]
pub(super) struct Options {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Remove a member; what it had is of no use afterwards.
    Remove { name: String },
}

pub(super) async fn run(client: &Client, options: Options) -> anyhow::Result<Answer> {
    if let Some(Action::Remove { name }) = options.action {
        return change(client, Method::DELETE, &format!("members/name/{}", segment(&name)), None).await;
    }
    let mut page = client.get("members").await?;
    let health = client.get("health").await?;
    let is_heard =
        |id: &Value| items(&health, "").any(|member| member["member_id"] == *id && member["health"] == true);
    let probes = items(&page, "/members").map(|member| {
        let (is_heard, url) = (is_heard(&member["member_id"]), field(member, "/client_urls/0"));
        // The member that was asked may not have noticed a start yet.
        async move { is_heard || members_at(client, &url).await.is_ok() }
    });
    let responds = join_all(probes).await;
    let leader = field(&page, "/leader/member_id");
    let mut table = Table::new(&["name", "role", "#id", "client urls", "peer urls"]);
    let members = page.get_mut("members").and_then(Value::as_array_mut).into_iter().flatten();
    for (member, &responds) in members.zip(&responds) {
        if let Some(fields) = member.as_object_mut() {
            fields.insert("health".to_owned(), responds.into());
        }
        let (id, member) = (field(member, "/member_id"), &*member);
        let role = match responds {
            false => "down",
            true if id == leader => "leader",
            true => "follower",
        };
        let urls = |path| joined(items(member, path).map(text));
        table.push([field(member, "/name"), role.to_owned(), id, urls("/client_urls"), urls("/peer_urls")]);
    }
    let (up, all) = (responds.iter().filter(|responds| **responds).count(), responds.len());
    if up * 2 <= all {
        let failure = format!("PD has no majority: {up} of {all} members respond");
        return Ok(Answer::Failed(page, table.to_text(), failure));
    }
    Ok(Answer::Page(page, table.to_text()))
}
