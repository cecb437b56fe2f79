import { Alert, Badge } from "@mantine/core";
import { SearchX } from "lucide-react";
import { useLiveRows } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { PauseButton } from "../../components/controls";
import { DataTable, numberColumn, type Column } from "../../components/DataTable";
import { Card, Figures, Page } from "../../components/layout";
import { SqlLine } from "../../components/Sql";
import { Empty, Loaded } from "../../components/states";
import { bytes, count, dateTime, duration, plural } from "../../lib/format";
import { link } from "../../lib/location";
import { IDLE_ADVICE } from "../sessions/advice";
import { KillButton } from "../sessions/KillButton";
import { describeLock, describeSession } from "../sessions/waits";
import { transactionState } from "./state";

type Transaction = Rows["transactions"];
type Statement = Rows["transactionStatements"];

/** A shorter pause is a normal part of a conversation with the client. */
const IDLE_SECONDS = 3;

export const transactionLink = (id: string, session: string) => link("transactions", { id, session });

export function describeLocks({ keysLocked, hasRanges }: Transaction): string {
  if (keysLocked === null) return "–";
  return `${plural(keysLocked, "key")}${hasRanges ? ", ranges" : ""}`;
}

export function TransactionDetail({ id, session }: { id: string; session: string }) {
  const query = useLiveRows("transactions", ["all"]);
  const found = query.data?.rows.find((row) => row.id === id && row.session === session);
  const absent = (
    <Empty icon={SearchX} title="This transaction is not recorded">
      Each node keeps only its latest transactions that were slow or waited for a lock.
    </Empty>
  );
  return (
    <Page
      parent={["transactions", "Transactions"]}
      title={`Session ${session}`}
      description={
        found &&
        `${found.user} at ${found.host} on ${found.instance}, since ${dateTime(found.started)}, ${found.isolation}`
      }
      actions={
        <>
          {found?.ended === null && <KillButton session={{ ...found, id: session }} target="session" />}
          <PauseButton />
        </>
      }
    >
      <Loaded query={query} empty={absent}>
        {() => (found ? <Details transaction={found} /> : absent)}
      </Loaded>
    </Page>
  );
}

function Details({ transaction }: { transaction: Transaction }) {
  const { id, session, idle, ended } = transaction;
  const statements = useLiveRows("transactionStatements", [id, session]);
  const waits = (useLiveRows("currentWaits", []).data?.rows ?? []).filter(() => ended === null);
  const blocked = waits.filter((wait) => wait.holder === session);
  const notes = [
    ...waits
      .filter((wait) => wait.waiter === session)
      .map((wait) => `It waits for ${describeSession(wait.holder, wait.holderUser)}: ${describeLock(wait)}.`),
    ...blocked.map((wait) => `It blocks ${describeSession(wait.waiter, wait.waiterUser)}: ${describeLock(wait)}.`),
  ].slice(0, 10);
  if ((idle ?? 0) >= IDLE_SECONDS) notes.push(IDLE_ADVICE.join(" "));
  const rows = statements.data?.rows ?? [];
  const byOrdinal = new Map(rows.map((row) => [row.ordinal, row]));
  const pauseBefore = (row: Statement) => {
    const previous = byOrdinal.get(row.ordinal - 1);
    return previous ? Math.max(0, row.started - previous.started - previous.seconds) : null;
  };
  const columns: Column<Statement>[] = [
    numberColumn("#", (row) => row.ordinal, String),
    {
      title: "Statement",
      wide: true,
      value: (row) => row.text,
      render: ({ text, digest }) => (
        <SqlLine sql={text} href={digest ? link("statements", { digest, db: transaction.db }) : undefined} />
      ),
    },
    numberColumn("Idle before", pauseBefore, duration),
    numberColumn("Duration", (row) => row.seconds, duration),
    numberColumn("Lock wait", (row) => row.lockWait, duration),
    { title: "Error", value: (row) => row.error, render: (row) => row.error && <Badge color="red">{row.error}</Badge> },
  ];
  const omitted = (rows.at(-1)?.ordinal ?? 0) - rows.length;
  return (
    <>
      {notes.length > 0 && (
        <Alert color="orange" py="xs">
          {[...new Set(notes)].map((note) => (
            <div key={note}>{note}</div>
          ))}
        </Alert>
      )}
      <Figures
        values={{
          State: transactionState(transaction),
          [ended === null ? "Age" : "Duration"]: duration(transaction.seconds),
          ...(idle !== null && { Idle: duration(idle) }),
          "Lock wait": duration(transaction.lockWait),
          Locks: describeLocks(transaction),
          "Rows changed": count(transaction.rowsModified),
          Size: bytes(transaction.bytes),
        }}
      />
      <Card
        title="Statements"
        description={[
          transaction.tables && `The transaction uses ${transaction.tables}.`,
          omitted > 0 && `${plural(omitted, "statement")} in the middle could not be kept.`,
        ]
          .filter(Boolean)
          .join(" ")}
      >
        <Loaded query={statements} empty={<Empty icon={SearchX} title="No statements were recorded" />}>
          {() => <DataTable rows={rows} columns={columns} noun="statement" pageSize={61} />}
        </Loaded>
      </Card>
    </>
  );
}
