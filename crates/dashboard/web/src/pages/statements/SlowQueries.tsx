import { Badge, SegmentedControl } from "@mantine/core";
import { Timer } from "lucide-react";
import { useLiveRows, useServer } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { RangePicker, SearchBox, useSearch } from "../../components/controls";
import { DataTable, numberColumn, type Column } from "../../components/DataTable";
import { Card, Page, ShareBar } from "../../components/layout";
import { SqlLine } from "../../components/Sql";
import { Empty, Loaded, RecordingNotes, Warnings } from "../../components/states";
import { max } from "../../lib/collections";
import { count, dateTime, duration } from "../../lib/format";
import { link, useChoice, useParameter, useRange } from "../../lib/location";
import { SlowQueryDetail } from "./SlowQueryDetail";

export function SlowQueries() {
  const [id] = useParameter("id");
  const [session] = useParameter("session");
  return id ? <SlowQueryDetail id={id} session={session} /> : <SlowQueryList />;
}

function SlowQueryList() {
  const server = useServer();
  const search = useSearch();
  const order = useChoice("order", { latest: "Latest", slowest: "Slowest" });
  const query = useLiveRows("slowQueries", [useRange(), search, order.value]);
  const longest = max(query.data?.rows ?? [], (row) => row.total);
  const columns: Column<Rows["slowQueries"]>[] = [
    {
      title: "Query",
      wide: true,
      value: (row) => row.text,
      render: ({ text, id, session }) => <SqlLine sql={text} href={link("slow-queries", { id, session })} />,
    },
    {
      title: "Duration",
      numeric: true,
      value: (row) => row.total,
      render: (row) => <ShareBar share={row.total / longest} label={duration(row.total)} color="orange.5" />,
    },
    { title: "Finished", value: (row) => row.id, render: (row) => dateTime(row.time) },
    { title: "Database", value: (row) => row.db },
    { title: "User", value: (row) => row.user },
    numberColumn("Lock wait", (row) => row.lockWait, duration),
    numberColumn("Rows read", (row) => row.rowsRead, count),
    {
      title: "Error",
      value: (row) => row.error,
      render: (row) => row.error > 0 && <Badge color="red">{row.error}</Badge>,
    },
  ];
  const empty = (
    <Empty icon={Timer} title={search ? "No slow query matches the search" : "No slow queries in this time range"}>
      To log faster statements too, lower the threshold: <code>SET GLOBAL long_query_time = 0.05</code>
    </Empty>
  );
  return (
    <Page
      title="Slow queries"
      description={`Single executions that took longer than ${duration(server?.slowThreshold)}.`}
      actions={<RangePicker />}
    >
      <RecordingNotes />
      {server?.slowLog === 0 && (
        <Warnings messages={["The slow log is off. Enable it with SET GLOBAL slow_query_log = ON."]} />
      )}
      <Card
        title="Slow log"
        description={`The ${order.value} executions, up to 1,000.`}
        actions={
          <>
            <SegmentedControl aria-label="Order" {...order} />
            <SearchBox label="Search SQL, user or database" />
          </>
        }
      >
        <Loaded query={query} empty={empty}>
          {(rows) => <DataTable key={order.value} rows={rows} columns={columns} noun="execution" />}
        </Loaded>
      </Card>
    </Page>
  );
}
