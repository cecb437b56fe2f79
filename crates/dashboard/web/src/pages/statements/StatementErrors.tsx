import { Badge, Group, Stack, Text } from "@mantine/core";
import { useLiveRows } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { DataTable, numberColumn, type Column } from "../../components/DataTable";
import { Card } from "../../components/layout";
import { SqlBlock, SqlLine } from "../../components/Sql";
import { count, dateTime, plural } from "../../lib/format";
import { useRange } from "../../lib/location";
import { StatementLink } from "./StatementTable";

type Failure = Rows["statementErrors"];

const COUNTED = "Errors that occurred in this time range. Counts run from the first failure that a node remembers.";

function message({ code, message }: Failure) {
  if (code === 1064) return "Syntax error. Only the client receives the details, because they may contain a password.";
  return message ?? "The message is not recorded, because it may contain a password or redacted values.";
}

const REMEDIES: Partial<Record<number, string>> = {
  1048: "Supply a value, or allow NULL in the column.",
  1054: "Correct the column's name, or apply the migration that adds it.",
  1062: "If the row may already exist, use INSERT ... ON DUPLICATE KEY UPDATE.",
  1142: "Grant the privilege that the message names, if the account should have it.",
  1146: "Check the default database of the connection, or create the table.",
  1205: "Another transaction held a lock for too long. Sessions and locks names it.",
  1213: "Retry the transaction. Sessions and locks shows the order in which the rows were locked.",
  1406: "Shorten the value, or widen the column.",
  1451: "Delete the referencing rows first, or declare ON DELETE CASCADE.",
  1452: "Insert the referenced row first.",
  3024: "Make the statement faster, or raise max_execution_time.",
};

const COLUMNS: Column<Failure>[] = [
  { title: "Error", value: (row) => row.code, render: (row) => <Badge color="red">{row.code}</Badge> },
  {
    title: "Statement",
    wide: true,
    value: (row) => row.text,
    render: (row) => (
      <Stack gap={2}>
        {row.digest ? <StatementLink {...row} /> : <SqlLine sql={row.text} />}
        <Text size="xs" c="dimmed" className="wrapped anywhere">
          {message(row)}
        </Text>
      </Stack>
    ),
  },
  numberColumn("Failures", (row) => row.failures, count),
  { title: "Database", value: (row) => row.db },
  { title: "Users", value: (row) => row.users },
  numberColumn("First", (row) => row.firstSeen, dateTime),
  numberColumn("Last", (row) => row.lastSeen, dateTime),
];

/** The statements that failed recently, if there are any. */
export function FailingStatements() {
  const rows = useLiveRows("statementErrors", ["", useRange()]).data?.rows ?? [];
  return (
    rows.length > 0 && (
      <Card title="Failing statements" description={COUNTED}>
        <DataTable rows={rows} columns={COLUMNS} pageSize={5} />
      </Card>
    )
  );
}

/** The errors of one statement, or only those with one number. */
export function StatementErrors({ digest, db, code }: { digest: string; db: string | null; code?: number }) {
  const all = useLiveRows("statementErrors", [digest, useRange()]).data?.rows ?? [];
  const rows = all.filter((row) => (!db || row.db === db) && row.code === (code ?? row.code));
  return (
    rows.length > 0 && (
      <Card title="Why it fails" description={`${COUNTED} Each message is from one recent failure.`}>
        {rows.map((row) => (
          <Stack key={`${row.code} ${row.db ?? ""}`} component="article" className="advice" gap="xs">
            <Group gap="xs">
              <h3>Error {row.code}</h3>
              <Badge color="red">{plural(row.failures, "failure")}</Badge>
              <Text size="xs" c="dimmed">
                {dateTime(row.firstSeen)} to {dateTime(row.lastSeen)}, by {row.users}
              </Text>
            </Group>
            <Text size="sm" className="anywhere">
              {message(row)}
            </Text>
            {REMEDIES[row.code] && (
              <Text size="sm" c="dimmed">
                {REMEDIES[row.code]}
              </Text>
            )}
            <SqlBlock sql={row.sample} />
          </Stack>
        ))}
      </Card>
    )
  );
}
