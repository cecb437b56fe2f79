import { Group, NativeSelect } from "@mantine/core";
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
  const query = useLiveRows("topSql", [useRange()]);
  const storeQuery = useLiveRows("topSqlByStore", [useRange()]);
  const byStore = groupBy(storeQuery.data?.rows ?? [], (row) => row.store);
  const stores = [...byStore.keys()].filter((id) => id !== null).sort((a, b) => a - b);
  const where = useChoice<string>("cpu", {
    all: "SQL nodes and stores",
    sqlCpu: "SQL nodes",
    storeCpu: "All stores",
    ...Object.fromEntries(stores.map((id) => [`store${id}`, `Store ${id}`])),
  });
  const store = stores.find((id) => where.value === `store${id}`);
  const cpu = (row: CpuTime) =>
    where.value === "sqlCpu" ? row.sqlCpu : row.storeCpu + (where.value === "all" ? row.sqlCpu : 0);
  const byDigest = new Map(query.data?.rows.map((row) => [row.digest, row]));
  const statementsOn = (id: number | null) =>
    (byStore.get(id) ?? []).flatMap(({ digest, storeCpu }) => {
      const statement = byDigest.get(digest);
      return statement ? [{ ...statement, storeCpu }] : [];
    });
  const statements = (store ? statementsOn(store) : [...byDigest.values()]).sort((a, b) => cpu(b) - cpu(a));
  const storeTotals = [...byStore].map(([id, rows]) => ({
    id,
    cpu: sum(rows, (row) => row.storeCpu),
    top: statementsOn(id).find((row) => row.digest),
  }));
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
    numberColumn(store ? `Store ${store} CPU` : "Store CPU", (row) => row.storeCpu, duration),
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
          actions={
            <NativeSelect
              size="xs"
              aria-label="Component"
              {...where}
              onChange={(event) => where.onChange(event.target.value)}
            />
          }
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
                <History top={top} cpu={cpu} store={store} />
                <DataTable rows={statements} columns={columns} noun="statement" />
              </>
            )}
          </Loaded>
        </Card>
        <Card title="CPU by store">
          <Loaded
            query={storeQuery}
            empty={<Empty icon={Cpu} title="No store has reported CPU time in this time range" />}
          >
            {() => <StoreTotals stores={storeTotals.sort((a, b) => b.cpu - a.cpu)} />}
          </Loaded>
        </Card>
      </RequireProcess>
    </Page>
  );
}

interface StoreTotal {
  id: number | null;
  cpu: number;
  top: Statement | undefined;
}

function StoreTotals({ stores }: { stores: StoreTotal[] }) {
  const total = sum(stores, (store) => store.cpu);
  const columns: Column<StoreTotal>[] = [
    { title: "Store", value: (store) => store.id ?? "Others" },
    {
      title: "Most expensive statement",
      wide: true,
      value: ({ top }) => top?.text ?? null,
      render: ({ top }) => top && <StatementLink {...top} />,
    },
    numberColumn("Share", (store) => store.cpu / total, percent),
    numberColumn("CPU", (store) => store.cpu, duration),
  ];
  return <DataTable rows={stores} columns={columns} pageSize={10} />;
}

function History({ top, cpu, store }: { top: Statement[]; store: number | undefined; cpu: (row: CpuTime) => number }) {
  // Sorted, so that a change of rank does not change the query.
  const digests = top.map((row) => row.digest).sort();
  const parameters: [string, number] = [digests.join(), useRange()];
  const { data, error } = useLiveRows(
    store ? "topSqlStoreHistory" : "topSqlHistory",
    store ? [...parameters, store] : parameters,
  );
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
