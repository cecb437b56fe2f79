import { Anchor, Group, NativeSelect, SimpleGrid, Text } from "@mantine/core";
import { ChartLine } from "lucide-react";
import { memo } from "react";
import { useLiveRows } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { Chart } from "../../components/Chart";
import type { Series } from "../../components/chartOptions";
import { RangePicker } from "../../components/controls";
import { Card, Page, Swatch } from "../../components/layout";
import { Empty, RequireProcess } from "../../components/states";
import { sum } from "../../lib/collections";
import { bytes, count, duration, type Format } from "../../lib/format";
import { link, useParameter, useRange } from "../../lib/location";
import { ERROR_COLOR, OTHER_COLOR, seriesColor } from "../../theme";
import { StatementTable } from "../statements/StatementTable";
import { Health } from "./Health";
import { timeline, type Measure } from "./timeline";

export function Overview() {
  const samples = useLiveRows("load", [useRange()]).data?.rows;
  const [wanted, setNode] = useParameter("node");
  const nodes = [...new Set(samples?.map((sample) => sample.instance))].sort();
  const node = nodes.includes(wanted) ? wanted : "";
  const nodePicker = nodes.length > 1 && (
    <NativeSelect
      size="xs"
      aria-label="Node"
      data={[{ value: "", label: "All nodes" }, ...nodes]}
      value={node}
      onChange={(event) => setNode(event.target.value)}
    />
  );
  return (
    <Page
      title="Overview"
      description="Load, resources and anything that needs attention."
      actions={
        <>
          {nodePicker}
          <RangePicker />
        </>
      }
    >
      <RequireProcess>
        <Health />
        {samples && <Charts samples={samples} node={node} />}
        <Card
          title="Most time-consuming statements"
          actions={
            <Anchor size="xs" href={link("statements")}>
              View all
            </Anchor>
          }
        >
          <StatementTable search="" top={5} />
        </Card>
      </RequireProcess>
    </Page>
  );
}

const Charts = memo(function Charts({ samples, node }: { samples: Rows["load"][]; node: string }) {
  if (samples.length === 0) {
    return (
      <div className="card">
        <Empty icon={ChartLine} title="No samples yet">
          The server measures its load every five seconds.
        </Empty>
      </div>
    );
  }
  const { x, values, nodeCount } = timeline(samples.filter((sample) => !node || sample.instance === node));
  const total = (label: string, measure: Measure, color: string) => [{ label, color, values: values(measure, "sum") }];
  const latest = (measure: Measure) => values(measure, "sum").at(-1);
  // Percentiles of different nodes cannot be merged.
  const latency = [
    { label: "p99", color: seriesColor(1), values: values("p99", "max") },
    { label: "Median", color: seriesColor(0), values: values("p50", "max") },
  ];
  const memory = [
    ...total("Unaccounted", "unaccounted", OTHER_COLOR),
    ...total("Buffers", "buffers", seriesColor(3)),
    ...total("Caches", "caches", seriesColor(2)),
    ...total("Work", "work", seriesColor(1)),
  ];
  const chart = (title: string, description: string, format: Format, series: Series[]) => (
    <Card
      title={title}
      description={description}
      actions={
        <Text fz={22} fw={600}>
          {format(series[0]?.values.at(-1))}
        </Text>
      }
    >
      <Chart label={`${title} over time`} data={{ x, series, format }} />
    </Card>
  );
  const limit = (text: string) => (nodeCount > 1 ? `by ${nodeCount} nodes` : text);
  return (
    <SimpleGrid cols={{ base: 1, md: 2, lg: 3 }}>
      {chart("Throughput", "Statements per second", count, total("Statements", "statements", seriesColor(0)))}
      {chart("Latency", `p99 and median${nodeCount > 1 ? ", slowest node" : ""}`, duration, latency)}
      {chart("Errors", "Failed statements per second", count, total("Errors", "errors", ERROR_COLOR))}
      {chart(
        "CPU",
        `Cores used ${limit(`of ${count(latest("cores"))}`)}`,
        count,
        total("Cores", "cpu", seriesColor(3)),
      )}
      <Card
        title="Memory"
        description={`Used ${limit(`of ${bytes(latest("memoryLimit"))}`)}`}
        actions={
          <Text fz={22} fw={600}>
            {bytes(sum(memory, (series) => series.values.at(-1) ?? 0))}
          </Text>
        }
      >
        <Chart label="Memory over time" height={126} data={{ x, series: memory, format: bytes, kind: "stacked" }} />
        <Group gap="sm" fz="xs" justify="center" h={24}>
          {memory.map(({ label, color }) => (
            <Group key={label} gap={4}>
              <Swatch color={color} />
              {label}
            </Group>
          ))}
        </Group>
      </Card>
      {chart(
        "Disk",
        nodeCount > 1
          ? `All files on the file systems of ${nodeCount} data directories`
          : `Whole file system; ${bytes(latest("diskFree"))} free`,
        bytes,
        total("Used", "diskUsed", seriesColor(0)),
      )}
    </SimpleGrid>
  );
});
