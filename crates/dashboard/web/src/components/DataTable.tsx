import { Button, Group, Pagination, Table, Text, UnstyledButton } from "@mantine/core";
import { ArrowDown, ArrowUp, Download } from "lucide-react";
import { useState, type ReactNode } from "react";
import { download, toCsv } from "../lib/export";
import { plural, type Format } from "../lib/format";

type Value = string | number | null;

export interface Column<Row> {
  title: string;
  /** What is sorted and exported. A column of buttons has none. */
  value?: (row: Row) => Value;
  render?: (row: Row) => ReactNode;
  numeric?: boolean;
  /** Takes the remaining width and cuts its text. */
  wide?: boolean;
}

export function numberColumn<Row>(title: string, value: (row: Row) => number | null, format: Format): Column<Row> {
  return { title, value, render: (row) => format(value(row)), numeric: true };
}

interface Props<Row> {
  rows: Row[];
  columns: Column<Row>[];
  /** What a row is, for the row count and the export. Without it, a table of one page has no footer. */
  noun?: string;
  pageSize?: number;
}

const collator = new Intl.Collator("en", { numeric: true });

function compare(a: Value, b: Value, numeric?: boolean): number {
  if (a === null || b === null) return Number(b === null) - Number(a === null);
  if (!numeric) return collator.compare(String(a), String(b));
  // Large integers that are equal as doubles still differ as text.
  return Number(a) - Number(b) || (a === b ? 0 : collator.compare(String(a), String(b)) * Math.sign(Number(a)));
}

/** A sortable table. Only one page is rendered, however many rows there are. */
export function DataTable<Row>({ rows, columns, noun, pageSize = 25 }: Props<Row>) {
  const [sort, setSort] = useState({ index: -1, descending: false });
  const [wantedPage, setPage] = useState(1);
  const { value: key, numeric } = columns[sort.index] ?? {};
  const sorted = key ? [...rows].sort((a, b) => compare(key(a), key(b), numeric) * (sort.descending ? -1 : 1)) : rows;
  const pages = Math.max(1, Math.ceil(rows.length / pageSize));
  const page = Math.min(wantedPage, pages);
  const Arrow = sort.descending ? ArrowDown : ArrowUp;

  function sortBy(index: number) {
    setSort({ index, descending: index === sort.index ? !sort.descending : !!columns[index]?.numeric });
    setPage(1);
  }

  function exportCsv() {
    const exported = columns.filter((column) => column.value);
    const values = sorted.map((row) => exported.map((column) => column.value?.(row) ?? null));
    download(`${noun ?? "row"}s.csv`, toCsv([exported.map((column) => column.title), ...values]));
  }

  return (
    <>
      <div className="data-table">
        <Table highlightOnHover tabularNums>
          <Table.Thead>
            <Table.Tr>
              {columns.map(({ title, value, numeric }, index) => (
                <th
                  key={index}
                  scope="col"
                  data-numeric={numeric}
                  aria-sort={index === sort.index ? (sort.descending ? "descending" : "ascending") : undefined}
                >
                  {value ? (
                    <UnstyledButton onClick={() => sortBy(index)}>
                      {title}
                      {index === sort.index && <Arrow size={12} />}
                    </UnstyledButton>
                  ) : (
                    title
                  )}
                </th>
              ))}
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {sorted.slice((page - 1) * pageSize, page * pageSize).map((row, position) => (
              <Table.Tr key={position}>
                {columns.map(({ render, value, numeric, wide }, index) => (
                  <td key={index} data-numeric={numeric} data-wide={wide}>
                    {(render ?? value)?.(row)}
                  </td>
                ))}
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </div>
      {(noun ?? pages > 1) && (
        <Group className="table-footer">
          <Text size="xs" c="dimmed" flex={1}>
            {plural(rows.length, noun ?? "row")}
          </Text>
          <Pagination
            size="sm"
            total={pages}
            value={page}
            onChange={setPage}
            hideWithOnePage
            getControlProps={(control) => ({ "aria-label": `${control} page` })}
          />
          <Button variant="subtle" color="gray" c="dimmed" leftSection={<Download size={14} />} onClick={exportCsv}>
            Export CSV
          </Button>
        </Group>
      )}
    </>
  );
}
