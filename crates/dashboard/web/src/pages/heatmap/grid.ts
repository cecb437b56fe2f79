// Turns traffic by key range into a grid. The stores choose different ranges in every interval, so the traffic of each
// range is spread over the rows that it overlaps.

import type { Rows } from "../../api/rows";
import { groupBy, max, min, steps, sum } from "../../lib/collections";
import { qualified } from "../../lib/format";

export type Traffic = Rows["keyTraffic"];
export type Measure = "readKeys" | "writtenKeys" | "readBytes" | "writtenBytes";

/** The rows of one table or index, in key order. */
export interface Band {
  name: string;
  rows: { startKey: string; endKey: string; values: number[] }[];
}

export interface Grid {
  times: number[];
  step: number;
  bands: Band[];
  highest: number;
}

export const BANDS_MAX = 16;
const ROWS_MAX = 128;
const COLUMNS_MIN = 20;
/** Sorts after every hexadecimal key. */
const UNBOUNDED = "∞";

export function objectName({ db, table, index }: Traffic): string {
  return table === null ? "Other keys" : qualified(db, table) + (index ? ` (${index})` : "");
}

export function buildGrid(traffic: Traffic[], measure: Measure): Grid {
  const step = max(traffic, (range) => range.seconds);
  const last = max(traffic, (range) => range.time);
  const times = steps(
    Math.min(
      min(traffic, (range) => range.time),
      last - (COLUMNS_MIN - 1) * step,
    ),
    last,
    step,
  );
  const busiest = [
    ...groupBy(
      traffic.filter((range) => range[measure] > 0),
      objectName,
    ),
  ]
    .map(([name, ranges]) => ({ name, ranges, total: sum(ranges, (range) => range[measure]) }))
    .sort((a, b) => b.total - a.total)
    .slice(0, BANDS_MAX)
    .sort((a, b) => a.name.localeCompare(b.name));
  const bands = busiest.map(({ name, ranges }) => {
    const keys = [...new Set(ranges.flatMap((range) => [range.startKey, range.endKey || UNBOUNDED]))].sort();
    const ranks = new Map(keys.map((key, rank) => [key, rank]));
    const gaps = Math.max(1, keys.length - 1);
    const gapsPerRow = Math.ceil((gaps * busiest.length) / ROWS_MAX);
    const rows = steps(0, gaps - 1, gapsPerRow).map((rank) => ({
      startKey: keys[rank] ?? "",
      endKey: keys[rank + gapsPerRow] ?? keys.at(-1) ?? "",
      values: times.map(() => 0),
    }));
    for (const range of ranges) {
      const from = Math.min(ranks.get(range.startKey) ?? 0, gaps - 1);
      const to = Math.max(ranks.get(range.endKey || UNBOUNDED) ?? 0, from + 1);
      const column = Math.floor((range.time - (times[0] ?? 0)) / step);
      for (const rank of steps(from, to - 1, gapsPerRow)) {
        const overlap = Math.min(to, rank + gapsPerRow) - Math.max(from, rank);
        const values = rows[rank / gapsPerRow]?.values ?? [];
        values[column] = (values[column] ?? 0) + (range[measure] * overlap) / (to - from);
      }
    }
    return { name, rows };
  });
  return {
    times,
    step,
    bands,
    highest: max(
      bands.flatMap((band) => band.rows),
      (row) => max(row.values, Number),
    ),
  };
}

/** Shows the key of a row with an integer handle as that number, and other keys in hexadecimal. */
export function keyLabel(key: string): string {
  const [, handle, successor] = /^74.{16}5F72([78].{15})(00)?$/.exec(key) ?? [];
  return handle ? `row ${String(BigInt(`0x${handle}`) - 2n ** 63n + (successor ? 1n : 0n))}` : key;
}
