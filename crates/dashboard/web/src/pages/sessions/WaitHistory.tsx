import { CircleCheck } from "lucide-react";
import { useLiveRows } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { DataTable, numberColumn, type Column } from "../../components/DataTable";
import { Card } from "../../components/layout";
import { SqlLine } from "../../components/Sql";
import { StateBadge } from "../../components/StateBadge";
import { Empty, Loaded } from "../../components/states";
import { dateTime, digestText, duration } from "../../lib/format";
import { SessionLink } from "./SessionLink";
import { describeKey, describeSession, LOCK_NAMES } from "./waits";

type Wait = Rows["pastWaits"];

function partyColumn(title: string, side: "waiter" | "holder"): Column<Wait> {
  const sql = (wait: Wait) => digestText(wait[`${side}Text`]);
  return {
    title,
    value: (wait) => `${describeSession(wait[side], wait[`${side}User`])}: ${sql(wait)}`,
    render: (wait) => (
      <div className="wait-cell">
        <SessionLink session={wait[side]} user={wait[`${side}User`]} transaction={wait[`${side}Trx`]} />
        <SqlLine sql={sql(wait)} />
      </div>
    ),
  };
}

const COLUMNS: Column<Wait>[] = [
  { title: "Time", value: (wait) => wait.time, render: (wait) => dateTime(wait.time) },
  numberColumn("Waited", (wait) => wait.seconds, duration),
  partyColumn("Waiter", "waiter"),
  {
    title: "Lock",
    wide: true,
    value: (wait) => `${LOCK_NAMES[wait.type]} on ${describeKey(wait)}`,
    render: (wait) => (
      <span title={describeKey(wait)}>
        {LOCK_NAMES[wait.type]}
        <br />
        {describeKey(wait)}
      </span>
    ),
  },
  partyColumn("Holder", "holder"),
  { title: "Outcome", value: (wait) => wait.outcome, render: (wait) => <StateBadge state={wait.outcome} /> },
];

export function WaitHistory() {
  const waits = useLiveRows("pastWaits", []);
  return (
    <Card title="Recent lock waits" description="Waits of at least 10 ms for rows and ranges.">
      <Loaded query={waits} empty={<Empty icon={CircleCheck} title="No waits were recorded" />}>
        {(rows) => <DataTable rows={rows} columns={COLUMNS} noun="wait" pageSize={10} />}
      </Loaded>
    </Card>
  );
}
