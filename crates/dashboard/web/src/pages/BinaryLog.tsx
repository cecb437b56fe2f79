import { Alert } from "@mantine/core";
import { useLiveRows } from "../api/queries";
import type { Rows } from "../api/rows";
import { DataTable, numberColumn, type Column } from "../components/DataTable";
import { Card } from "../components/layout";
import { bytes, count, duration } from "../lib/format";

const COLUMNS: Column<Rows["binaryLog"]>[] = [
  { title: "Position", value: (log) => log.position },
  { title: "GTIDs", wide: true, value: (log) => log.gtids },
  numberColumn("Lag", (log) => log.lagSeconds, duration),
  numberColumn("Size", (log) => log.bytes, bytes),
  numberColumn("Consumers", (log) => log.consumers, count),
  numberColumn("Largest backlog", (log) => log.bytesBehind, bytes),
];

/** Shown only while the binary log is enabled. */
export function BinaryLog() {
  const log = useLiveRows("binaryLog", []).data?.rows[0];
  if (!log) return null;
  return (
    <Card title="Binary log">
      {log.error && <Alert color="red">{log.error}</Alert>}
      <DataTable rows={[log]} columns={COLUMNS} noun="log" />
    </Card>
  );
}
