import { Stack, Text } from "@mantine/core";
import { CircleCheck } from "lucide-react";
import { useRows } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { ActionButton } from "../../components/Confirm";
import { RefreshButton } from "../../components/controls";
import { DataTable, type Column } from "../../components/DataTable";
import { Card, Page } from "../../components/layout";
import { SqlLine } from "../../components/Sql";
import { StateBadge } from "../../components/StateBadge";
import { Empty, Loaded, RecordingNotes } from "../../components/states";
import { qualified } from "../../lib/format";
import { CauseOf } from "./Causes";
import { IndexProposal } from "./IndexAdvice";

const CAUSES_SHOWN_MAX = 50;

export const REMOVE_INDEX = {
  title: "Remove index",
  consequence: "Statements that run rarely, such as monthly reports, may still need this index.",
  destructive: true,
};
export const ANALYZE = {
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
  const causes = useRows("causes", []);
  return (
    <Page
      title="Advice"
      description="Changes that would help the recorded workload. Nothing runs until you confirm it."
      actions={<RefreshButton />}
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
      <Card
        title="Statements that defeat an index"
        description={`Up to ${CAUSES_SHOWN_MAX}, by total time. One that was rewritten stays until its summary expires.`}
      >
        <Loaded
          query={causes}
          empty={
            <Empty icon={CircleCheck} title="No statement to rewrite">
              No conversion, function, leading wildcard or deep offset was found to slow a recorded statement.
            </Empty>
          }
        >
          {(rows) => rows.slice(0, CAUSES_SHOWN_MAX).map((cause, position) => <CauseOf key={position} cause={cause} />)}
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
