import uPlot from "uplot";
import { bytes, clock, type Format } from "../lib/format";

export interface Series {
  label: string;
  color: string;
  values: (number | null)[];
}

export interface ChartData {
  /** Unix seconds, or positions in `categories`. */
  x: number[];
  categories?: string[];
  series: Series[];
  format: Format;
  kind?: "lines" | "bars" | "stacked";
}

const POWERS_OF_TWO = Array.from({ length: 60 }, (_, power) => 2 ** power);
const WHOLE_STEPS = [1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000];

/** Stacks are drawn as running totals from the largest to the smallest, each covering part of the one before. */
export function plottedSeries({ series, kind }: ChartData): Series[] {
  if (kind !== "stacked") return series;
  let totals: number[] = [];
  return series
    .map((one) => {
      totals = one.values.map((value, index) => (value ?? 0) + (totals[index] ?? 0));
      return { ...one, values: totals };
    })
    .reverse();
}

export function chartOptions(data: ChartData, scheme: "light" | "dark"): Omit<uPlot.Options, "width" | "height"> {
  const { x, categories, format, kind = "lines" } = data;
  const axis = {
    stroke: scheme === "dark" ? "#94a0b2" : "#626e80",
    font: "11px Inter, sans-serif",
    ticks: { show: false },
    grid: { stroke: scheme === "dark" ? "#242e3c" : "#edf0f4", width: 1 },
  };
  const [first = 0, second = first + 1] = x;
  const margin = kind === "lines" && x.length > 1 ? 0 : (second - first) / 2;
  const label = (value: number, step: number) =>
    categories ? (categories[value]?.slice(0, 12) ?? "") : clock(value).slice(0, step < 60 ? 8 : 5);
  return {
    legend: { show: false },
    padding: [8, 24, 0, 0],
    cursor: { y: false, drag: { x: false }, points: kind === "lines" ? {} : { show: false } },
    scales: {
      x: { time: !categories, range: [first - margin, (x.at(-1) ?? first) + margin] },
      y: { range: (_, low, high) => [Math.min(low, 0) * 1.1, Math.max(high, 0) * 1.15 || 1] },
    },
    axes: [
      {
        ...axis,
        grid: { show: false },
        size: 26,
        space: 80,
        ...(categories && { incrs: WHOLE_STEPS }),
        values: (_plot, ticks, _axis, _space, step) => ticks.map((tick) => label(tick, step)),
      },
      {
        ...axis,
        size: 62,
        space: 28,
        ...(format === bytes && { incrs: POWERS_OF_TWO }),
        values: (_, ticks) => ticks.map(format),
      },
    ],
    series: [
      {},
      ...plottedSeries(data).map(({ color }): uPlot.Series =>
        kind === "lines"
          ? {
              stroke: color,
              fill: `${color}1a`,
              width: 1.5,
              points: { show: true, size: 4, fill: color, filter: isolatedPoints },
            }
          : { fill: color, width: 0, points: { show: false }, paths: uPlot.paths.bars?.({ size: [0.8, 64] }) },
      ),
    ],
  };
}

/** A value between two gaps has no line, so it needs a marker. */
function isolatedPoints(plot: uPlot, series: number): number[] {
  const values = plot.data[series] ?? [];
  const has = (index: number) => typeof values[index] === "number";
  return [...values.keys()].filter((index) => has(index) && !has(index - 1) && !has(index + 1));
}
