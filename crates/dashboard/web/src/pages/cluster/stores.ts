import type { Rows } from "../../api/rows";
import { parseBytes } from "../../lib/format";

export type Store = Rows["stores"];

export const isStoreDown = (store: Store) => store.state === "Down" || store.state === "Disconnected";

/** The used share of the store's disk; NaN if the store has not reported its capacity. */
export const diskShare = (store: Store) => 1 - parseBytes(store.available) / parseBytes(store.capacity);

export function storeLabels(store: Store): string {
  const labels = JSON.parse(store.labels) as { key: string; value: string }[] | null;
  return (labels ?? []).map(({ key, value }) => `${key}=${value}`).join(", ");
}
