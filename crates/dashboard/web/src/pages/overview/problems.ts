// Turns the cluster's state into sentences about what is wrong.

import type { Rows } from "../../api/rows";
import type { ClusterStatus } from "../../api/status";
import { groupBy, sum } from "../../lib/collections";
import { bytes, duration, percent } from "../../lib/format";

export interface Problem {
  text: string;
  /** The page that shows more. */
  page: string;
  /** The statement that is affected. */
  sql?: string | null;
  culprits?: Culprit[];
}

/** A session that causes a problem, with its transaction or else its last statement. */
export interface Culprit {
  text: string;
  transaction?: Rows["transactions"];
  sql?: string | null;
}

const RECENT_SECONDS = 30;
const NEARLY_FULL = 0.9;
const ERROR_SHARE = 0.05;
const ERRORS_MIN = 5;
const SLOW_P99_SECONDS = 1;

export function statusProblems(status: ClusterStatus | undefined): Problem[] {
  const findings = [...(status?.problems ?? []), ...(status?.warnings ?? [])];
  return findings.map((text) => ({ text: `${text.charAt(0).toUpperCase()}${text.slice(1)}.`, page: "cluster" }));
}

export function loadProblems(samples: Rows["load"][], maxConnections: number): Problem[] {
  const since = (samples.at(-1)?.time ?? 0) - RECENT_SECONDS;
  const nodes = groupBy(
    samples.filter((sample) => sample.time > since),
    (sample) => sample.instance,
  );
  const problems: Problem[] = [];
  for (const [instance, recent] of nodes) {
    const report = (page: string, text: string) =>
      problems.push({ page, text: `${text}${nodes.size > 1 ? ` on ${instance}` : ""}.` });
    const last = recent.at(-1) ?? recent[0];
    const errors = sum(recent, (sample) => sample.errors * sample.seconds);
    const failed = errors / sum(recent, (sample) => sample.statements * sample.seconds);
    const cpu = sum(recent, (sample) => sample.cpu ?? 0) / recent.length / (last.cores ?? Infinity);
    if (errors >= ERRORS_MIN && failed > ERROR_SHARE)
      report("statements", `${percent(failed)} of recent statements failed`);
    if (recent.every((sample) => (sample.p99 ?? 0) > SLOW_P99_SECONDS)) {
      report("slow-queries", `The slowest 1% of statements take ${duration(last.p99)} or longer`);
    }
    if (cpu > NEARLY_FULL) report("top-sql", `The CPU is ${percent(cpu)} busy`);
    if ((last.memory ?? 0) > NEARLY_FULL * (last.memoryLimit ?? Infinity)) {
      report("profile", `${bytes(last.memory)} of ${bytes(last.memoryLimit)} of memory is in use`);
    }
    if (maxConnections > 0 && last.connections > NEARLY_FULL * maxConnections) {
      report("sessions", `${last.connections} of ${maxConnections} connections are in use`);
    }
  }
  return problems;
}
