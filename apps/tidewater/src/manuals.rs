//! Manual pages and shell completions for the packages, generated from the definition of the command line.

use std::fs::create_dir_all;
use std::path::Path;

use clap::Command;
use clap_complete::Shell;

const PROGRAM: &str = "tidewater";

/// Writes the files below `share`, where they belong below `/usr/share`.
pub fn write(program: &Command, share: &Path) -> anyhow::Result<()> {
    // The generators of completions would also offer hidden commands.
    let mut public = Command::new(PROGRAM)
        .version(env!("CARGO_PKG_VERSION"))
        .propagate_version(true)
        .subcommand_required(true)
        .about(program.get_about().cloned().unwrap_or_default())
        .subcommands(program.get_subcommands().filter(|command| !command.is_hide_set()).cloned());
    let pages = share.join("man/man1");
    create_dir_all(&pages)?;
    clap_mangen::generate_to(public.clone(), pages)?;
    for (shell, directory, name) in [
        (Shell::Bash, "bash-completion/completions", "tidewater"),
        (Shell::Zsh, "zsh/vendor-completions", "_tidewater"),
        (Shell::Fish, "fish/vendor_completions.d", "tidewater.fish"),
    ] {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut public, PROGRAM, &mut script);
        create_dir_all(share.join(directory))?;
        std::fs::write(share.join(directory).join(name), script)?;
    }
    Ok(())
}
