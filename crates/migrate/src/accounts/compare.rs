//! Compares the credentials, restrictions and rights of accounts. No hash is ever printed.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_parser::ast::{AccountOptions, Credential, PasswordExpire, Statement};
use tidewater_parser::{ParserOptions, parse_one};

use super::rights::{Object, Right};
use super::{Account, Selection, check, is_left_out};
use crate::check::Report;
use crate::error::Result;
use crate::inventory::is_system_database;
use crate::options::Plan;
use crate::server::{Server, list};
use crate::state::Baseline;

const SECRETS: [&str; 2] = ["password", "second password"];

pub(crate) async fn compare(
    plan: &Plan,
    source: &mut Server,
    selection: &Selection<'_>,
    ours: &[Account],
    baseline: &Baseline,
    report: &mut Report,
) -> Result<()> {
    let known = source.rows::<1>("SHOW PRIVILEGES").await?.into_flattened();
    let known: BTreeSet<String> = known.iter().map(|name| name.to_uppercase()).collect();
    let mut remaining: BTreeMap<&str, &Account> =
        ours.iter().map(|account| (account.name.as_str(), account)).collect();
    for original in &selection.accounts {
        let (name, subject) = (&original.name, original.subject());
        let Some(copy) = remaining.remove(name.as_str()) else {
            report.differ(&subject, format!("account {name} is missing on the target"));
            continue;
        };
        check(original, report);
        for text in changed_attributes(original, copy) {
            report.differ(&subject, format!("account {name}: {text}"));
        }
        let fold =
            |rights: &mut dyn Iterator<Item = &Right>| rights.map(Right::folded).collect::<BTreeSet<_>>();
        let (wanted, held) =
            (fold(&mut selection.rights_of(original, report).iter()), fold(&mut copy.rights.iter()));
        let allowed = fold(&mut original.rights.iter().filter(|right| !selection.reaches_twin(right)));
        // `GRANT ALL` includes the privileges that only the target has.
        let superuser = Right::new(Object::Server, "SUPER");
        let is_administrator = allowed.contains(&superuser);
        let is_implied = |right: &&Right| {
            is_administrator && right.object == Object::Server && !known.contains(&right.name)
        };
        let gained =
            list(held.difference(&allowed).filter(|right| !is_implied(right)).map(ToString::to_string));
        if !gained.is_empty() {
            report.differ(&subject, format!("account {name} has rights only on the target: {gained}"));
        }
        // On the target, SUPER includes the dynamic privileges. The system tables of the servers differ.
        let is_covered = |right: &&Right| {
            let may_grant = !right.is_grantable || held.contains(&Right::new(Object::Server, "GRANT OPTION"));
            right.is_dynamic() && may_grant && held.contains(&superuser)
        };
        let (unavailable, lost): (Vec<_>, Vec<_>) = wanted
            .difference(&held)
            .filter(|right| !is_covered(right)).partition(
            |right| matches!(&right.object, Object::Named { database, .. } if is_system_database(database)),
        );
        let [unavailable, lost] =
            [unavailable, lost].map(|rights| list(rights.into_iter().map(ToString::to_string)));
        if !lost.is_empty() {
            report.differ(&subject, format!("account {name} lacks rights on the target: {lost}"));
        }
        if !unavailable.is_empty() {
            report
                .warn(format!("account {name} lacks rights on system objects of the target: {unavailable}"));
        }
    }
    for extra in remaining.into_values() {
        let is_own = is_left_out(plan, baseline, &extra.key);
        // The way back needs such an account.
        let is_replica = !extra.rights.is_empty()
            && extra.rights.iter().all(|right| right.name.starts_with("REPLICATION "));
        let text = format!("account {} exists only on the target", extra.name);
        match (is_own, is_replica) {
            (true, _) => {}
            (false, true) => report.warn(text),
            (false, false) => report.differ(&extra.subject(), text),
        }
    }
    Ok(())
}

fn changed_attributes(original: &Account, copy: &Account) -> Vec<String> {
    let (Some(theirs), Some(ours)) = (attributes(original), attributes(copy)) else {
        return vec!["its authentication method or an option is not supported".to_owned()];
    };
    let names: BTreeSet<&String> = theirs.keys().chain(ours.keys()).collect();
    let describe = |name: &String| {
        let [left, right] = [&theirs, &ours].map(|all| all.get(name).map_or("not set", String::as_str));
        match SECRETS.contains(&name.as_str()) {
            true => format!("the {name} differs"),
            false => format!("{name} is {left} on the source, but {right} on the target"),
        }
    };
    names.into_iter().filter(|name| theirs.get(*name) != ours.get(*name)).map(describe).collect()
}

/// Attributes that have their default values are absent.
fn attributes(account: &Account) -> Option<BTreeMap<String, String>> {
    let create = match parse_one(&account.create, &ParserOptions::default()).ok()?.statement {
        Statement::CreateUser(create) => create,
        Statement::CreateRole(_) => {
            return Some(
                [("ACCOUNT", "LOCK"), ("PASSWORD EXPIRE", "now")].map(|(k, v)| (k.into(), v.into())).into(),
            );
        }
        _ => return None,
    };
    let auth = create.users.first()?.auth.as_ref();
    let hash = match auth.map(|auth| &auth.credential) {
        Some(Credential::Hash(hash)) => hash.clone(),
        _ => String::new(),
    };
    let plugin = auth.and_then(|auth| auth.plugin.clone()).unwrap_or_default().to_lowercase();
    // Without a password, these plugins admit the same clients.
    let is_open =
        hash.is_empty() && ["mysql_native_password", "caching_sha2_password"].contains(&plugin.as_str());
    let AccountOptions { require, resources, locked, password_expire, password_rules, attribute, .. } =
        create.options;
    let mut require: Vec<String> = require
        .into_iter()
        .filter(|(kind, _)| kind != "NONE")
        .map(|(kind, value)| value.map_or(kind.clone(), |value| format!("{kind} '{value}'")))
        .collect();
    require.sort();
    let expiry = match password_expire {
        None | Some(PasswordExpire::Default) => String::new(),
        Some(PasswordExpire::Now) => "now".to_owned(),
        Some(PasswordExpire::Never) => "NEVER".to_owned(),
        Some(PasswordExpire::Days(days)) => format!("{days} days"),
    };
    let metadata = attribute.and_then(|text| text.parse::<serde_json::Value>().ok());
    let fixed = [
        ("the authentication plugin", if is_open { String::new() } else { plugin }),
        (SECRETS[0], hash),
        (SECRETS[1], account.second_password.clone()),
        ("REQUIRE", require.join(" AND ")),
        ("ACCOUNT", if locked == Some(true) { "LOCK" } else { "" }.to_owned()),
        ("PASSWORD EXPIRE", expiry),
        ("ATTRIBUTE", metadata.map(sorted).unwrap_or_default()),
    ];
    let limits =
        resources.into_iter().filter(|(_, limit)| *limit > 0).map(|(name, limit)| (name, limit.to_string()));
    let rules = password_rules.into_iter().filter(|(_, value)| value != "DEFAULT");
    let rules = rules.map(|(rule, value)| (rule, if value.is_empty() { "set".to_owned() } else { value }));
    let rules = rules.filter(|(rule, value)| !(rule.contains('_') && value == "0"));
    let fixed = fixed
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| (name.to_owned(), value));
    Some(fixed.chain(limits).chain(rules).collect())
}

fn sorted(mut metadata: serde_json::Value) -> String {
    metadata.sort_all_objects();
    metadata.to_string()
}
