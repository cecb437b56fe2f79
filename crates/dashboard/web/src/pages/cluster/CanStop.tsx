import { Badge, Tooltip } from "@mantine/core";
import type { Part } from "../../api/status";
import type { Column } from "../../components/DataTable";

/** A column that says whether a store or PD member can be stopped now, and why. */
export function canStopColumn<Row>(partOf: (row: Row) => Part | undefined): Column<Row> {
  const answer = (row: Row) => {
    const part = partOf(row);
    if (!part) return "Unknown";
    return part.can_stop.safe ? "Yes" : "No";
  };
  return {
    title: "Can stop",
    value: answer,
    render: (row) => (
      <Tooltip label={partOf(row)?.can_stop.reason ?? "PD has not reported the status"} multiline maw={400}>
        <Badge color={answer(row) === "Yes" ? "teal" : "gray"}>{answer(row)}</Badge>
      </Tooltip>
    ),
  };
}
