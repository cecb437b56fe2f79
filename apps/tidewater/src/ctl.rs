//! `tidewater ctl`: what an operator asks of the placement driver, and tells it, over its HTTP pages.
//!
//! Each file under `ctl/` is one family of commands; `http` is the client, `table` the form of what is shown.

mod check;
mod config;
mod hot;
pub(crate) mod http;
mod members;
mod operators;
mod page;
mod regions;
mod rules;
mod schedulers;
pub(crate) mod status;
mod stores;
pub(crate) mod table;

use std::io::Write;

use clap::{Args, Subcommand};
use hyper::Method;
use serde_json::Value;
use tidewater_daemon::internal::EncryptionOptions;

use http::{Client, Login, Security};
use status::Question;

/// Options of `ctl`, and what it is to do.
#[derive(Debug, Args)]
pub struct Options {
    /// Members of the placement driver, as `http://host:port`, several between commas; the next is tried where one does
    /// not answer.
    #[arg(
        long,
        short = 'u',
        env = "TIDEWATER_PD",
        default_value = "http://127.0.0.1:2379",
        value_delimiter = ',',
        global = true
    )]
    pd: Vec<String>,
    /// Print the pages as they are, in JSON.
    #[arg(long, global = true)]
    json: bool,
    #[command(flatten)]
    security: Security,
    #[command(flatten)]
    login: Login,
    #[command(flatten)]
    encryption: EncryptionOptions,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show the state of the regions, stores and PD members. Fails unless the cluster is healthy.
    Status(status::WaitOption),
    /// Check that no region and not PD would lose its majority if these parts stopped now. Fails otherwise.
    CanStop(status::StopOptions),
    #[command(flatten)]
    Request(Request),
}

/// The commands that make one request.
#[derive(Debug, Subcommand)]
enum Request {
    /// List the stores.
    Stores(stores::ListOptions),
    /// Show a store, or change what is to become of it.
    Store(stores::StoreOptions),
    /// List regions in the order of their keys.
    Regions(regions::ListOptions),
    /// Show the region of an id, or the one that holds a key.
    Region(regions::RegionOptions),
    /// Have the replicas of regions compared. Fails unless all of them agree.
    Check(check::Options),
    /// List what is under way with regions, have something done, or give it up.
    Operators(operators::Options),
    /// List the schedulers, remove them, bring them back, pause them.
    Schedulers(schedulers::Options),
    /// List the regions that are read or written much.
    Hot(hot::Options),
    /// Show settings, or change them for all members.
    Config(config::Options),
    /// List the placement rules, or change them.
    Rules(rules::Options),
    /// List the members of the placement driver, or remove one.
    Members(members::Options),
}

/// What a command has to say.
enum Answer {
    /// A page, and how people want to see it.
    Page(Value, String),
    /// Likewise, and why the command fails nevertheless.
    Failed(Value, String, String),
    /// Something was done.
    Done(Value),
}

/// Asks, and prints the answer.
pub fn run(options: Options) -> anyhow::Result<()> {
    let _unlocked =
        crate::encryption::unlock_private_key(&options.encryption, &options.security.files()?.key_path)?;
    let client = Client::new(&options.pd, &options.security, &options.login)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(stores::refuse_tikv(&client))?;
    match options.command {
        Command::Status(wait) => {
            status::show(&client, &Question::Healthy { members_min: 0 }, &wait, options.json)
        }
        Command::CanStop(stop) => {
            status::show(&client, &Question::CanStop(&stop.parts), &stop.wait, options.json)
        }
        Command::Request(request) => {
            let answer = runtime.block_on(ask(&client, request))?;
            print(&answer, options.json)?;
            match answer {
                Answer::Failed(_, _, failure) => Err(anyhow::anyhow!(failure)),
                Answer::Page(..) | Answer::Done(_) => Ok(()),
            }
        }
    }
}

async fn ask(client: &Client, request: Request) -> anyhow::Result<Answer> {
    match request {
        Request::Stores(options) => stores::list(client, &options).await,
        Request::Store(options) => stores::run(client, options).await,
        Request::Regions(options) => regions::list(client, &options).await,
        Request::Region(options) => regions::one(client, &options).await,
        Request::Check(options) => check::run(client, &options).await,
        Request::Operators(options) => operators::run(client, options).await,
        Request::Schedulers(options) => schedulers::run(client, options).await,
        Request::Hot(options) => hot::run(client, &options).await,
        Request::Config(options) => config::run(client, options).await,
        Request::Rules(options) => rules::run(client, options).await,
        Request::Members(options) => members::run(client, options).await,
    }
}

fn print(answer: &Answer, as_json: bool) -> anyhow::Result<()> {
    let text = match answer {
        Answer::Page(page, _) | Answer::Failed(page, ..) | Answer::Done(page) if as_json => {
            serde_json::to_string_pretty(page)?
        }
        Answer::Page(_, shown) | Answer::Failed(_, shown, _) => shown.clone(),
        Answer::Done(Value::String(words)) => words.clone(),
        Answer::Done(other) => other.to_string(),
    };
    match writeln!(std::io::stdout(), "{text}") {
        // Whoever reads has seen enough: `ctl regions | head`.
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    }
}

/// Has something done.
async fn change(client: &Client, method: Method, path: &str, body: Option<&Value>) -> anyhow::Result<Answer> {
    Ok(Answer::Done(client.ask(method, path, body).await?))
}
