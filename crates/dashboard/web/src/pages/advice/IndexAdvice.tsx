import { Badge, Group, Stack, Text } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { rowsQuery } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { ActionButton } from "../../components/Confirm";
import { Card } from "../../components/layout";
import { SqlBlock } from "../../components/Sql";
import { bytes, duration, percent, qualified } from "../../lib/format";
import { StatementLink } from "../statements/StatementTable";

type Proposal = Rows["indexAdvice"];

const impacted = (proposal: Proposal) =>
  JSON.parse(proposal.top_impacted_query) as { Query: string; Improvement: number; Digest: string }[];

export const createIndex = (run: string) => ({
  title: "Create index",
  consequence:
    "The table stays available while the index is built. Keep this tab open; the Jobs page shows the progress.",
  run,
});

export function IndexProposal({ proposal }: { proposal: Proposal }) {
  return (
    <Stack component="article" className="advice" gap="xs">
      <Group gap="xs">
        <h3>
          {qualified(proposal.database, proposal.table)} ({proposal.index_columns.replaceAll(",", ", ")})
        </h3>
        <Badge color="teal" mr="auto">
          {percent(proposal.est_improvement)} lower estimated cost
        </Badge>
        <ActionButton label="Create index" action={createIndex(proposal.create_index_statement)} />
      </Group>
      <Text size="sm" c="dimmed">
        {proposal.reason.replace(/\.?$/, ".")} The index would take about {bytes(proposal.est_index_size)} and would
        have saved about {duration(proposal.est_seconds_saved)}.
      </Text>
      <SqlBlock sql={proposal.create_index_statement} />
      {impacted(proposal).map(({ Query, Improvement, Digest }, position) => (
        <Group key={position} gap="xs" wrap="nowrap">
          <Badge color="gray">−{percent(Improvement)}</Badge>
          <StatementLink digest={Digest} text={Query} />
        </Group>
      ))}
    </Stack>
  );
}

/** The proposals that help one statement, if there are any. */
export function StatementAdvice({ digest }: { digest: string }) {
  // Costing the workload is too expensive to repeat for every statement that the user opens.
  const { data } = useQuery({ ...rowsQuery("indexAdvice", []), staleTime: 60_000, refetchOnWindowFocus: false });
  const proposals = data?.rows.filter((row) => impacted(row).some(({ Digest }) => Digest === digest)) ?? [];
  return (
    proposals.length > 0 && (
      <Card title="An index would help">
        {proposals.map((proposal) => (
          <IndexProposal key={proposal.create_index_statement} proposal={proposal} />
        ))}
      </Card>
    )
  );
}
