// Reads the server's named queries and keeps them up to date.

import { keepPreviousData, queryOptions, useQuery, type UseQueryResult } from "@tanstack/react-query";
import { plainWarning } from "../lib/format";
import { useParameter } from "../lib/location";
import { post } from "./client";
import type { Output, ParametersOf, Rows } from "./rows";

const REFRESH_MS = 5000;
/** An expensive query is repeated less often, so that it runs for at most this share of the time. */
const DUTY_CYCLE = 0.1;

export interface Result<Row> {
  rows: Row[];
  warnings: string[];
  elapsedMs: number;
}

export type Query<Row> = UseQueryResult<Result<Row>>;

export function rowsQuery<Name extends keyof Rows>(name: Name, parameters: ParametersOf<Name>) {
  return queryOptions({
    queryKey: [name, parameters] as unknown[],
    queryFn: async ({ signal }): Promise<Result<Rows[Name]>> => {
      const started = performance.now();
      const output = await post<Output & { warnings: string[] }>(`queries/${name}`, parameters, { signal });
      const rows = output.rows.map((values) => {
        const row: Record<string, unknown> = {};
        output.columns.forEach(({ name, numeric }, index) => {
          row[name] = numeric && values[index] !== null ? Number(values[index]) : values[index];
        });
        return row as Rows[Name];
      });
      if (output.truncated) output.warnings.push(`The result is too large. Only ${rows.length} rows are shown.`);
      return {
        rows,
        warnings: [...new Set(output.warnings.map(plainWarning))],
        elapsedMs: performance.now() - started,
      };
    },
  });
}

/** Reads a query once, and again after the user has changed something. */
export function useRows<Name extends keyof Rows>(name: Name, parameters: ParametersOf<Name>): Query<Rows[Name]> {
  return useQuery({ ...rowsQuery(name, parameters), refetchOnWindowFocus: false });
}

/** Reads a query repeatedly while the tab is visible and updates are not paused. */
export function useLiveRows<Name extends keyof Rows>(name: Name, parameters: ParametersOf<Name>): Query<Rows[Name]> {
  const [paused] = useParameter("paused");
  return useQuery({
    ...rowsQuery(name, parameters),
    placeholderData: keepPreviousData,
    refetchOnWindowFocus: !paused,
    refetchInterval: ({ state }) => !paused && Math.max(REFRESH_MS, (state.data?.elapsedMs ?? 0) / DUTY_CYCLE),
  });
}

/** The server's settings and clock. Pages use this clock, since the browser's may differ. */
export function useServer() {
  return useLiveRows("server", []).data?.rows[0];
}

export function usePrivileges() {
  return useQuery({
    queryKey: ["privileges"],
    queryFn: () => post<{ process: boolean; super: boolean; kill: boolean }>("privileges"),
  }).data;
}
