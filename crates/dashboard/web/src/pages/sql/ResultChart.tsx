import { Group, NativeSelect } from "@mantine/core";
import { useInputState } from "@mantine/hooks";
import { ChartLine } from "lucide-react";
import type { Output } from "../../api/rows";
import { Chart } from "../../components/Chart";
import type { ChartData } from "../../components/chartOptions";
import { Empty } from "../../components/states";
import { count } from "../../lib/format";
import { seriesColor } from "../../theme";

/** Plots one column against another, in the order of the rows. */
export function ResultChart({ output: { columns, rows } }: { output: Output }) {
  const choices = columns.map(({ name }, index) => ({ value: String(index), label: name }));
  const numeric = choices.filter((_, index) => columns[index]?.numeric);
  const [labels, setLabels] = useInputState("0");
  const [values, setValues] = useInputState(numeric.at(-1)?.value ?? "");
  const [kind, setKind] = useInputState(rows.length > 60 ? "Line" : "Bars");
  if (!values || rows.length === 0) {
    return (
      <Empty icon={ChartLine} title="Nothing to plot">
        A chart needs rows with a numeric column.
      </Empty>
    );
  }
  const column = (index: string) => rows.map((row) => row[Number(index)] ?? null);
  const data: ChartData = {
    x: [...rows.keys()],
    categories: column(labels).map((label) => label ?? "NULL"),
    series: [
      {
        label: columns[Number(values)]?.name ?? "",
        color: seriesColor(0),
        values: column(values).map((value) => (value === null ? null : Number(value))),
      },
    ],
    format: count,
    kind: kind === "Line" ? "lines" : "bars",
  };
  return (
    <>
      <Group px="md" pb="md" gap="xs">
        <NativeSelect size="xs" label="Labels" data={choices} value={labels} onChange={setLabels} />
        <NativeSelect size="xs" label="Values" data={numeric} value={values} onChange={setValues} />
        <NativeSelect size="xs" label="Style" data={["Bars", "Line"]} value={kind} onChange={setKind} />
      </Group>
      <Chart label="Chart of the result" height={300} data={data} />
    </>
  );
}
