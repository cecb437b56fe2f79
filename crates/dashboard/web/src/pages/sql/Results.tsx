import { Alert, Box, NativeSelect, SegmentedControl, Text } from "@mantine/core";
import { useInputState } from "@mantine/hooks";
import { CircleCheck } from "lucide-react";
import { useState } from "react";
import type { ScriptResponse } from "../../api/editor";
import type { Output } from "../../api/rows";
import { DataTable, type Column } from "../../components/DataTable";
import { Card } from "../../components/layout";
import { PlanTree } from "../../components/PlanTree";
import { SqlBlock } from "../../components/Sql";
import { Empty, Warnings } from "../../components/states";
import { duration, plural } from "../../lib/format";
import { planOperators } from "../../lib/plan";
import { ResultChart } from "./ResultChart";

const CELL_LENGTH_MAX = 10_000;

interface Props {
  response: ScriptResponse;
  /** The editor's line on which the script began. */
  firstLine: number;
}

export function Results({ response: { results, error, warnings, seconds }, firstLine }: Props) {
  const [position, setPosition] = useInputState(String(results.length - 1));
  const [wantedView, setView] = useState("");
  const output = results[Number(position)];
  const header = output?.columns.map((column) => column.name) ?? [];
  const views = header.length === 0 ? [] : header.includes("estRows") ? ["Plan", "Table"] : ["Table", "Chart"];
  const view = views.includes(wantedView) ? wantedView : views[0];
  const positions = results.map((_, index) => ({
    value: String(index),
    label: `Result ${index + 1} of ${results.length}`,
  }));
  const failed = error?.statement;
  const place = failed ? ` in statement ${failed.number}, line ${firstLine + failed.line - 1}` : "";
  const actions = (
    <>
      {results.length > 1 && (
        <NativeSelect size="xs" aria-label="Shown result" data={positions} value={position} onChange={setPosition} />
      )}
      {view && <SegmentedControl aria-label="View" data={views} value={view} onChange={setView} />}
    </>
  );
  return (
    <>
      {error && (
        <Alert color="red" title={`Error ${error.code}${place}`}>
          {error.message}
          {failed && (
            <Box mt="xs">
              <SqlBlock sql={failed.text} />
            </Box>
          )}
        </Alert>
      )}
      <Warnings messages={warnings} />
      {output && (
        <Card title="Result" description={`Finished in ${duration(seconds)}`} actions={actions}>
          {output.truncated && (
            <Warnings
              messages={[
                `The result was cut off after ${plural(output.rows.length, "row")}. Use a SQL client to read all of it.`,
              ]}
            />
          )}
          {!view && <Empty icon={CircleCheck} title={`${plural(output.affectedRows, "row")} affected`} />}
          {view === "Plan" && <PlanTree operators={planOperators(header, output.rows)} />}
          {view === "Table" && (
            <DataTable key={position} rows={output.rows} columns={tableColumns(output)} noun="row" pageSize={50} />
          )}
          {view === "Chart" && <ResultChart key={position} output={output} />}
        </Card>
      )}
    </>
  );
}

function tableColumns(output: Output): Column<Output["rows"][0]>[] {
  return output.columns.map(({ name, numeric }, index) => ({
    title: name,
    numeric,
    value: (row) => row[index] ?? null,
    render: (row) => cell(row[index] ?? null),
  }));
}

function cell(value: string | null) {
  if (value === null)
    return (
      <Text span inherit c="dimmed" fs="italic">
        NULL
      </Text>
    );
  return <pre className="cell">{value.length > CELL_LENGTH_MAX ? `${value.slice(0, CELL_LENGTH_MAX)}…` : value}</pre>;
}
