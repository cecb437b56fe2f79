//! A long run of sysbench on five times as much data as the memory limit, with default GC and compaction.

use std::fmt::Write;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, ensure};

use super::oltp::Sysbench;
use super::{Options, Server};
use crate::command;

/// A row of sysbench with its index entry, without the overhead of storage.
const ROW_BYTES: u64 = 200;
/// The smallest `--memory` that a server accepts.
const MEMORY_MIB_MIN: u64 = 256;
const SAMPLES: u32 = 180;
const SERIES: [&str; 4] =
    ["transactions per second", "p99 latency (ms)", "resident memory (MiB)", "disk (MiB)"];

struct Sample {
    second: f64,
    /// One for each of [`SERIES`].
    values: [f64; 4],
}

/// Compares the last sixth of the run with the second, and writes all samples as CSV and SVG. In the first sixth,
/// caches fill and no version is old enough for GC.
pub fn run(options: &Options, program: &Path) -> anyhow::Result<()> {
    let Options { tables, rows, seconds, text, .. } = *options;
    ensure!(seconds >= 10, "--seconds must be at least 10");
    ensure!(options.clients.len() <= 1, "this benchmark takes one number of clients");
    let data_mib = (u64::from(tables) * u64::from(rows) * ROW_BYTES) >> 20;
    ensure!(data_mib >= 40, "--tables times --rows must be at least 210,000");
    let option = if data_mib / 5 >= MEMORY_MIB_MIN { "--memory" } else { "--cache-size" };
    let limit = format!("{}MiB", data_mib / 5);
    let server = Server::tidewater_with(program, &[option, &limit])?;
    let sysbench = Sysbench { tables, rows, seconds, text };
    sysbench.prepare(&server)?;
    server.wait_until_idle()?;
    let clients = options.clients.first().copied().unwrap_or(16);
    let samples = measure(&server, sysbench, clients)?;
    ensure!(samples.len() >= 6, "sysbench reported only {} intervals", samples.len());

    println!(
        "{data_mib} MiB of data, {option} {limit}, {clients} clients, {seconds} s. Means of the intervals:\n"
    );
    println!("| | second sixth | last sixth | ratio |\n| --- | --- | --- | --- |");
    let sixth = samples.len() / 6;
    for (series, name) in SERIES.iter().enumerate() {
        let [first, last] = [&samples[sixth..2 * sixth], &samples[samples.len() - sixth..]]
            .map(|part| part.iter().map(|sample| sample.values[series]).sum::<f64>() / sixth as f64);
        println!("| {name} | {first:.1} | {last:.1} | {:.2} |", last / first);
    }
    let folder = command::target_dir().join("steady");
    std::fs::create_dir_all(&folder)?;
    std::fs::write(folder.join("steady.csv"), csv(&samples)?)?;
    std::fs::write(folder.join("steady.svg"), plot(&samples, seconds.into())?)?;
    println!("\nSamples and plots are in {}", folder.display());
    Ok(())
}

fn measure(server: &Server, sysbench: Sysbench, clients: u32) -> anyhow::Result<Vec<Sample>> {
    let mut command = sysbench.command(server, "oltp_read_write", clients);
    command.arg(format!("--report-interval={}", sysbench.seconds.div_ceil(SAMPLES)));
    // The default distribution sends most statements to 1% of the rows, which fit in any cache.
    command.args(["--rand-type=uniform", "--percentile=99", "run"]);
    let mut child = command.stdout(Stdio::piped()).spawn().context("cannot start sysbench")?;
    let mut samples = Vec::new();
    for line in BufReader::new(child.stdout.take().context("the output is not piped")?).lines() {
        let line = line?;
        eprintln!("{line}");
        if let Some([second, rate, latency]) = parse_interval(&line) {
            let [memory, disk] =
                [server.resident_bytes()?, server.disk_bytes()].map(|bytes| (bytes >> 20) as f64);
            samples.push(Sample { second, values: [rate, latency, memory, disk] });
        }
    }
    ensure!(child.wait()?.success(), "sysbench failed");
    Ok(samples)
}

/// The time, rate and latency in a line of progress.
fn parse_interval(line: &str) -> Option<[f64; 3]> {
    let after = |label: &str| line.split_once(label)?.1.split([' ', 's']).next()?.parse().ok();
    Some([after("[ ")?, after("tps: ")?, after("(ms,99%): ")?])
}

fn csv(samples: &[Sample]) -> anyhow::Result<String> {
    let mut text = format!("second,{}\n", SERIES.join(","));
    for Sample { second, values } in samples {
        writeln!(text, "{second},{}", values.map(|value| value.to_string()).join(","))?;
    }
    Ok(text)
}

/// One panel for each series, each from zero.
fn plot(samples: &[Sample], seconds: f64) -> anyhow::Result<String> {
    const WIDTH: f64 = 700.0;
    const HEIGHT: f64 = 120.0;
    let mut svg =
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 800 720" font-family="sans-serif">"#
            .to_owned();
    writeln!(svg, r#"<rect width="800" height="720" fill="white"/>"#)?;
    for (series, name) in SERIES.iter().enumerate() {
        let top = samples.iter().map(|sample| sample.values[series]).fold(1.0, f64::max);
        let unit = 10_f64.powf(top.log10().floor());
        let top = (top / unit).ceil() * unit;
        writeln!(svg, r#"<g transform="translate(60 {})" font-size="12">"#, 30 + 180 * series)?;
        writeln!(svg, r#"<text y="-10" font-weight="bold">{name}</text>"#)?;
        for part in [0.0, 0.5, 1.0] {
            let (x, y) = (WIDTH * part, HEIGHT * (1.0 - part));
            writeln!(svg, r#"<path d="M0 {y}H{WIDTH}M{x} 0V{HEIGHT}" stroke="lightgray"/>"#)?;
            writeln!(svg, r#"<text x="-6" y="{y}" dy="4" text-anchor="end">{}</text>"#, top * part)?;
            writeln!(
                svg,
                r#"<text x="{x}" y="{HEIGHT}" dy="18" text-anchor="middle">{} s</text>"#,
                seconds * part
            )?;
        }
        svg += r#"<polyline fill="none" stroke="steelblue" stroke-width="1.5" points=""#;
        for Sample { second, values } in samples {
            write!(svg, "{:.1},{:.1} ", WIDTH * second / seconds, HEIGHT * (1.0 - values[series] / top))?;
        }
        svg += "\"/></g>\n";
    }
    Ok(svg + "</svg>\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lines_of_progress_are_samples() {
        let line =
            "[ 20s ] thds: 16 tps: 512.30 qps: 10246.00 (r/w/o: 7.0/2.0/1.0) lat (ms,99%): 41.10 err/s: 0.00";
        assert_eq!(parse_interval(line), Some([20.0, 512.3, 41.1]));
        assert_eq!(parse_interval("Threads started!"), None);
    }
}
