//! The report as an HTML page that has no script and loads nothing.

use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Read, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use super::report::{Report, Section};
use crate::error::{MigrateError, Result, refuse};

const DOCTYPE: &str = "<!DOCTYPE html>";
const HEAD: &str = r#"<html lang="en">
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Migration rehearsal</title>
<style>
:root { color-scheme: light dark; font: 15px/1.5 system-ui, sans-serif; }
body { max-width: 70rem; margin: 2rem auto; padding: 0 1rem; }
th, td { padding: .2rem 1.5rem .2rem 0; text-align: left; }
.number { text-align: right; font-variant-numeric: tabular-nums; }
details { margin: .5rem 0; padding: .5rem .8rem; border-left: 4px solid #8888; background: #8881; }
.attention details { border-color: #d33; }
summary { cursor: pointer; }
summary small { display: block; opacity: .75; }
code, pre { font: 13px/1.5 ui-monospace, monospace; white-space: pre-wrap; overflow-wrap: anywhere; }
pre { margin: .4rem 0; }
p { margin: .2rem 0; }
</style>
<h1>Migration rehearsal</h1>"#;

pub(super) struct Page {
    name: String,
    file: File,
}

impl Page {
    /// Opens the file before the replay, so that a wrong path fails at once. An earlier page is kept until then.
    pub(super) fn create(path: &Path) -> Result<Self> {
        let (name, mut start) = (path.display().to_string(), Vec::new());
        // The page shows statements and rows, so only its owner may read it.
        let opened =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(0o600).open(path);
        let file = opened.map_err(|error| failure(&name, &error))?;
        let is_file = file.metadata()?.is_file();
        if is_file {
            (&file).take(DOCTYPE.len() as u64).read_to_end(&mut start)?;
        }
        if !is_file || !(start.is_empty() || start == DOCTYPE.as_bytes()) {
            return refuse(format!("--report would replace {name}, which is not an HTML page"));
        }
        Ok(Self { name, file })
    }

    pub(super) fn write(mut self, report: &Report) -> Result<()> {
        let emptied = self.file.set_len(0).and_then(|()| self.file.rewind());
        let written = emptied.and_then(|()| render(report, &mut BufWriter::new(&self.file)));
        written.map_err(|error| failure(&self.name, &error))
    }
}

fn render(report: &Report, output: &mut dyn Write) -> io::Result<()> {
    let sections = report.sections();
    writeln!(output, "{DOCTYPE}\n{HEAD}")?;
    for line in report.summary() {
        writeln!(output, "<p>{}</p>", escape(&line))?;
    }
    writeln!(output, "<h2>Summary</h2>\n<table>\n<tr><th>Result<th>Digests<th>Statements<th>Meaning")?;
    for section in Section::ALL {
        let (digests, (title, meaning)) =
            (sections.get(&section).map_or(&[][..], Vec::as_slice), section.heading());
        let statements: u64 = digests.iter().map(|(_, digest)| digest.count).sum();
        let link =
            if digests.is_empty() { title.to_owned() } else { format!("<a href=\"#{title}\">{title}</a>") };
        let count = digests.len();
        writeln!(
            output,
            "<tr><td>{link}<td class=number>{count}<td class=number>{statements}<td>They {meaning}."
        )?;
    }
    writeln!(output, "</table>")?;
    for (&section, digests) in &sections {
        let (class, open) = if section.needs_attention() { (" class=attention", " open") } else { ("", "") };
        writeln!(output, "<section{class}>\n<h2 id=\"{0}\">{0}</h2>", section.heading().0)?;
        for (key, digest) in digests {
            let database =
                if key.database.is_empty() { String::new() } else { format!("{}: ", key.database) };
            let (text, statistics) = (escape(&digest.text), escape(&(database + &digest.statistics())));
            writeln!(
                output,
                "<details{open}><summary><code>{text}</code><small>{statistics}</small></summary>"
            )?;
            for line in digest.evidence(section).into_iter().chain([format!("Digest: {}", key.digest)]) {
                writeln!(output, "<pre>{}</pre>", escape(&line))?;
            }
            writeln!(output, "</details>")?;
        }
        writeln!(output, "</section>")?;
    }
    writeln!(output, "</html>")?;
    output.flush()
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

fn failure(name: &str, error: &io::Error) -> MigrateError {
    MigrateError::Refused(format!("cannot write {name}: {error}"))
}
