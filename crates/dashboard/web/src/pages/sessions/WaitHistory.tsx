import { Box } from "@mantine/core";
import { CircleCheck } from "lucide-react";
import { useLiveRows } from "../../api/queries";
import type { PastWait, Rows } from "../../api/rows";
import { DataTable, numberColumn, type Column } from "../../components/DataTable";
import { Card } from "../../components/layout";
import { SqlLine } from "../../components/Sql";
import { StateBadge } from "../../components/StateBadge";
import { Empty, Loaded } from "../../components/states";
import { dateTime, digestText, duration } from "../../lib/format";
import { describeKey } from "./waits";

const COMMON_COLUMNS: Column<PastWait>[] = [
  { title: "Time", value: (wait) => wait.time, render: (wait) => dateTime(wait.time) },
  { title: "Session", value: (wait) => wait.session },
  {
    title: "Statement",
    wide: true,
    value: (wait) => wait.text,
    render: (wait) => <SqlLine sql={digestText(wait.text)} />,
  },
  { title: "Key", value: (wait) => describeKey(wait.keyInfo) },
  {
    title: "Locked by",
    value: (wait) => wait.holderText,
    render: (wait) => (
      <Box w="20vw">
        <SqlLine sql={digestText(wait.holderText)} />
      </Box>
    ),
  },
];

const WAIT_COLUMNS: Column<Rows["lockWaitHistory"]>[] = [
  ...COMMON_COLUMNS,
  numberColumn("Waited", (wait) => wait.seconds, duration),
  { title: "Outcome", value: (wait) => wait.outcome, render: (wait) => <StateBadge state={wait.outcome} /> },
];

const DEADLOCK_COLUMNS: Column<Rows["deadlocks"]>[] = [
  ...COMMON_COLUMNS,
  { title: "Deadlock", value: (wait) => wait.id },
];

export function WaitHistory() {
  const waits = useLiveRows("lockWaitHistory", []);
  const deadlocks = useLiveRows("deadlocks", []);
  return (
    <>
      <Card title="Recent lock waits">
        <Loaded query={waits} empty={<Empty icon={CircleCheck} title="No waits were recorded" />}>
          {(rows) => <DataTable rows={rows} columns={WAIT_COLUMNS} noun="wait" pageSize={10} />}
        </Loaded>
      </Card>
      <Card title="Recent deadlocks">
        <Loaded query={deadlocks} empty={<Empty icon={CircleCheck} title="No deadlocks were recorded" />}>
          {(rows) => <DataTable rows={rows} columns={DEADLOCK_COLUMNS} noun="wait" pageSize={10} />}
        </Loaded>
      </Card>
    </>
  );
}
