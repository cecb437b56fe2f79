// The page and its settings live in the URL fragment (#/statements?range=1h), so every view has a link.

import { useSyncExternalStore } from "react";

function subscribe(notify: () => void) {
  addEventListener("hashchange", notify);
  return () => removeEventListener("hashchange", notify);
}

function current() {
  const [, page = "", query = ""] = /^#\/([^?]*)(.*)$/.exec(location.hash) ?? [];
  return { page: page || "overview", parameters: new URLSearchParams(query) };
}

/** Returns a link to a page that keeps the time range. */
export function link(page: string, parameters: Record<string, string | null> = {}): string {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries({ range: current().parameters.get("range"), ...parameters })) {
    if (value) query.set(name, value);
  }
  return `#/${page}?${query.toString()}`.replace(/\?$/, "");
}

export const usePage = () => useSyncExternalStore(subscribe, () => current().page);

export function setParameter(name: string, value: string) {
  const { page, parameters } = current();
  history.replaceState(null, "", link(page, { ...Object.fromEntries(parameters), [name]: value }));
  dispatchEvent(new Event("hashchange"));
}

/** A parameter of the page; the empty string if absent. */
export function useParameter(name: string): [string, (value: string) => void] {
  const value = useSyncExternalStore(subscribe, () => current().parameters.get(name) ?? "");
  return [value, (next) => setParameter(name, next)];
}

/** A parameter that is a key of `labels` (by default the first), as the properties of a SegmentedControl. */
export function useChoice<Key extends string>(name: string, labels: Record<Key, string>) {
  const [given, onChange] = useParameter(name);
  const value = (Object.hasOwn(labels, given) ? given : Object.keys(labels)[0]) as Key;
  return { value, onChange, data: Object.entries<string>(labels).map(([value, label]) => ({ value, label })) };
}

const RANGE_SECONDS = { "10m": 600, "1h": 3600, "6h": 21_600, "24h": 86_400 };

export const useRangeChoice = () => useChoice("range", { "10m": "10 min", "1h": "1 h", "6h": "6 h", "24h": "24 h" });

/** The length of the selected time range in seconds. */
export const useRange = () => RANGE_SECONDS[useRangeChoice().value];
