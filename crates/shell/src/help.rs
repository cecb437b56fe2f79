//! The text of `help`. In `help.txt`, a line `== name, other name` begins each topic; the commands come first.

use crate::completion::FUNCTIONS;
use crate::output::printable;

const TEXT: &str = include_str!("help.txt");

fn topics() -> impl Iterator<Item = (&'static str, &'static str)> {
    TEXT.split("\n== ").skip(1).filter_map(|topic| topic.split_once('\n'))
}

pub(crate) fn text(topic: &str) -> String {
    let topic = Vec::from_iter(topic.split_whitespace()).join(" ").to_lowercase();
    if topic.is_empty() {
        return TEXT.split("\n== ").next().unwrap_or_default().to_owned();
    }
    let about = |matches: &dyn Fn(&str) -> bool| {
        let found = topics().filter(|(names, _)| names.split(", ").any(matches));
        Some(Vec::from_iter(found.map(|(_, text)| text)).join("\n")).filter(|text| !text.is_empty())
    };
    let is_within = |part: &str, whole: &str| format!("{whole} ").starts_with(&format!("{part} "));
    let function = FUNCTIONS.split_ascii_whitespace().find(|name| name.eq_ignore_ascii_case(&topic));
    about(&|name| is_within(&topic, name))
        .or_else(|| about(&|name| is_within(name, &topic)))
        .or_else(|| {
            function.map(|name| {
                format!("{name} is a built-in function. See \"Functions\" in the Tidewater manual.\n")
            })
        })
        .unwrap_or_else(|| {
            let names = Vec::from_iter(topics().filter_map(|(names, _)| names.split(", ").next()));
            let lines = Vec::from_iter(names.chunks(6).map(|names| format!("  {}\n", names.join(", "))));
            let unknown = format!("There is no help on \"{}\". ", printable(topic.as_bytes()));
            format!(
                "{}The topics are:\n{}For other statements, see the MySQL 8.4 Reference Manual.\n",
                if topic == "contents" { "" } else { &unknown },
                lines.concat()
            )
        })
}

#[cfg(test)]
mod tests {
    use tidewater_parser::{ParserOptions, parse_command};

    use super::*;

    #[test]
    fn topics_are_found_by_their_first_words() {
        assert!(text("SELECT").contains("GROUP BY") && text("show  tables").contains("SHOW TABLES"));
        assert!(text("create").contains("CREATE TABLE") && text("create").contains("CREATE USER"));
        assert!(text("date_format").contains("function") && text("nonsense").contains("select, insert"));
    }

    #[test]
    fn the_examples_parse() {
        let examples = topics().flat_map(|(_, text)| text.lines()).filter_map(|line| line.strip_prefix("  "));
        let examples = Vec::from_iter(examples).join("\n");
        for sql in examples.split_terminator(';') {
            let outcome = parse_command(sql, &ParserOptions { sql_mode: Default::default() });
            assert!(outcome.is_ok(), "{sql}");
        }
    }
}
