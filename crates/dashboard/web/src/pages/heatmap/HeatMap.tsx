import { Checkbox, SegmentedControl } from "@mantine/core";
import { Grid3x3 } from "lucide-react";
import { useLiveRows } from "../../api/queries";
import { RangePicker, SearchBox, useSearch } from "../../components/controls";
import { DataTable, numberColumn, type Column } from "../../components/DataTable";
import { Card, Page } from "../../components/layout";
import { Empty, Loaded, RequireProcess } from "../../components/states";
import { groupBy, sum } from "../../lib/collections";
import { bytes, count } from "../../lib/format";
import { useChoice, useParameter, useRange } from "../../lib/location";
import { BANDS_MAX, buildGrid, objectName, type Measure, type Traffic } from "./grid";
import { HeatGrid } from "./HeatGrid";

type NamedTraffic = [name: string, ranges: Traffic[]];

const MEASURES = {
  readKeys: "Keys read",
  writtenKeys: "Keys written",
  readBytes: "Bytes read",
  writtenBytes: "Bytes written",
};

const formatOf = (measure: Measure) => (measure.endsWith("Bytes") ? bytes : count);
const total = ([, ranges]: NamedTraffic, measure: Measure) => sum(ranges, (range) => range[measure]);

const COLUMNS: Column<NamedTraffic>[] = [
  { title: "Table or index", wide: true, value: ([name]) => name },
  ...(Object.keys(MEASURES) as Measure[]).map((measure) =>
    numberColumn(MEASURES[measure], (row: NamedTraffic) => total(row, measure), formatOf(measure)),
  ),
];

const EMPTY = (
  <Empty icon={Grid3x3} title="No matching traffic in this time range">
    Under load, a horizontal line is a hot key range, and a diagonal is a sequential scan or insert.
  </Empty>
);

export function HeatMap() {
  const query = useLiveRows("keyTraffic", [useRange()]);
  const choice = useChoice("measure", MEASURES);
  const measure = choice.value;
  const search = useSearch().toLowerCase();
  const [system, setSystem] = useParameter("system");
  const objects = [...groupBy(query.data?.rows ?? [], objectName)]
    .filter(([name, [{ db }]]) => (system || (db !== null && db !== "mysql")) && name.toLowerCase().includes(search))
    .sort((a, b) => total(b, measure) - total(a, measure));
  const traffic = objects.flatMap(([, ranges]) => ranges);
  const actions = (
    <>
      <Checkbox size="xs" label="System keys" checked={!!system} onChange={() => setSystem(system ? "" : "1")} />
      <SegmentedControl aria-label="Measure" {...choice} />
      <SearchBox label="Search table or index" />
    </>
  );
  return (
    <Page
      title="Key heat map"
      description="Traffic by key range over time. Keys ascend from top to bottom."
      actions={<RangePicker />}
    >
      <RequireProcess>
        <Card title="Traffic" description={`The busiest tables and indexes, up to ${BANDS_MAX}.`} actions={actions}>
          <Loaded query={query} empty={EMPTY}>
            {() =>
              traffic.some((range) => range[measure] > 0) ? (
                <>
                  <HeatGrid grid={buildGrid(traffic, measure)} format={formatOf(measure)} />
                  <DataTable<NamedTraffic> rows={objects} columns={COLUMNS} noun="object" pageSize={10} />
                </>
              ) : (
                EMPTY
              )
            }
          </Loaded>
        </Card>
      </RequireProcess>
    </Page>
  );
}
