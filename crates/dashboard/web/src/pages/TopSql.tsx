import { Group, SegmentedControl } from "@mantine/core";
import { Cpu } from "lucide-react";
import { useLiveRows } from "../api/queries";
import type { CpuTime, Rows } from "../api/rows";
import { Chart } from "../components/Chart";
import { RangePicker } from "../components/controls";
import { DataTable, numberColumn, type Column } from "../components/DataTable";
import { Card, Page, ShareBar, Swatch } from "../components/layout";
import { Empty, Failure, Loaded, RecordingNotes, RequireProcess } from "../components/states";
import { groupBy, max, min, steps, sum } from "../lib/collections";
import { count, duration, percent } from "../lib/format";
import { useChoice, useRange } from "../lib/location";
import { OTHER_COLOR, seriesColor } from "../theme";
import { StatementLink } from "./statements/StatementTable";

type Statement = Rows["topSql"];

const CHARTED_STATEMENTS = 6;
const BARS_MAX = 120;

export function TopSql() {
  const where = useChoice("cpu", { all: "All", sqlCpu: "SQL nodes", storeCpu: "Stores" });
  const cpu = (row: CpuTime) => (where.value === "all" ? row.sqlCpu + row.storeCpu : row[where.value]);
  const query = useLiveRows("topSql", [useRange()]);
  const statements = [...(query.data?.rows ?? [])].sort((a, b) => cpu(b) - cpu(a));
  const top = statements.filter((row) => row.digest).slice(0, CHARTED_STATEMENTS);
  const total = sum(statements, cpu);
  const color = (row: Statement) => (top.includes(row) ? seriesColor(top.indexOf(row)) : OTHER_COLOR);
  const columns: Column<Statement>[] = [
    {
      title: "Statement",
      wide: true,
      value: (row) => row.text,
      render: (row) => (
        <Group gap="xs" wrap="nowrap">
          <Swatch color={color(row)} />
          <StatementLink {...row} />
        </Group>
      ),
    },
    {
      title: "Share",
      numeric: true,
      value: (row) => cpu(row) / total || 0,
      render: (row) => <ShareBar share={cpu(row) / total} label={percent(cpu(row) / total)} color={color(row)} />,
    },
    numberColumn("SQL node CPU", (row) => row.sqlCpu, duration),
    numberColumn("Store CPU", (row) => row.storeCpu, duration),
    numberColumn("Count", (row) => row.executions, count),
    numberColumn("Per execution", (row) => (row.executions ? cpu(row) / row.executions : null), duration),
  ];
  return (
    <Page
      title="Top SQL"
      description="The statements that use the CPU, including those that are still running."
      actions={<RangePicker />}
    >
      <RequireProcess>
        <RecordingNotes />
        <Card
          title="CPU by statement"
          description="Cores in use"
          actions={<SegmentedControl aria-label="Component" {...where} />}
        >
          <Loaded
            query={query}
            empty={
              <Empty icon={Cpu} title="No CPU time in this time range">
                Statements appear here as soon as they run.
              </Empty>
            }
          >
            {() => (
              <>
                <History top={top} cpu={cpu} />
                <DataTable rows={statements} columns={columns} noun="statement" />
              </>
            )}
          </Loaded>
        </Card>
      </RequireProcess>
    </Page>
  );
}

function History({ top, cpu }: { top: Statement[]; cpu: (row: CpuTime) => number }) {
  // Sorted, so that a change of rank does not change the query.
  const digests = top.map((row) => row.digest).sort();
  const { data, error } = useLiveRows("topSqlHistory", [digests.join(), useRange()]);
  if (error && !data) return <Failure error={error} />;
  const rows = data?.rows ?? [];
  const [first, last, finest] = [
    min(rows, (row) => row.time),
    max(rows, (row) => row.time),
    max(rows, (row) => row.seconds),
  ];
  const step = finest * Math.max(1, Math.ceil((last - first) / finest / BARS_MAX));
  const x = rows.length > 0 ? steps(Math.min(first, last - 20 * step), last, step) : [];
  const byTime = groupBy(rows, (row) => Math.floor(row.time / step) * step);
  const cores = (place: number) =>
    x.map((time) => sum(byTime.get(time) ?? [], (row) => (row.place === place ? cpu(row) : 0)) / step);
  const series = [
    ...top.map((row, index) => ({
      label: row.text ?? "",
      color: seriesColor(index),
      values: cores(digests.indexOf(row.digest) + 1),
    })),
    { label: "Other statements", color: OTHER_COLOR, values: cores(0) },
  ];
  return <Chart label="CPU by statement over time" height={260} data={{ x, series, format: count, kind: "stacked" }} />;
}
