//! `tidewater recover`. Every subcommand prints its plan, and changes nothing without `--apply`.

use std::io::{Write, stdout};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use tidewater_cluster::internal::NodeDirectory;
use tidewater_daemon::internal::{EncryptionOptions, Unlocked};
use tidewater_pd::internal::{RebuildError, StoreSummary};
use tidewater_recovery::RecoveryError;
use tidewater_recovery::internal::{
    Mode, PdPlan, StoresPlan, SurvivorReport, plan_pd, plan_pd_member, repair_tables,
};
use tidewater_rpc::{ChannelOptions, GrpcConnector, GrpcPd};
use tidewater_txn::TxnConfig;
use tidewater_txn::internal::{Feature, open_cluster};
use tidewater_types::clock::{SystemClock, WallClock};
use tidewater_types::internal::Shortcuts;

use crate::tls::ClusterTls;

const NOT_APPLIED: &str = "Nothing was changed. To carry this out, repeat the command with --apply.";
const DEFAULT_MEMBER_NAME: &str = "pd";

/// The subcommands of `tidewater recover`.
#[derive(Subcommand)]
pub enum Recover {
    /// Make the only surviving node, which is stopped, a cluster of its own: its store and PD.
    Node(Node),
    /// Describe a stopped store in a file, for a plan that is made on another machine.
    Report(Report),
    /// Make the stopped survivors continue without the stores that held the majority of a region.
    Stores(Stores),
    /// Make a stopped PD member the only one.
    PdMember(PdMember),
    /// Rebuild PD from the stopped stores, after all members were lost.
    Pd(Pd),
    /// Repair ID counters and indexes, and check foreign keys, in a running cluster that has lost commits.
    Tables(Tables),
}

#[derive(Args)]
struct Common {
    /// Carry the plan out. This cannot be undone.
    #[arg(long)]
    apply: bool,
    #[command(flatten)]
    encryption: EncryptionOptions,
}

#[derive(Args)]
pub struct Node {
    /// The node's data directory.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Proceed although no replica of the SQL schema has survived.
    #[arg(long)]
    without_schema: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
pub struct Report {
    /// The data directory of the store or node.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// The file to write.
    #[arg(long, value_name = "FILE")]
    to: PathBuf,
    #[command(flatten)]
    encryption: EncryptionOptions,
}

#[derive(Args)]
pub struct Stores {
    /// The data directory of a survivor. Without --plan, repeat it for every survivor.
    #[arg(long, value_name = "DIR", required_unless_present_any = ["report", "plan"])]
    data: Vec<PathBuf>,
    /// The report of a survivor. Repeat it for every survivor.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["data", "plan", "apply"])]
    report: Vec<PathBuf>,
    /// Use the plan in this file.
    #[arg(long, value_name = "FILE")]
    plan: Option<PathBuf>,
    /// Write the plan to this file.
    #[arg(long, value_name = "FILE", conflicts_with = "plan")]
    save: Option<PathBuf>,
    /// Proceed although no replica of the SQL schema has survived.
    #[arg(long)]
    without_schema: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
pub struct PdMember {
    /// The data directory of the member or its node.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// The data directory of a stopped store. May be repeated.
    #[arg(long, value_name = "DIR")]
    store: Vec<PathBuf>,
    /// The report of a store. May be repeated.
    #[arg(long, value_name = "FILE")]
    report: Vec<PathBuf>,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
pub struct Pd {
    #[command(flatten)]
    member: PdMember,
    /// The name of the new member, as in `tidewater pd --name`. A node has its own.
    #[arg(long)]
    name: Option<String>,
    /// The IDs of the stores that are lost too.
    #[arg(long, value_name = "ID,...", value_delimiter = ',')]
    lost: Vec<u64>,
}

#[derive(Args)]
pub struct Tables {
    /// The data directory of a running node.
    #[arg(long, value_name = "DIR", required_unless_present = "pd", conflicts_with_all = ["pd", "cacert"])]
    data: Option<PathBuf>,
    /// Addresses of PD, separated by commas.
    #[arg(long, value_delimiter = ',')]
    pd: Vec<String>,
    /// Check only the tables that the plan in this file may have affected.
    #[arg(long, value_name = "FILE")]
    plan: Option<PathBuf>,
    #[command(flatten)]
    tls: ClusterTls,
    #[command(flatten)]
    common: Common,
}

/// Runs `tidewater recover`.
pub fn run_recover(command: Recover) -> anyhow::Result<()> {
    match command {
        Recover::Node(options) => node(&options),
        Recover::Report(options) => report(&options),
        Recover::Stores(options) => stores(&options),
        Recover::PdMember(options) => pd_member(&options),
        Recover::Pd(options) => pd(&options),
        Recover::Tables(options) => tables(options),
    }
}

fn say(text: impl std::fmt::Display) -> anyhow::Result<()> {
    Ok(writeln!(stdout(), "{text}")?)
}

fn unlock_all(encryption: &EncryptionOptions, directories: &[PathBuf]) -> std::io::Result<Vec<Unlocked>> {
    directories.iter().map(|directory| encryption.unlock_existing(directory)).collect()
}

fn check_schema(plan: &StoresPlan, without_schema: bool) -> anyhow::Result<()> {
    ensure!(
        without_schema || !plan.loses_schema(),
        "no replica of the SQL schema has survived, so the tables would be unreadable and root would have no \
         password; restore a backup, or add --without-schema if the cluster is used only for keys and values"
    );
    Ok(())
}

fn node(options: &Node) -> anyhow::Result<()> {
    let (data, pd_directory) = (&options.data, options.data.join("pd"));
    let _unlocked = options.common.encryption.unlock_existing(data)?;
    let plan = StoresPlan::for_directories(std::slice::from_ref(data))?;
    let member = match plan_pd_member(&pd_directory, plan.summaries(), SystemClock.now_micros()) {
        Ok(member) => Some(member),
        Err(RecoveryError::Rebuild(RebuildError::NoMember)) if NodeDirectory::exists(data) => None,
        Err(RecoveryError::Rebuild(RebuildError::NoMember)) => {
            bail!("{} holds only a store; use `tidewater recover stores`", data.display())
        }
        Err(error) => return Err(error.into()),
    };
    match &member {
        Some(member) => say(member)?,
        None => {
            say("This node has no PD member. PD will be rebuilt from its store, with default settings.\n")?
        }
    }
    say(&plan)?;
    if !options.common.apply {
        return say(NOT_APPLIED);
    }
    check_schema(&plan, options.without_schema)?;
    if let Some(member) = &member {
        member.apply()?;
    }
    plan.apply(data)?;
    if member.is_none() {
        let (name, store) =
            (NodeDirectory::open(data)?.member_name(), SurvivorReport::of_directory(data)?.summary());
        let rebuilt = plan_pd(&pd_directory, &name, &[store], plan.lost_stores(), SystemClock.now_micros())?;
        say(&rebuilt)?;
        rebuilt.apply()?;
    }
    say(format_args!("The node is recovered. Start it with `tidewater serve --data {}`.", data.display()))
}

fn report(options: &Report) -> anyhow::Result<()> {
    let _unlocked = options.encryption.unlock_existing(&options.data)?;
    let report = SurvivorReport::of_directory(&options.data)?;
    report.save(&options.to)?;
    say(format_args!("The report of store {} is in {}.", report.store_id(), options.to.display()))
}

fn stores(options: &Stores) -> anyhow::Result<()> {
    let _unlocked = unlock_all(&options.common.encryption, &options.data)?;
    let plan = match &options.plan {
        Some(path) => StoresPlan::load(path)?,
        None if options.report.is_empty() => StoresPlan::for_directories(&options.data)?,
        None => StoresPlan::new(load_reports(&options.report)?)?,
    };
    for directory in &options.data {
        plan.check(directory).with_context(|| directory.display().to_string())?;
    }
    say(&plan)?;
    if let Some(path) = &options.save {
        plan.save(path)?;
        say(format_args!("The plan is in {}.", path.display()))?;
    }
    if plan.is_empty() {
        return Ok(());
    }
    if options.data.is_empty() {
        ensure!(!options.common.apply, "--apply needs the directory of a survivor in --data");
        return say(
            "Nothing was changed. Apply the saved plan to each survivor with --plan, --data and --apply.",
        );
    }
    if !options.common.apply {
        return say(NOT_APPLIED);
    }
    check_schema(&plan, options.without_schema)?;
    for directory in &options.data {
        plan.apply(directory).with_context(|| directory.display().to_string())?;
        say(format_args!("Applied the plan to {}.", directory.display()))?;
    }
    Ok(())
}

fn load_reports(paths: &[PathBuf]) -> Result<Vec<SurvivorReport>, RecoveryError> {
    paths.iter().map(|path| SurvivorReport::load(path)).collect()
}

/// Whether PD shares a directory with a store, and so has a subdirectory.
fn has_store(data: &Path) -> bool {
    data.join("kv").is_dir()
}

impl PdMember {
    fn pd_directory(&self) -> PathBuf {
        if has_store(&self.data) { self.data.join("pd") } else { self.data.clone() }
    }

    /// Includes the store that shares the member's directory.
    fn summaries(&self) -> anyhow::Result<Vec<StoreSummary>> {
        let _unlocked = unlock_all(&self.common.encryption, &self.store)?;
        let mut reports = load_reports(&self.report)?;
        for directory in &self.store {
            reports.push(SurvivorReport::of_directory(directory)?);
        }
        if has_store(&self.data) {
            let own = SurvivorReport::of_directory(&self.data)?;
            reports.retain(|report| report.store_id() != own.store_id());
            reports.push(own);
        }
        Ok(reports.iter().map(SurvivorReport::summary).collect())
    }

    fn carry_out(&self, plan: &PdPlan) -> anyhow::Result<()> {
        say(plan)?;
        if !self.common.apply {
            return say(NOT_APPLIED);
        }
        plan.apply()?;
        say(format_args!("PD is recovered in {}.", self.pd_directory().display()))
    }
}

fn pd_member(options: &PdMember) -> anyhow::Result<()> {
    let _unlocked = options.common.encryption.unlock_existing(&options.data)?;
    options.carry_out(&plan_pd_member(
        &options.pd_directory(),
        &options.summaries()?,
        SystemClock.now_micros(),
    )?)
}

fn pd(options: &Pd) -> anyhow::Result<()> {
    let (member, encryption) = (&options.member, &options.member.common.encryption);
    // A new directory gets its keyring only when the plan is applied.
    let is_new = member.data.read_dir().map_or(true, |mut entries| entries.next().is_none());
    let _unlocked = match (member.common.apply, is_new) {
        (true, _) => encryption.unlock(&member.data)?,
        (false, true) => encryption.activate()?,
        (false, false) => encryption.unlock_existing(&member.data)?,
    };
    let name = match (NodeDirectory::exists(&member.data), &options.name) {
        (true, Some(_)) => bail!("--name does not apply to the directory of a node"),
        (true, None) => NodeDirectory::open(&member.data)?.member_name(),
        (false, name) => name.clone().unwrap_or_else(|| DEFAULT_MEMBER_NAME.to_owned()),
    };
    let (stores, now) = (member.summaries()?, SystemClock.now_micros());
    member.carry_out(&plan_pd(&member.pd_directory(), &name, &stores, &options.lost, now)?)
}

fn tables(options: Tables) -> anyhow::Result<()> {
    let encryption = &options.common.encryption;
    let _unlocked = options
        .data
        .as_ref()
        .map_or_else(|| encryption.activate(), |data| encryption.unlock_existing(data))?;
    let (endpoints, security) = match &options.data {
        Some(data) => NodeDirectory::open(data).map(|node| (node.pd_endpoints(), node.security()))?,
        None => (options.pd, options.tls.into()),
    };
    let plan = options.plan.as_deref().map(StoresPlan::load).transpose()?;
    let mode = if options.common.apply { Mode::Repair } else { Mode::Plan };
    tidewater_daemon::serve("error", |_, stop| async move {
        let channels = ChannelOptions { security, ..ChannelOptions::default() };
        let pd = GrpcPd::wait_for(&endpoints, channels.clone(), &stop).await?.context("interrupted")?;
        let connector = Arc::new(GrpcConnector::new(channels));
        let opening = open_cluster(pd, connector, TxnConfig::default(), Shortcuts::ALL, None);
        let client = stop.run_until_cancelled(opening).await.context("interrupted")??;
        Feature::ClusterTools.require(&client)?;
        let repaired = stop.run_until_cancelled(repair_tables(client, plan.as_ref(), mode)).await;
        let report = repaired.context("interrupted; the command can be repeated")??;
        say(format_args!("{report:#}Tables checked: {}", report.records))?;
        if mode == Mode::Plan && !report.repairs.is_empty() {
            say(NOT_APPLIED)?;
        }
        ensure!(report.is_intact(), "the problems above need manual repair");
        Ok(())
    })
}
