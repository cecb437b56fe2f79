import { Text } from "@mantine/core";
import { Network } from "lucide-react";
import { useLiveRows } from "../api/queries";
import type { Rows } from "../api/rows";
import { PauseButton } from "../components/controls";
import { DataTable, numberColumn, type Column } from "../components/DataTable";
import { Card, Page } from "../components/layout";
import { SqlLine } from "../components/Sql";
import { StateBadge } from "../components/StateBadge";
import { Empty, Loaded, RequireProcess } from "../components/states";
import { groupBy, sum } from "../lib/collections";
import { bytes, count, dateTime, digestText, duration } from "../lib/format";
import { link, useParameter } from "../lib/location";

type Task = Rows["mppTasks"];
type Query = [Task, ...Task[]];

const textOf = ([task]: Query) => digestText(task.text) || `Query ${task.id}`;

const stateOf = (query: Query) =>
  ["failed", "running", "queued", "cancelled"].find((state) => query.some((task) => task.state === state)) ??
  "finished";

const TASK_COLUMNS: Column<Task>[] = [
  { title: "Fragment", value: (task) => task.fragment },
  { title: "Exchange", value: (task) => task.exchangeType },
  { title: "Store", value: (task) => task.store },
  { title: "State", value: (task) => task.state, render: (task) => <StateBadge state={task.state} /> },
  numberColumn("Rows", (task) => task.rowsSent, count),
  numberColumn("Sent", (task) => task.bytesSent, bytes),
  numberColumn("Duration", (task) => task.seconds, duration),
  numberColumn("CPU time", (task) => task.cpu, duration),
  numberColumn("Peak memory", (task) => task.memory, bytes),
  numberColumn("Spilled", (task) => task.spilled, bytes),
];

function Queries({ tasks }: { tasks: Task[] }) {
  const [id] = useParameter("query");
  const [paused] = useParameter("paused");
  const queries = groupBy(tasks, (task) => task.id);
  const selected = queries.get(id || (tasks[0]?.id ?? ""));
  const columns: Column<Query>[] = [
    {
      title: "Statement",
      wide: true,
      value: textOf,
      render: (query) => <SqlLine sql={textOf(query)} href={link("mpp", { query: query[0].id, paused })} />,
    },
    { title: "Session", value: ([task]) => task.session },
    { title: "State", value: stateOf, render: (query) => <StateBadge state={stateOf(query)} /> },
    numberColumn("Started", ([task]) => task.started, dateTime),
    numberColumn("Tasks", (query) => query.length, count),
    numberColumn("CPU time", (query) => sum(query, (task) => task.cpu), duration),
    numberColumn("Sent", (query) => sum(query, (task) => task.bytesSent), bytes),
  ];
  return (
    <>
      <Card title="Running and recent queries">
        <DataTable rows={[...queries.values()]} columns={columns} pageSize={8} />
      </Card>
      <Card title={id ? "Tasks of the selected query" : "Tasks of the latest query"}>
        {selected ? (
          <>
            <Text component="div" size="sm" px="md" py="xs">
              <SqlLine sql={textOf(selected)} />
              <Text size="xs" c="red">
                {selected.find((task) => task.error)?.error}
              </Text>
            </Text>
            <DataTable rows={selected} columns={TASK_COLUMNS} noun="task" />
          </>
        ) : (
          <Empty icon={Network} title="This query is no longer in the history" />
        )}
      </Card>
    </>
  );
}

export function MppTasks() {
  const tasks = useLiveRows("mppTasks", []);
  const empty = (
    <Empty icon={Network} title="No MPP queries">
      Queries appear here when their joins, aggregations or windows run on the stores.
    </Empty>
  );
  return (
    <Page title="MPP tasks" description="The parts of queries that run on each store." actions={<PauseButton />}>
      <RequireProcess>
        <Loaded query={tasks} empty={empty}>
          {(rows) => <Queries tasks={rows} />}
        </Loaded>
      </RequireProcess>
    </Page>
  );
}
