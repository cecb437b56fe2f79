import { Anchor, Badge, Text } from "@mantine/core";
import { Database, Table2 } from "lucide-react";
import { useRows } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { RefreshButton, SearchBox, useSearch } from "../../components/controls";
import { DataTable, numberColumn, type Column } from "../../components/DataTable";
import { Card, Page } from "../../components/layout";
import { Empty, Loaded, Warnings } from "../../components/states";
import { bytes, count, dateTime, qualified } from "../../lib/format";
import { link, useParameter } from "../../lib/location";
import { ESTIMATES, TableDetail, useCountedNote } from "./TableDetail";

const DATABASE_COLUMNS: Column<Rows["databaseSizes"]>[] = [
  {
    title: "Database",
    wide: true,
    value: (row) => row.name,
    render: (row) => <NameLink name={row.name} href={link("tables", { db: row.name })} />,
  },
  numberColumn("Size", (row) => row.bytes, bytes),
  numberColumn("Rows", (row) => row.rowCount, count),
  numberColumn("Tables", (row) => row.tableCount, count),
  numberColumn("Not analyzed", (row) => row.unanalyzed, count),
];

export function Tables() {
  const [db] = useParameter("db");
  const [table] = useParameter("table");
  if (table) return <TableDetail db={db} table={table} />;
  return (
    <Page
      title={db || "Tables"}
      parent={db ? ["tables", "Tables"] : undefined}
      description={ESTIMATES}
      actions={<RefreshButton />}
    >
      {!db && <Databases />}
      <TableList db={db} />
    </Page>
  );
}

function NameLink({ name, href }: { name: string; href: string }) {
  return (
    <Anchor href={href} title={name} inherit>
      {name}
    </Anchor>
  );
}

function Databases() {
  return (
    <Card title="Databases" description="Totals leave out the tables that have not been analyzed.">
      <Loaded
        query={useRows("databaseSizes", [])}
        empty={
          <Empty icon={Database} title="No databases">
            You see the databases on which your account has a privilege.
          </Empty>
        }
      >
        {(rows) => <DataTable rows={rows} columns={DATABASE_COLUMNS} pageSize={5} />}
      </Loaded>
    </Card>
  );
}

function TableList({ db }: { db: string }) {
  const search = useSearch();
  const usage = useRows("unreadIndexes", [db]).data;
  const key = (row: { db: string; name: string }) => JSON.stringify([row.db, row.name]);
  const unread = new Map(usage?.rows.map((row) => [key(row), row.indexCount]));
  const counted = useCountedNote(usage?.rows[0]?.since);
  const columns: Column<Rows["tableSizes"]>[] = [
    {
      title: "Table",
      wide: true,
      value: (row) => qualified(row.db, row.name),
      render: (row) => (
        <NameLink
          name={qualified(db ? null : row.db, row.name)}
          href={link("tables", { db: row.db, table: row.name })}
        />
      ),
    },
    numberColumn("Rows", (row) => row.rowCount, count),
    numberColumn("Data", (row) => row.dataBytes, bytes),
    numberColumn("Index data", (row) => row.indexBytes, bytes),
    numberColumn("Indexes", (row) => row.indexCount, count),
    {
      title: "Unused",
      numeric: true,
      value: (row) => unread.get(key(row)) ?? 0,
      render: (row) => unread.has(key(row)) && <Badge color="orange">{unread.get(key(row))} unused</Badge>,
    },
    {
      title: "Analyzed",
      numeric: true,
      value: (row) => row.analyzed,
      render: (row) =>
        row.rowCount === null ? (
          <Text inherit c="dimmed">
            Never
          </Text>
        ) : (
          dateTime(row.analyzed)
        ),
    },
    numberColumn("Changed rows", (row) => row.modified, count),
  ];
  return (
    <Card
      title="Tables by size"
      description={`The largest 1,000; search to find others. ${counted}`}
      actions={<SearchBox label="Search table names" />}
    >
      <Warnings messages={usage?.warnings ?? []} />
      <Loaded
        query={useRows("tableSizes", [db, search])}
        empty={
          <Empty icon={Table2} title={search ? "No table matches the search" : "No tables"}>
            You see the tables on which your account has a privilege.
          </Empty>
        }
      >
        {(rows) => <DataTable rows={rows} columns={columns} noun="table" />}
      </Loaded>
    </Card>
  );
}
