import { Group, NativeSelect, Stack, Text, TextInput, UnstyledButton } from "@mantine/core";
import { useDisclosure, useInputState } from "@mantine/hooks";
import { Database, Eye, KeyRound, Search, Table2, TextCursorInput } from "lucide-react";
import { quoteName } from "../../api/editor";
import { useRows } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { IconButton } from "../../components/controls";
import { Empty, Loaded } from "../../components/states";
import { plural } from "../../lib/format";

const TABLES_SHOWN_MAX = 100;

interface Props {
  databases: string[];
  database: string;
  onChoose: (database: string) => void;
  onInsert: (sql: string) => void;
}

export function SchemaBrowser({ databases, database, onChoose, onInsert }: Props) {
  const tables = useRows("tables", [database]);
  const [filter, setFilter] = useInputState("");
  const matching = tables.data?.rows.filter(({ name }) => name.toLowerCase().includes(filter.toLowerCase())) ?? [];
  return (
    <Stack component="section" aria-label="Schema" className="card schema" gap="xs" p="sm">
      <NativeSelect
        size="xs"
        aria-label="Database"
        leftSection={<Database size={14} />}
        data={[...new Set([...databases, database])]}
        value={database}
        onChange={(event) => onChoose(event.target.value)}
      />
      <TextInput
        size="xs"
        type="search"
        aria-label="Search tables"
        placeholder="Search tables"
        leftSection={<Search size={14} />}
        value={filter}
        onChange={setFilter}
      />
      <div className="schema-tables" key={database}>
        <Loaded
          query={tables}
          empty={
            <Empty icon={Table2} title="No tables">
              Create one, or choose another database.
            </Empty>
          }
        >
          {() =>
            matching
              .slice(0, TABLES_SHOWN_MAX)
              .map((table) => <TableEntry key={table.name} database={database} table={table} onInsert={onInsert} />)
          }
        </Loaded>
      </div>
      <Text size="xs" c="dimmed">
        {matching.length > TABLES_SHOWN_MAX && `The first ${TABLES_SHOWN_MAX} of `}
        {plural(matching.length, "table")}
      </Text>
    </Stack>
  );
}

function TableEntry({ database, table, onInsert }: Pick<Props, "database" | "onInsert"> & { table: Rows["tables"] }) {
  const [open, { toggle }] = useDisclosure();
  const Icon = table.type.includes("VIEW") ? Eye : Table2;
  const select = `SELECT * FROM ${quoteName(database)}.${quoteName(table.name)} LIMIT 100`;
  return (
    <>
      <div className="schema-table">
        <UnstyledButton aria-expanded={open} title={table.name} onClick={toggle}>
          <Icon size={14} />
          <span className="cut">{table.name}</span>
        </UnstyledButton>
        <IconButton icon={TextCursorInput} label={`Write a query for ${table.name}`} onClick={() => onInsert(select)} />
      </div>
      {open && <Columns database={database} table={table.name} />}
    </>
  );
}

function Columns({ database, table }: { database: string; table: string }) {
  return (
    <Loaded query={useRows("columns", [database, table])} empty={null}>
      {(columns) =>
        columns.map(({ name, type, key }) => (
          <Group key={name} gap={6} wrap="nowrap" pl={26} pr={4} py={2} title={`${name} ${type}`}>
            <Text size="xs" truncate flex="none" maw="70%">
              {name}
            </Text>
            {key && (
              <KeyRound
                size={11}
                aria-label={key === "PRI" ? "Primary key" : "Indexed"}
                opacity={key === "PRI" ? 1 : 0.45}
              />
            )}
            <Text size="xs" c="dimmed" truncate ml="auto">
              {type}
            </Text>
          </Group>
        ))
      }
    </Loaded>
  );
}
