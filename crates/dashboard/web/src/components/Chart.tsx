import { useComputedColorScheme } from "@mantine/core";
import { useElementSize } from "@mantine/hooks";
import { useEffect, useRef, useState } from "react";
import uPlot from "uplot";
import { dateTime } from "../lib/format";
import { chartOptions, plottedSeries, type ChartData } from "./chartOptions";
import { Swatch } from "./layout";

export function Chart({ data, label, height = 150 }: { data: ChartData; label: string; height?: number }) {
  const { ref: frame, width } = useElementSize<HTMLDivElement>();
  const target = useRef<HTMLDivElement>(null);
  const scheme = useComputedColorScheme();
  const [index, setIndex] = useState<number | null>(null);

  useEffect(() => {
    if (!target.current || width === 0) return;
    const hooks = { setCursor: [(plot: uPlot) => setIndex(plot.cursor.idx ?? null)] };
    const values = plottedSeries(data).map((series) => series.values);
    const plot = new uPlot(
      { ...chartOptions(data, scheme), width, height, hooks },
      [data.x, ...values],
      target.current,
    );
    return () => plot.destroy();
  }, [data, scheme, width, height]);

  return (
    <div className="chart" ref={frame} style={{ height }} onMouseLeave={() => setIndex(null)}>
      <div ref={target} role="img" aria-label={label} />
      {index !== null && (
        <div className="tooltip" style={index > data.x.length / 2 ? { left: 64 } : { right: 16 }}>
          <b>{data.categories?.[index] ?? dateTime(data.x[index])}</b>
          {data.series.map(({ label, color, values }, position) => (
            <div key={position}>
              <Swatch color={color} />
              <span className="cut">{label}</span>
              <b>{data.format(values[index])}</b>
            </div>
          ))}
        </div>
      )}
    </div>
  );
}
