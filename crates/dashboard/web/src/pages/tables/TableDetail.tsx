import { Badge, Box, Button, Group } from "@mantine/core";
import { KeyRound, SearchX } from "lucide-react";
import { quoteName } from "../../api/editor";
import { useRows, useServer } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { ActionButton } from "../../components/Confirm";
import { RefreshButton } from "../../components/controls";
import { DataTable, numberColumn, type Column } from "../../components/DataTable";
import { Card, Figures, Page } from "../../components/layout";
import { SqlBlock } from "../../components/Sql";
import { Empty, Loaded, Warnings } from "../../components/states";
import { sum } from "../../lib/collections";
import { bytes, count, dateTime, qualified } from "../../lib/format";
import { link } from "../../lib/location";
import { ANALYZE, REMOVE_INDEX } from "../advice/Advice";

export const ESTIMATES =
  "Rows and sizes are estimates from the last ANALYZE TABLE. Sizes count the values in one copy, not disk space.";

/** Says over which time an index counts as unused. */
export function useCountedNote(since: number | null | undefined) {
  if (useServer()?.recording === 0) return "Index use is not counted while tidewater_recording is OFF.";
  return since ? `Index use is counted since ${dateTime(since)}, or since an index was created.` : "";
}

interface Name {
  db: string;
  table: string;
}

export function TableDetail({ db, table }: Name) {
  const actions = (
    <>
      <ActionButton
        label="Analyze table"
        action={{ ...ANALYZE, run: `ANALYZE TABLE ${quoteName(db)}.${quoteName(table)}` }}
      />
      <Button component="a" variant="default" href={link("statements", { search: table })}>
        Statements
      </Button>
      <RefreshButton />
    </>
  );
  return (
    <Page parent={["tables", "Tables"]} title={qualified(db, table)} description={ESTIMATES} actions={actions}>
      <Loaded
        query={useRows("tableSize", [db, table])}
        empty={
          <Empty icon={SearchX} title="Table not found">
            It does not exist, or your account has no privilege on it.
          </Empty>
        }
      >
        {(sizes) => {
          const indexes = sizes.filter((size) => size.name !== null);
          const own = sizes.find((size) => size.name === null) ?? sizes[0];
          return (
            <>
              <Figures
                values={{
                  Rows: count(own.rowCount),
                  Data: bytes(own.bytes),
                  "Index data": bytes(own.rowCount === null ? null : sum(indexes, (size) => size.bytes ?? 0)),
                  Analyzed: own.rowCount === null ? "Never" : dateTime(own.analyzed),
                  "Changed rows": count(own.modified),
                }}
              />
              <Indexes db={db} table={table} sizes={indexes} />
              <Definition db={db} table={table} />
            </>
          );
        }}
      </Loaded>
    </Page>
  );
}

function Indexes({ db, table, sizes }: Name & { sizes: Rows["tableSize"][] }) {
  type Index = Rows["tableIndexes"];
  const usage = useRows("indexUsage", [db, table]).data;
  const used = ({ name }: Index) => usage?.rows.find((row) => row.name === name);
  // Only the advisor knows whether a constraint needs an index, and whether it was used before a restart.
  const advice = useRows("maintenanceAdvice", []).data?.rows.filter(
    (row) => row.database === db && row.table === table,
  );
  const columns: Column<Index>[] = [
    {
      title: "Index",
      value: (row) => row.name,
      render: (row) => (
        <Group gap="xs" wrap="nowrap">
          {row.name}
          {row.isUnique === 1 && <Badge color="gray">Unique</Badge>}
          {row.isVisible === 0 && <Badge color="gray">Invisible</Badge>}
          {row.name !== "PRIMARY" && used(row)?.statements === 0 && <Badge color="orange">Unused</Badge>}
        </Group>
      ),
    },
    { title: "Columns", wide: true, value: (row) => row.parts },
    numberColumn("Size", (row) => sizes.find((size) => size.name === row.name)?.bytes ?? null, bytes),
    numberColumn("Statements", (row) => used(row)?.statements ?? null, count),
    numberColumn("Rows read", (row) => used(row)?.rowsRead ?? null, count),
    numberColumn("Last read", (row) => used(row)?.lastRead ?? null, dateTime),
    {
      title: "",
      numeric: true,
      render: (row) => {
        const run = advice?.find((finding) => finding.index_name === row.name)?.statement;
        return run && <ActionButton label={REMOVE_INDEX.title} action={{ ...REMOVE_INDEX, run }} />;
      },
    },
  ];
  return (
    <Card
      title="Indexes"
      description={`${useCountedNote(usage?.rows[0]?.since)} An unused index may still enforce a constraint.`}
    >
      <Warnings messages={usage?.warnings ?? []} />
      <Loaded query={useRows("tableIndexes", [db, table])} empty={<Empty icon={KeyRound} title="No indexes" />}>
        {(rows) => <DataTable rows={rows} columns={columns} />}
      </Loaded>
    </Card>
  );
}

function Definition({ db, table }: Name) {
  return (
    <Card title="Definition">
      <Loaded query={useRows("tableDefinition", [db, table])} empty={null}>
        {([row]) => (
          <Box px="md" pb="md">
            <SqlBlock sql={row["Create Table"]} />
          </Box>
        )}
      </Loaded>
    </Card>
  );
}
