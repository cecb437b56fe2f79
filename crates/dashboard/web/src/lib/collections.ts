export const sum = <T>(items: readonly T[], value: (item: T) => number) =>
  items.reduce((total, item) => total + value(item), 0);

export const max = <T>(items: readonly T[], value: (item: T) => number) =>
  items.reduce((largest, item) => Math.max(largest, value(item)), -Infinity);

export const min = <T>(items: readonly T[], value: (item: T) => number) => -max(items, (item) => -value(item));

export function groupBy<T, Key>(items: readonly T[], keyOf: (item: T) => Key): Map<Key, [T, ...T[]]> {
  const groups = new Map<Key, [T, ...T[]]>();
  for (const item of items) {
    const key = keyOf(item);
    const group = groups.get(key);
    if (group) group.push(item);
    else groups.set(key, [item]);
  }
  return groups;
}

/** Returns the multiples of `step` from the one that covers `first` to the one that covers `last`. */
export function steps(first: number, last: number, step: number): number[] {
  const start = Math.floor(first / step);
  return Array.from({ length: Math.floor(last / step) - start + 1 }, (_, index) => (start + index) * step);
}
