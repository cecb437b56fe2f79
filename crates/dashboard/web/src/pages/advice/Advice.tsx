import { Button, Stack, Text } from "@mantine/core";
import { CircleCheck, RefreshCw } from "lucide-react";
import { cache } from "../../api/client";
import { useRows } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { ActionButton } from "../../components/Confirm";
import { DataTable, type Column } from "../../components/DataTable";
import { Card, Page } from "../../components/layout";
import { SqlLine } from "../../components/Sql";
import { StateBadge } from "../../components/StateBadge";
import { Empty, Loaded, RecordingNotes } from "../../components/states";
import { qualified } from "../../lib/format";
import { IndexProposal } from "./IndexAdvice";

const REMOVE_INDEX = {
  title: "Remove index",
  consequence: "Statements that run rarely, such as monthly reports, may still need this index.",
  destructive: true,
};
const ANALYZE = {
  title: "Analyze table",
  consequence: "This reads the table and may change the plans of its statements.",
};

const MAINTENANCE_COLUMNS: Column<Rows["maintenanceAdvice"]>[] = [
  { title: "Finding", value: (row) => row.kind, render: (row) => <StateBadge state={row.kind} /> },
  { title: "Object", value: (row) => qualified(row.database, row.table, row.index_name) },
  {
    title: "Statement",
    wide: true,
    value: (row) => row.statement,
    render: (row) => (
      <Stack gap={2}>
        <SqlLine sql={row.statement} />
        <Text size="xs" c="dimmed" className="wrapped">
          {row.reason}
        </Text>
      </Stack>
    ),
  },
  {
    title: "Estimated gain",
    value: (row) => row.est_gain,
    render: (row) => (
      <Text size="sm" w={220} className="wrapped">
        {row.est_gain}
      </Text>
    ),
  },
  {
    title: "",
    numeric: true,
    render: (row) => {
      const action = { ...(row.kind === "unused index" ? REMOVE_INDEX : ANALYZE), run: row.statement };
      return <ActionButton label={action.title} action={action} />;
    },
  },
];

export function Advice() {
  const indexes = useRows("indexAdvice", []);
  const maintenance = useRows("maintenanceAdvice", []);
  const refresh = (
    <Button
      variant="default"
      leftSection={<RefreshCw size={14} />}
      loading={indexes.isFetching}
      onClick={() => void cache.invalidateQueries()}
    >
      Refresh
    </Button>
  );
  return (
    <Page
      title="Advice"
      description="Changes that would help the recorded workload. Nothing runs until you confirm it."
      actions={refresh}
    >
      <RecordingNotes />
      <Card
        title="Proposed indexes"
        description="The optimizer costs the recorded statements with hypothetical indexes."
      >
        <Loaded
          query={indexes}
          empty={
            <Empty icon={CircleCheck} title="No index to propose">
              No new index would make the statements recorded so far much cheaper.
            </Empty>
          }
        >
          {(rows) =>
            rows.map((proposal) => <IndexProposal key={proposal.create_index_statement} proposal={proposal} />)
          }
        </Loaded>
      </Card>
      <Card title="Unused indexes and stale statistics">
        <Loaded
          query={maintenance}
          empty={
            <Empty icon={CircleCheck} title="Nothing to maintain">
              No unused index or stale statistics were found.
            </Empty>
          }
        >
          {(rows) => <DataTable rows={rows} columns={MAINTENANCE_COLUMNS} noun="finding" />}
        </Loaded>
      </Card>
    </Page>
  );
}
