import { Text } from "@mantine/core";
import { ListOrdered } from "lucide-react";
import { useLiveRows } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { DataTable, numberColumn, type Column } from "../../components/DataTable";
import { ShareBar } from "../../components/layout";
import { SqlLine } from "../../components/Sql";
import { Empty, Loaded } from "../../components/states";
import { count, digestText, duration } from "../../lib/format";
import { link, useRange } from "../../lib/location";

const STATEMENTS_MAX = 3000;

/** A row without a digest sums the statements that the server no longer keeps apart. */
export function StatementLink({
  digest,
  text,
  db = null,
}: {
  digest: string | null;
  text: string | null;
  db?: string | null;
}) {
  return digest ? (
    <SqlLine sql={digestText(text ?? digest)} href={link("statements", { digest, db })} />
  ) : (
    <Text size="sm" c="dimmed">
      Other statements
    </Text>
  );
}

export function StatementTable({ search, top }: { search: string; top?: number }) {
  const query = useLiveRows("statements", [useRange(), search.replace(/[`\s]/g, ""), top ?? STATEMENTS_MAX]);
  const columns: Column<Rows["statements"]>[] = [
    { title: "Statement", wide: true, value: (row) => row.text, render: (row) => <StatementLink {...row} /> },
    { title: "Database", value: (row) => row.db },
    {
      title: "Total time",
      numeric: true,
      value: (row) => row.total,
      render: (row) => <ShareBar share={row.share} label={duration(row.total)} />,
    },
    numberColumn("Count", (row) => row.executions, count),
    numberColumn("Mean", (row) => row.mean, duration),
    numberColumn("Max", (row) => row.longest, duration),
    numberColumn("Rows read", (row) => row.rowsRead, count),
    numberColumn("Returned", (row) => row.rowsReturned, count),
    {
      title: "Errors",
      numeric: true,
      value: (row) => row.errors,
      render: (row) => (
        <Text inherit c={row.errors ? "red" : "dimmed"}>
          {count(row.errors)}
        </Text>
      ),
    },
  ];
  const empty = (
    <Empty icon={ListOrdered} title={search ? "No statement matches the search" : "No statements in this time range"}>
      Choose a longer range, or run a statement in the <a href={link("sql")}>SQL editor</a>.
    </Empty>
  );
  return (
    <Loaded query={query} empty={empty}>
      {(rows) => <DataTable rows={rows} columns={columns} noun={top ? undefined : "statement"} />}
    </Loaded>
  );
}
