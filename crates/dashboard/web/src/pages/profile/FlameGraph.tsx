import { useState } from "react";
import { max } from "../../lib/collections";
import { percent } from "../../lib/format";
import { OTHER_COLOR, seriesColor } from "../../theme";
import { shortName, type Frame } from "./frames";

const ROW_HEIGHT = 20;
const VISIBLE_SHARE_MIN = 0.003;

/** Gives the functions of one crate the same color. */
function color(name: string): string {
  const crate = /^[<&]*(\w+)::/.exec(name)?.[1];
  return crate ? seriesColor(new TextEncoder().encode(crate).reduce((a, b) => a + b)) : OTHER_COLOR;
}

export function FlameGraph({
  root,
  search,
  format,
}: {
  root: Frame;
  search: string;
  format: (weight: number) => string;
}) {
  const [chosen, setFocus] = useState(root);
  const focus = chosen.ancestors().includes(root) ? chosen : root;
  const span = focus.x1 - focus.x0;
  const frames = [
    ...focus.ancestors().slice(1).reverse(),
    ...focus.descendants().filter((frame) => frame.x1 - frame.x0 >= span * VISIBLE_SHARE_MIN),
  ];
  return (
    <div className="flame-graph">
      <div style={{ height: (max(frames, (frame) => frame.depth) + 1) * ROW_HEIGHT }}>
        {frames.map((frame) => {
          const { name } = frame.data;
          const style = {
            top: frame.depth * ROW_HEIGHT,
            height: ROW_HEIGHT,
            left: `${(100 * Math.max(0, frame.x0 - focus.x0)) / span}%`,
            width: `${100 * Math.min(1, (frame.x1 - frame.x0) / span)}%`,
            background: `${color(name)}70`,
            opacity: frame.depth >= focus.depth && name.toLowerCase().includes(search) ? 1 : 0.35,
          };
          const title = `${name}\n${format(frame.value ?? 0)} (${percent(frame.x1 - frame.x0)})`;
          return (
            <button key={`${frame.depth} ${frame.x0}`} style={style} title={title} onClick={() => setFocus(frame)}>
              {shortName(name)}
            </button>
          );
        })}
      </div>
    </div>
  );
}
