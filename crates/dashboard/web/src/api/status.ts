// The status of the cluster, as PD computes it for `tidewater ctl status`.

import { useQuery } from "@tanstack/react-query";
import { useParameter } from "../lib/location";
import { post } from "./client";

const REFRESH_MS = 5000;

export interface Part {
  state: "up" | "down" | "unknown";
  can_stop: { safe: boolean; reason: string };
}

export interface ClusterStatus {
  problems: string[];
  warnings: string[];
  cluster_version: string;
  regions: { total: number } & Record<"unavailable" | "under_replicated" | "unknown", { count: number }>;
  stores: (Part & { id: number; leaders: number })[];
  members: (Part & { name: string; url: string; leader: boolean; cluster_versions: string | null })[];
}

/** `data` is absent while PD does not respond, because an earlier status may no longer be true. */
export function useClusterStatus() {
  const [paused] = useParameter("paused");
  const { data, error, isPending } = useQuery({
    queryKey: ["status"],
    queryFn: ({ signal }) => post<ClusterStatus>("status", null, { signal }),
    refetchOnWindowFocus: !paused,
    refetchInterval: !paused && REFRESH_MS,
  });
  return { data: error ? undefined : data, error, isPending };
}
