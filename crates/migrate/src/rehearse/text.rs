//! The report as text.

use std::io::{self, Write};

use super::report::{Report, Section};

/// For the sections that need no attention. The page lists all digests.
const LISTED_DIGESTS_MAX: usize = 20;

pub(super) fn write(report: &Report, output: &mut dyn Write) -> io::Result<()> {
    let sections = report.sections();
    for (&section, digests) in sections.iter().filter(|(section, _)| **section != Section::Same) {
        let (title, meaning) = section.heading();
        writeln!(output, "== {title}: statements that {meaning}\n")?;
        let listed = if section.needs_attention() { digests.len() } else { LISTED_DIGESTS_MAX };
        for (key, digest) in digests.iter().take(listed) {
            let database =
                if key.database.is_empty() { String::new() } else { format!(" in {}", key.database) };
            writeln!(
                output,
                "{}\n    Digest {:.16}{database}: {}",
                digest.text,
                key.digest,
                digest.statistics()
            )?;
            for line in digest.evidence(section) {
                writeln!(output, "    {line}")?;
            }
            writeln!(output)?;
        }
        if digests.len() > listed {
            writeln!(output, "... and {} more, which --report lists\n", digests.len() - listed)?;
        }
    }
    writeln!(output, "== Summary\n\n{}\n", report.summary().join("\n"))?;
    writeln!(output, "{:<14}{:>9}{:>12}", "", "Digests", "Statements")?;
    for section in Section::ALL {
        let digests = sections.get(&section).map_or(&[][..], Vec::as_slice);
        let statements: u64 = digests.iter().map(|(_, digest)| digest.count).sum();
        writeln!(output, "{:<14}{:>9}{statements:>12}", section.heading().0, digests.len())?;
    }
    output.flush()
}
