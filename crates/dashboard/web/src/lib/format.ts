// Numbers and times for display. An unknown value is a dash, never a zero.

export type Format = (value: number | null | undefined) => string;

const known =
  (format: (value: number) => string): Format =>
  (value) =>
    typeof value === "number" && Number.isFinite(value) ? format(value) : "–";

const significant = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const TIME_OF_DAY = { hour: "2-digit", minute: "2-digit", second: "2-digit", hourCycle: "h23" } as const;
const timeOfDay = new Intl.DateTimeFormat("en", TIME_OF_DAY);
const dateAndTime = new Intl.DateTimeFormat("en", { month: "short", day: "numeric", ...TIME_OF_DAY });

type Units = [name: string, size: number][];
const SECONDS: Units = [
  ["d", 86_400],
  ["h", 3600],
  ["min", 60],
  ["s", 1],
  ["ms", 1e-3],
  ["µs", 1e-6],
];
const BYTES: Units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"]
  .map<Units[0]>((name, power) => [name, 1024 ** power])
  .reverse();

const scaled = (units: Units) =>
  known((value) => {
    const unit = units.find(([, size]) => value >= size) ?? units.at(-1);
    return unit && value !== 0 ? `${significant.format(value / unit[1])} ${unit[0]}` : "0";
  });

export const duration = scaled(SECONDS);
export const bytes = scaled(BYTES);
export const count = known((value) => (value >= 100 && value < 100_000 ? whole : compact).format(value));
export const percent = known((share) => `${Number((share * 100).toFixed(1))}%`);
export const clock = known((seconds) => timeOfDay.format(seconds * 1000));
export const dateTime = known((seconds) => dateAndTime.format(seconds * 1000));

export const plural = (value: number, noun: string) => `${whole.format(value)} ${noun}${value === 1 ? "" : "s"}`;
export const qualified = (...names: (string | null | undefined)[]) => names.filter(Boolean).join(".");

/** Reads a size as PD prints it, such as "1.5GiB". */
export function parseBytes(text: string): number {
  return parseFloat(text) * (BYTES.find(([name]) => text.endsWith(name))?.[1] ?? NaN);
}

/** Removes the spaces that normalization puts around punctuation, except in quoted names. */
export const digestText = (text: string | null) => (text ?? "").replace(/(`[^`]*`)| (?=[,)])|(\() /g, "$1$2");

/** Replaces a chain of transport errors by one sentence, which is the same for every table that reports the node. */
export function plainWarning(warning: string): string {
  const address = /(\S+:\d+) .*is unreachable/.exec(warning)?.[1];
  return address ? `The node at ${address} is unreachable, so its data is not shown.` : warning;
}
