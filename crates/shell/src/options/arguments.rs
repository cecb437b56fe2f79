//! Rewrites the spellings of `mysql` that clap does not know.

use std::ffi::OsString;
use std::path::Path;

use super::table::{self, Kind};

/// The hidden option whose value names an option to switch off.
pub(super) const NEGATION: &str = "without";

/// Prepares the command line of a program that has the subcommands `shell`, `import` and `export`. A program that was
/// started under the name `mysql` runs `shell --mysql-defaults`.
pub fn program_arguments(mut words: Vec<OsString>) -> Vec<OsString> {
    if words.first().and_then(|program| Path::new(program).file_name()).is_some_and(|name| name == "mysql") {
        words.splice(..1, ["tidewater", "shell", "--mysql-defaults"].map(OsString::from));
    }
    match words.get(1).and_then(|word| word.to_str()) {
        Some("shell" | "import" | "export") => rewrite(words, 2),
        _ => words,
    }
}

/// Leaves the first `start` words as they are.
pub(super) fn rewrite(words: Vec<OsString>, start: usize) -> Vec<OsString> {
    let mut words = words.into_iter().peekable();
    let mut rewritten = Vec::from_iter(words.by_ref().take(start));
    while let Some(word) = words.next() {
        let (text, takes_next) = match word.to_str() {
            Some("--") => {
                rewritten.push(word);
                break;
            }
            Some(text) if text.starts_with("--") => long(text),
            Some(text) if text.starts_with('-') => short(text, words.peek()),
            _ => {
                rewritten.push(word);
                continue;
            }
        };
        rewritten.extend(text.map(OsString::from));
        if takes_next {
            rewritten.extend(words.next());
        }
    }
    rewritten.extend(words);
    rewritten
}

/// Returns the replacement, and whether the next word is the option's value.
fn long(word: &str) -> (Option<String>, bool) {
    let (name, value) =
        word[2..].split_once('=').map_or((&word[2..], None), |(name, value)| (name, Some(value)));
    let (definition, is_on) = match table::find(name) {
        (Some(found), _) => found,
        (None, is_loose) => return ((!is_loose).then(|| word.to_owned()), false),
    };
    let name = definition.name;
    let switch = |is_on| Some(if is_on { format!("--{name}") } else { format!("--{NEGATION}={name}") });
    match (definition.kind, value) {
        (Kind::Flag | Kind::Count, Some(value)) => match table::boolean(value) {
            Some(value) => (switch(value == is_on), false),
            None => (Some(word.to_owned()), false),
        },
        (_, Some(value)) if is_on => (Some(format!("--{name}={value}")), false),
        (Kind::Flag | Kind::Count | Kind::Optional(_), _) => (switch(is_on), false),
        _ => (switch(is_on), is_on),
    }
}

fn short(word: &str, next: Option<&OsString>) -> (Option<String>, bool) {
    for (index, letter) in word.char_indices().skip(1) {
        let rest = &word[index + letter.len_utf8()..];
        match table::all().find(|found| found.short == Some(letter)).map(|found| found.kind) {
            Some(Kind::Flag | Kind::Count) => {}
            Some(Kind::Optional(_)) if rest.starts_with('=') => break,
            Some(Kind::Optional(_)) if is_option_group(rest, next) => {}
            Some(Kind::Optional(_)) => return (Some(format!("{}={rest}", &word[..=index])), false),
            Some(_) => return (Some(word.to_owned()), rest.is_empty()),
            None => break,
        }
    }
    (Some(word.to_owned()), false)
}

/// Whether the letters after `-p` are options, as in `-pNe SQL` or `-pu root`, which the first release accepted.
fn is_option_group(letters: &str, next: Option<&OsString>) -> bool {
    let flags = letters.strip_suffix(['e', 'u', 'h', 'P', 'D', 'S']).filter(|_| next.is_some());
    let flags = flags.unwrap_or(letters);
    flags.chars().all(|letter| "fBtN".contains(letter) && flags.matches(letter).count() == 1)
}
