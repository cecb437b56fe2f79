// The calculations behind the pages, without a browser.

import { expect, test } from "@playwright/test";
import type { Rows } from "../src/api/rows";
import { toCsv } from "../src/lib/export";
import { bytes, digestText, duration, parseBytes, plainWarning } from "../src/lib/format";
import { buildGrid, keyLabel } from "../src/pages/heatmap/grid";
import { loadProblems } from "../src/pages/overview/problems";
import { timeline } from "../src/pages/overview/timeline";
import { parseFolded, shortName, withoutRuntime } from "../src/pages/profile/frames";

const SAMPLE: Rows["load"] = {
  instance: "a",
  time: 0,
  seconds: 5,
  statements: 10,
  errors: 0,
  connections: 1,
  p50: null,
  p99: null,
  cpu: 1,
  cores: 4,
  memory: 1,
  memoryLimit: null,
  caches: null,
  buffers: null,
  work: null,
  unaccounted: null,
  diskUsed: null,
  diskFree: null,
};

test("units", () => {
  expect([0, 0.000025, 0.3, 90, null].map(duration)).toEqual(["0", "25 µs", "300 ms", "1.5 min", "–"]);
  expect(["1.5GiB", "12B", ""].map(parseBytes).map(bytes)).toEqual(["1.5 GiB", "12 B", "–"]);
});

test("exports escape formulas but not negative numbers", () => {
  for (const text of ["=1", "+1", "-1+2", "@a", " =1", "\t1", "-1\n=2"])
    expect(toCsv([[text]])).toBe(`\ufeff"'${text}"`);
  for (const text of ["-1", "-1.5e-7", "a;=1"]) expect(toCsv([[text]])).toBe(`\ufeff"${text}"`);
});

test("a late sample does not lower the total, but an outage does", () => {
  const samples = [0, 5, 10, 15, 20].map((time) => ({ ...SAMPLE, time }));
  samples.splice(1, 0, { ...SAMPLE, instance: "b", time: 4 });
  expect(timeline(samples).values("statements", "sum")).toEqual([20, 20, 20, 10, 10]);
  expect(timeline([SAMPLE]).values("p99", "max")).toEqual([null]);
});

test("only recent problems are reported", () => {
  const failing = { ...SAMPLE, errors: 2, cpu: 3.8 };
  expect(loadProblems([failing], 0).map(({ text }) => text)).toEqual([
    "20% of recent statements failed.",
    "The CPU is 95% busy.",
  ]);
  expect(loadProblems([failing, { ...SAMPLE, time: 60 }], 0)).toEqual([]);
});

test("the heat map spreads a range over the rows that it overlaps", () => {
  const range = { db: "d", table: "t", index: null, seconds: 10, readBytes: 0, writtenKeys: 0, writtenBytes: 0 };
  const { bands } = buildGrid(
    [
      { ...range, time: 1000, startKey: "0A", endKey: "", readKeys: 8 },
      { ...range, time: 1020, startKey: "0A", endKey: "0B", readKeys: 5 },
    ],
    "readKeys",
  );
  expect(bands[0]?.rows.map((row) => row.values.slice(-3))).toEqual([
    [4, 0, 5],
    [4, 0, 0],
  ]);
});

test("hiding runtime frames keeps all samples", () => {
  const root = parseFolded(withoutRuntime("t;tokio::run;f<[u8; 4]>;core::copy 3\nt;std::g<[u8; 4]>;f<[u8; 4]> 1\n"));
  expect(root.descendants().map((frame) => `${frame.data.name} ${frame.value ?? 0}`)).toEqual([
    "All 4",
    "t 4",
    "f<[u8; 4]> 4",
    "core::copy 3",
  ]);
});

test("labels", () => {
  expect(plainWarning("Store 4 is unavailable: store db1:20160 is unreachable: tcp connect error")).toBe(
    "The node at db1:20160 is unreachable, so its data is not shown.",
  );
  expect(digestText("select `a , b` , f ( ? )")).toBe("select `a , b`, f (?)");
  expect(keyLabel("7480000000000000255F7280000000000001F200")).toBe("row 499");
  expect(shortName("<a::Timed<Pin<<b::Session>::run::{closure#0}>> as core::Future>::poll")).toBe("Timed::poll");
  expect(shortName("a::b::run::<u8>::{closure#0}")).toBe("b::run");
});
