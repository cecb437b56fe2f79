import { Scale } from "lucide-react";
import { useLiveRows } from "../api/queries";
import type { Rows } from "../api/rows";
import { PauseButton } from "../components/controls";
import { DataTable, numberColumn, type Column } from "../components/DataTable";
import { Card, Page } from "../components/layout";
import { SqlLine } from "../components/Sql";
import { Empty, Loaded, RequireProcess } from "../components/states";
import { count, dateTime, duration } from "../lib/format";

const GROUP_COLUMNS: Column<Rows["resourceGroups"]>[] = [
  { title: "Group", wide: true, value: (group) => group.name },
  { title: "Priority", value: (group) => group.priority },
  { title: "Burstable", value: (group) => group.burstable },
  numberColumn("RU/s limit", (group) => group.rateLimit, count),
  numberColumn("RU/s now", (group) => group.rate, count),
  numberColumn("Read RU", (group) => group.readUnits, count),
  numberColumn("Write RU", (group) => group.writeUnits, count),
  numberColumn("CPU time", (group) => group.cpu, duration),
  numberColumn("Waited", (group) => group.waited, duration),
  numberColumn("Rejected", (group) => group.rejected, count),
];

const RUNAWAY_COLUMNS: Column<Rows["runawayQueries"]>[] = [
  { title: "Statement", wide: true, value: (query) => query.text, render: (query) => <SqlLine sql={query.text} /> },
  { title: "Group", value: (query) => query.name },
  { title: "Cause", value: (query) => query.cause },
  { title: "Action", value: (query) => query.action },
  numberColumn("Count", (query) => query.repeats, count),
  numberColumn("First seen", (query) => query.time, dateTime),
];

export function ResourceGroups() {
  const groups = useLiveRows("resourceGroups", []);
  const runaways = useLiveRows("runawayQueries", []);
  const unused = (
    <Empty icon={Scale} title="Resource control is not in use">
      Usage is measured after the first CREATE RESOURCE GROUP, while tidb_enable_resource_control is on.
    </Empty>
  );
  return (
    <Page title="Resource groups" description="Request units (RU) used on all SQL nodes." actions={<PauseButton />}>
      <RequireProcess>
        <Card title="Groups">
          <Loaded query={groups} empty={unused}>
            {(rows) => <DataTable rows={rows} columns={GROUP_COLUMNS} noun="group" />}
          </Loaded>
        </Card>
        <Card title="Runaway queries">
          <Loaded query={runaways} empty={<Empty icon={Scale} title="No query has exceeded a QUERY_LIMIT" />}>
            {(rows) => <DataTable rows={rows} columns={RUNAWAY_COLUMNS} noun="statement" />}
          </Loaded>
        </Card>
      </RequireProcess>
    </Page>
  );
}
