export interface Operator {
  name: string;
  depth: number;
  estimated: number | null;
  actual: number | null;
  task: string;
  object: string;
  details: string;
  execution: string;
}

/** Splits a recorded plan, which is EXPLAIN's output with tabs and a header line. */
export function parsePlan(text: string | null): Operator[] {
  const [header = [], ...rows] = (text ?? "")
    .split("\n")
    .filter(Boolean)
    .map((line) => line.split("\t"));
  return planOperators(header, rows);
}

export function planOperators(header: string[], rows: (string | null)[][]): Operator[] {
  return rows.map((row) => {
    const field = (name: string) => row[header.indexOf(name)] ?? "";
    const number = (name: string) => (/^\d/.test(field(name)) ? Number(field(name)) : null);
    const name = field("id").replace(/^[ │├└─]*/, "");
    return {
      name,
      depth: Math.floor((field("id").length - name.length) / 2),
      estimated: number("estRows"),
      actual: number("actRows"),
      task: field("task"),
      object: field("access object"),
      details: field("operator info"),
      execution: field("execution info"),
    };
  });
}

/** Whether the estimate is wrong by enough to have misled the optimizer. */
export function isMisestimated({ estimated, actual }: Operator): boolean {
  if (estimated === null || actual === null) return false;
  return Math.max(estimated, actual) >= Math.max(1000, 10 * Math.min(estimated, actual));
}
