// Puts the samples of several nodes, taken at different moments and intervals, on one time axis.

import type { Rows } from "../../api/rows";
import { groupBy, max, steps, sum } from "../../lib/collections";

type Sample = Rows["load"];
export type Measure = Exclude<keyof Sample, "instance">;

const POINTS_MAX = 360;
const STEP_SECONDS_MIN = 5;

export function timeline(samples: Sample[]) {
  const [first, last] = [samples[0]?.time ?? 0, samples.at(-1)?.time ?? 0];
  const step = STEP_SECONDS_MIN * Math.max(1, Math.ceil((last - first) / POINTS_MAX / STEP_SECONDS_MIN));
  const x = steps(first, last, step).map((time) => time + step);
  const nodes = [...groupBy(samples, (sample) => sample.instance).values()].map((own) => {
    const byStep = groupBy(own, (sample) => (Math.floor(sample.time / step) + 1) * step);
    let previous: Sample | undefined;
    return x.map((time) => {
      const within = byStep.get(time);
      previous = within?.at(-1) ?? previous;
      // A sample holds until the next is overdue. Otherwise totals would dip whenever one node samples later.
      return within ?? (previous && time - step - previous.time < 1.5 * previous.seconds ? [previous] : []);
    });
  });

  /** Averages a measure within each step and node, and combines the nodes. */
  function values(measure: Measure, combine: "sum" | "max"): (number | null)[] {
    return x.map((_, index) => {
      const means = nodes.flatMap((node) => {
        const known = node[index]?.flatMap((sample) => sample[measure] ?? []) ?? [];
        return known.length > 0 ? sum(known, Number) / known.length : [];
      });
      return means.length > 0 ? (combine === "sum" ? sum : max)(means, Number) : null;
    });
  }

  return { x, values, nodeCount: nodes.length };
}
