//! The statements on resource groups and watches.

use futures::future::BoxFuture;
use tidewater_accounts::Accounts;
use tidewater_parser::ast::{AddWatch, GroupChange, Ident, ResourceCommand, Statement, WatchArgument};
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_statement::error::unsupported;
use tidewater_statement::{ResultTable, StatementContext, datum_text, text};
use tidewater_types::{Datum, FieldType, SqlError};

use crate::catalog::Catalog;
use crate::definition::Action;
use crate::errors::{GROUP_EXISTS, UNKNOWN_GROUP, invalid};
use crate::membership::{can_run_away, check_switch};
use crate::node::check_enabled;
use crate::runaway::Query;
use crate::watch::{Watch, WatchKind};
use crate::{DEFAULT_GROUP, Membership, ResourceGroups};

const DIGEST_CHARS: usize = 64;

/// Plans a statement in the session's default database and returns the plan's fingerprint.
pub type PlanFingerprint<'a> = &'a (dyn Fn(&Statement) -> Result<u64, SqlError> + Sync);

/// Runs a statement. After any but SET and SHOW, the caller must make all nodes [reload](ResourceGroups::reload).
pub fn run_command<'a>(
    cx: &'a StatementContext,
    node: &'a ResourceGroups,
    session: &'a Membership,
    accounts: &'a Accounts,
    plan: PlanFingerprint<'a>,
    command: &'a ResourceCommand,
) -> BoxFuture<'a, Result<Option<ResultTable>, SqlError>> {
    Box::pin(async move {
        match command {
            ResourceCommand::Set(name) => {
                check_switch(node, &cx.services, cx, name)?;
                session.assign(Some(name));
                Ok(None)
            }
            ResourceCommand::ShowCreate(name) => show_create(node, name).map(Some),
            _ => change_catalog(cx, node, accounts, plan, command).await,
        }
    })
}

async fn change_catalog(
    cx: &StatementContext,
    node: &ResourceGroups,
    accounts: &Accounts,
    plan: PlanFingerprint<'_>,
    command: &ResourceCommand,
) -> Result<Option<ResultTable>, SqlError> {
    cx.require_admin("SUPER or RESOURCE_GROUP_ADMIN")?;
    check_enabled(&cx.services)?;
    node.store_watches().await?;
    match command {
        ResourceCommand::Create(change) => change_group(cx, change, Catalog::create).await?,
        ResourceCommand::Alter(change) => change_group(cx, change, Catalog::alter).await?,
        ResourceCommand::Drop(change) => {
            if let Some(account) = accounts.member_of_group(&change.name) {
                return Err(invalid(format!(
                    "user [{}] depends on the resource group to drop",
                    account.user
                )));
            }
            change_group(cx, change, |catalog, change| catalog.remove(&change.name)).await?;
        }
        ResourceCommand::AddWatch(add) => {
            let watch = manual_watch(cx, node, plan, add)?;
            let id = Catalog::edit(&cx.services, move |catalog| catalog.add_watch(&watch)).await?;
            return Ok(Some(ResultTable::new(
                &[("WATCH_ID", FieldType::uint())],
                vec![vec![Datum::UInt(id)]],
            )));
        }
        &ResourceCommand::RemoveWatch(id) => {
            let remove = move |catalog: &mut Catalog| {
                let position = catalog.watches.iter().position(|watch| watch.id == Some(id));
                catalog
                    .watches
                    .remove(position.ok_or_else(|| invalid(format!("There is no watch with ID {id}")))?);
                Ok(())
            };
            Catalog::edit(&cx.services, remove).await?;
        }
        ResourceCommand::RemoveWatches(group) => {
            let group = value(cx, group)?.to_lowercase();
            let remove = move |catalog: &mut Catalog| {
                catalog.watches.retain(|watch| watch.group != group);
                catalog.group(&group).map(drop)
            };
            Catalog::edit(&cx.services, remove).await?;
        }
        _ => return Err(unsupported("this command")),
    }
    Ok(None)
}

fn show_create(node: &ResourceGroups, name: &str) -> Result<ResultTable, SqlError> {
    let definition = node.known(name)?.definition.load_full();
    let statement = format!("CREATE RESOURCE GROUP {} {definition}", Ident(name.to_owned()));
    Ok(ResultTable::of_text(
        &["Resource_Group", "Create Resource Group"],
        vec![vec![text(name), text(statement)]],
    ))
}

async fn change_group(
    cx: &StatementContext,
    change: &GroupChange,
    apply: fn(&mut Catalog, &GroupChange) -> Result<(), SqlError>,
) -> Result<(), SqlError> {
    let owned = change.clone();
    match Catalog::edit(&cx.services, move |catalog| apply(catalog, &owned)).await {
        Err(error)
            if change.is_conditional
                && [GROUP_EXISTS.number(), UNKNOWN_GROUP.number()].contains(&error.code) =>
        {
            cx.warnings.push_note(error.code, error.message);
            Ok(())
        }
        result => result,
    }
}

fn manual_watch(
    cx: &StatementContext,
    node: &ResourceGroups,
    plan: PlanFingerprint<'_>,
    add: &AddWatch,
) -> Result<Watch, SqlError> {
    let name = add.group.as_ref().map(|name| value(cx, name)).transpose()?;
    let group = node.known(&name.as_deref().unwrap_or(DEFAULT_GROUP).to_lowercase())?;
    let action = match (&add.action, &group.definition.load().query_limit) {
        (Some(action), _) => Action::new(action)?,
        (None, Some(limit)) => limit.action.clone(),
        (None, None) => {
            return Err(invalid(format!("Specify an ACTION; group '{}' has no QUERY_LIMIT", group.name)));
        }
    };
    let (kind, subject) = (WatchKind::named(add.kind), value(cx, &add.subject)?);
    if add.is_digest {
        if subject.len() != DIGEST_CHARS || !subject.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(invalid(format!("A digest consists of {DIGEST_CHARS} hexadecimal digits")));
        }
        return Ok(Watch::new(&cx.services, &group.name, kind, subject.to_lowercase(), action));
    }
    let parsed = parse_one(&subject, &ParserOptions { sql_mode: cx.vars.hot.sql_mode })
        .map_err(|error| invalid(format!("The watched text must be one valid statement: {error}")))?;
    if !can_run_away(&parsed.statement) {
        return Err(invalid("Only queries, DML, CALL, DO, EXPLAIN and SET can be watched"));
    }
    let query = Query::new(&cx.services, &cx.vars, group, subject.into());
    if kind == WatchKind::Plan && parsed.statement.is_plannable() {
        let fingerprint = plan(&parsed.statement)?;
        query.plan_fingerprint.get_or_init(|| fingerprint);
    }
    query.watch(kind, action).ok_or_else(|| invalid("The watched statement has no plan"))
}

fn value(cx: &StatementContext, argument: &WatchArgument) -> Result<String, SqlError> {
    if !argument.is_variable {
        return Ok(argument.text.clone());
    }
    match cx.eval.user_vars.lock().get(&argument.text.to_lowercase()) {
        None | Some((Datum::Null, _)) => {
            Err(invalid(format!("The user variable @{} is NULL", argument.text)))
        }
        Some((value, _)) => Ok(datum_text(value)),
    }
}
