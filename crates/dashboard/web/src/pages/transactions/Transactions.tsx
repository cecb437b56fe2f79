import { Anchor } from "@mantine/core";
import { CircleCheck } from "lucide-react";
import { useLiveRows, usePrivileges } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { PauseButton, SearchBox, useSearch } from "../../components/controls";
import { DataTable, numberColumn, type Column } from "../../components/DataTable";
import { Card, Page } from "../../components/layout";
import { SqlLine } from "../../components/Sql";
import { StateBadge } from "../../components/StateBadge";
import { Empty, Loaded, Warnings } from "../../components/states";
import { bytes, count, dateTime, duration } from "../../lib/format";
import { useParameter } from "../../lib/location";
import { KillButton } from "../sessions/KillButton";
import { transactionState } from "./state";
import { describeLocks, TransactionDetail, transactionLink } from "./TransactionDetail";

type Transaction = Rows["transactions"];

const FIRST_COLUMNS: Column<Transaction>[] = [
  {
    title: "Session",
    value: (row) => row.session,
    render: (row) => (
      <Anchor href={transactionLink(row.id, row.session)} inherit title={row.instance}>
        {row.session}
      </Anchor>
    ),
  },
  { title: "State", value: transactionState, render: (row) => <StateBadge state={transactionState(row)} /> },
];

const SIZE_COLUMNS: Column<Transaction>[] = [
  { title: "User", value: (row) => row.user },
  numberColumn("Statements", (row) => row.statements, count),
  { title: "Locks", numeric: true, value: (row) => row.keysLocked, render: describeLocks },
  numberColumn("Rows changed", (row) => row.rowsModified, count),
  numberColumn("Size", (row) => row.bytes, bytes),
];

const statementColumn = (title: string): Column<Transaction> => ({
  title,
  wide: true,
  value: (row) => row.text,
  render: (row) => <SqlLine sql={row.text ?? ""} href={transactionLink(row.id, row.session)} />,
});

const OPEN_COLUMNS: Column<Transaction>[] = [
  ...FIRST_COLUMNS,
  numberColumn("Age", (row) => row.seconds, duration),
  numberColumn("Idle", (row) => row.idle, duration),
  ...SIZE_COLUMNS,
  statementColumn("Last statement"),
  { title: "", render: (row) => <KillButton session={{ ...row, id: row.session }} target="session" /> },
];

const FINISHED_COLUMNS: Column<Transaction>[] = [
  ...FIRST_COLUMNS,
  numberColumn("Duration", (row) => row.seconds, duration),
  numberColumn("Lock wait", (row) => row.lockWait, duration),
  ...SIZE_COLUMNS,
  statementColumn("First statement"),
  { title: "Finished", value: (row) => row.ended, render: (row) => dateTime(row.ended) },
];

export function Transactions() {
  const [id] = useParameter("id");
  const [session] = useParameter("session");
  return id ? <TransactionDetail id={id} session={session} /> : <TransactionList />;
}

function TransactionList() {
  const query = useLiveRows("transactions", ["all"]);
  const search = useSearch().toLowerCase();
  const matches = (row: Transaction) =>
    [row.session, row.user, row.db, row.tables, row.text].join(" ").toLowerCase().includes(search);
  const rows = query.data?.rows.filter(matches) ?? [];
  const table = (shown: Transaction[], columns: Column<Transaction>[], absence: string) =>
    shown.length > 0 ? (
      <DataTable rows={shown} columns={columns} noun="transaction" pageSize={15} />
    ) : (
      <Empty icon={CircleCheck} title={search ? "No transaction matches the search" : absence} />
    );
  const [open, finished] = [rows.filter((row) => row.ended === null), rows.filter((row) => row.ended !== null)];
  const cards = (
    <>
      <Card title="Open transactions" description="Locks and sizes are as of the last completed statement.">
        {table(open, OPEN_COLUMNS, "No transaction is open")}
      </Card>
      <Card title="Recent transactions" description="Those that took 250 ms or longer, or waited for a lock.">
        {table(finished, FINISHED_COLUMNS, "No transactions were recorded")}
      </Card>
    </>
  );
  return (
    <Page
      title="Transactions"
      description="What each transaction has run, written and locked."
      actions={
        <>
          <SearchBox label="Search transactions" />
          <PauseButton />
        </>
      }
    >
      {usePrivileges()?.process === false && (
        <Warnings messages={["Without the PROCESS privilege, you see only your own transactions."]} />
      )}
      <Loaded query={query} empty={cards}>
        {() => cards}
      </Loaded>
    </Page>
  );
}
