import { Anchor, Group, Tooltip, useComputedColorScheme } from "@mantine/core";
import { Fragment, useEffect, useRef, useState, type MouseEvent } from "react";
import { clock, dateTime, duration, type Format } from "../../lib/format";
import { setParameter } from "../../lib/location";
import { keyLabel, type Band, type Grid } from "./grid";

const HEIGHT = 440;
const SCALES = {
  light: ["#e3f0fb", "#c3e0f6", "#9acbef", "#74b0e6", "#7090dc", "#8a70cb", "#ad54ac", "#c93c7e", "#d42a45"],
  dark: ["#1b2c47", "#223d6b", "#394b91", "#6253a6", "#9357a6", "#c45d92", "#e97472", "#f9a04f", "#fbd75b"],
};

export function HeatGrid({ grid, format }: { grid: Grid; format: Format }) {
  const scale = SCALES[useComputedColorScheme()];
  const time = (share: number) => clock((grid.times[0] ?? 0) + share * grid.times.length * grid.step);
  return (
    <div className="heat-map">
      {grid.bands.map((band) => (
        <Fragment key={band.name}>
          <Anchor
            component="button"
            size="xs"
            c="inherit"
            ta="right"
            truncate
            title={band.name}
            onClick={() => setParameter("search", band.name)}
          >
            {band.name}
          </Anchor>
          <BandCanvas grid={grid} band={band} scale={scale} format={format} />
        </Fragment>
      ))}
      <Group className="heat-axis" justify="space-between">
        {[0, 0.25, 0.5, 0.75, 1].map((share) => (
          <span key={share}>{time(share)}</span>
        ))}
      </Group>
      <Group className="heat-axis" justify="flex-end" gap="xs">
        0<span className="heat-scale" style={{ background: `linear-gradient(to right, ${scale.join()})` }} />
        {format(grid.highest)} per {duration(grid.step)}, logarithmic
      </Group>
    </div>
  );
}

/** One canvas pixel is one cell. */
function BandCanvas({ grid, band, scale, format }: { grid: Grid; band: Band; scale: string[]; format: Format }) {
  const canvas = useRef<HTMLCanvasElement>(null);
  const [tooltip, setTooltip] = useState(band.name);

  useEffect(() => {
    const context = canvas.current?.getContext("2d");
    if (!context) return;
    context.clearRect(0, 0, grid.times.length, band.rows.length);
    for (const [y, row] of band.rows.entries()) {
      for (const [x, value] of row.values.entries()) {
        context.fillStyle =
          scale[Math.ceil((Math.log1p(value) / Math.log1p(grid.highest)) * scale.length) - 1] ?? "transparent";
        context.fillRect(x, y, 1, 1);
      }
    }
  }, [grid, band, scale]);

  function describe({ currentTarget, nativeEvent }: MouseEvent) {
    const column = Math.floor((nativeEvent.offsetX / currentTarget.clientWidth) * grid.times.length);
    const row = band.rows[Math.floor((nativeEvent.offsetY / currentTarget.clientHeight) * band.rows.length)];
    if (row)
      setTooltip(
        `${dateTime(grid.times[column])}: about ${format(row.values[column])}\nFrom ${keyLabel(row.startKey)}\nBefore ${keyLabel(row.endKey)}`,
      );
  }

  return (
    <Tooltip.Floating label={<pre>{tooltip}</pre>} fz="xs">
      <div>
        <canvas
          ref={canvas}
          role="img"
          aria-label={`Traffic of ${band.name}`}
          width={grid.times.length}
          height={band.rows.length}
          style={{ height: HEIGHT / grid.bands.length }}
          onMouseMove={describe}
        />
      </div>
    </Tooltip.Floating>
  );
}
