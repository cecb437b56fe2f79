//! Tasks of `xtask/measure`: compiled when they are asked for, and given their options as they were typed.

use std::process::Command;

use clap::Args;

use crate::command;

/// Everything after the task's name, `--help` too.
#[derive(Args)]
#[command(disable_help_flag = true)]
pub struct Options {
    /// Options of the task; `--help` lists them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    options: Vec<String>,
}

impl Options {
    /// The options after the first, if that is `name`.
    pub fn after(&self, name: &str) -> Option<&[String]> {
        self.options.split_first().filter(|(first, _)| *first == name).map(|(_, rest)| rest)
    }
}

/// Builds the measuring program and runs one of its tasks, in the folder where ours was started.
pub fn run(task: &str, options: &Options) -> anyhow::Result<()> {
    command::run(command::cargo().args(["build", "--package", "xtask-measure"]))?;
    let program = command::target_dir().join("debug/xtask-measure");
    command::run(Command::new(program).arg(task).args(&options.options))
}
