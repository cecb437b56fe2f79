import type { Rows } from "../../api/rows";
import type { ClusterStatus } from "../../api/status";
import { parseBytes } from "../../lib/format";

export type Store = Rows["stores"];

export const isStoreDown = (store: Store) => store.state === "Down" || store.state === "Disconnected";

/** Corrects a row with the last survey, which notices a failure long before the heartbeats are missed. */
export function surveyed(store: Store, status: ClusterStatus | undefined): Store {
  const found = status?.stores.find(({ id }) => id === store.id);
  if (!found) return store;
  const state = store.state === "Up" && found.state !== "up" ? "Disconnected" : store.state;
  return { ...store, state, leaders: found.leaders };
}

/** The used share of the store's disk; NaN if the store has not reported its capacity. */
export const diskShare = (store: Store) => 1 - parseBytes(store.available) / parseBytes(store.capacity);

export function storeLabels(store: Store): string {
  const labels = JSON.parse(store.labels) as { key: string; value: string }[] | null;
  return (labels ?? []).map(({ key, value }) => `${key}=${value}`).join(", ");
}
