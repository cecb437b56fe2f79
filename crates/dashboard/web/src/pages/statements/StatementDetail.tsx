import { Badge, Box, Button, Group, Radio } from "@mantine/core";
import { SearchX } from "lucide-react";
import { useLiveRows } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { RangePicker } from "../../components/controls";
import { DataTable, numberColumn, type Column } from "../../components/DataTable";
import { Card, Figures, Page } from "../../components/layout";
import { PlanTree } from "../../components/PlanTree";
import { SqlBlock } from "../../components/Sql";
import { Empty, Loaded } from "../../components/states";
import { max, sum } from "../../lib/collections";
import { bytes, count, dateTime, digestText, duration } from "../../lib/format";
import { link, useParameter, useRange } from "../../lib/location";
import { parsePlan } from "../../lib/plan";
import { StatementCauses } from "../advice/Causes";
import { StatementAdvice } from "../advice/IndexAdvice";
import { PhaseBar } from "./PhaseBar";
import { StatementErrors } from "./StatementErrors";

type Plan = Rows["statementPlans"];

const NOT_FOUND = (
  <Empty icon={SearchX} title="This statement did not finish in this time range">
    Choose a longer range.
  </Empty>
);

export function StatementDetail({ digest }: { digest: string }) {
  const query = useLiveRows("statementPlans", [useRange(), digest]);
  const [db] = useParameter("db");
  const slowLink = (
    <Button component="a" variant="default" href={link("slow-queries", { search: digest })}>
      Slow executions
    </Button>
  );
  return (
    <Page
      parent={["statements", "Statements"]}
      title={digest.slice(0, 12)}
      description={db && `In database ${db}`}
      actions={
        <>
          {slowLink}
          <RangePicker />
        </>
      }
    >
      <Loaded query={query} empty={NOT_FOUND}>
        {(plans) => <Plans digest={digest} plans={plans.filter((plan) => !db || plan.db === db)} />}
      </Loaded>
    </Page>
  );
}

const planKey = (plan: Plan) => `${plan.planDigest?.slice(0, 12) ?? ""}@${plan.db ?? ""}`;

function accessPaths(plan: Plan): string {
  const readers = parsePlan(plan.plan).filter((operator) => operator.object);
  return readers.map(({ name, object }) => `${name.replace(/_\d+.*/, "")} ${object}`).join("; ");
}

function Plans({ digest, plans }: { digest: string; plans: Plan[] }) {
  const [key, setKey] = useParameter("plan");
  const [db] = useParameter("db");
  const shown = plans.find((plan) => planKey(plan) === key) ?? plans[0];
  if (!shown) return NOT_FOUND;
  const executions = sum(plans, (plan) => plan.executions);
  const total = sum(plans, (plan) => plan.total);
  const columns: Column<Plan>[] = [
    {
      title: "Plan",
      render: (plan) => (
        <Group gap="xs" wrap="nowrap">
          <Radio
            size="xs"
            name="plan"
            ff="monospace"
            label={plan.planDigest ? plan.planDigest.slice(0, 8) : "None"}
            checked={plan === shown}
            onChange={() => setKey(planKey(plan))}
          />
          {plan === plans[0] && <Badge>Latest</Badge>}
        </Group>
      ),
    },
    { title: "Access", wide: true, value: accessPaths },
    numberColumn("Count", (plan) => plan.executions, count),
    numberColumn("Mean", (plan) => plan.total / plan.executions, duration),
    numberColumn("Rows read", (plan) => plan.rowsRead / plan.executions, count),
    numberColumn("Rows from columns", (plan) => plan.columnarRows / plan.executions, count),
    numberColumn("First seen", (plan) => plan.firstSeen, dateTime),
    numberColumn("Last seen", (plan) => plan.lastSeen, dateTime),
  ];
  return (
    <>
      <SqlBlock sql={digestText(shown.text)} />
      <Figures
        values={{
          Executions: count(executions),
          "Total time": duration(total),
          "Mean latency": duration(total / executions),
          "Max latency": duration(max(plans, (plan) => plan.longest)),
          "Peak memory": bytes(max(plans, (plan) => plan.memory)),
          Errors: count(sum(plans, (plan) => plan.errors)),
        }}
      />
      <StatementErrors digest={digest} db={db} />
      {shown.sample && shown.plan && (
        <StatementCauses sql={shown.sample} db={shown.db} rowsRead={shown.rowsRead / shown.executions} />
      )}
      <Card title="Plan history">
        <DataTable rows={plans} columns={columns} />
      </Card>
      <Card title="Plan" description="Row counts are from one sampled execution.">
        <PlanTree operators={parsePlan(shown.plan)} />
      </Card>
      <StatementAdvice digest={digest} />
      <PhaseBar phases={shown} executions={shown.executions} />
      {shown.sample && (
        <Card
          title="Sample"
          actions={
            <Button component="a" variant="default" href={link("sql", { sql: shown.sample, use: shown.db })}>
              Open in editor
            </Button>
          }
        >
          <Box px="md" pb="md">
            <SqlBlock sql={shown.sample} />
          </Box>
        </Card>
      )}
    </>
  );
}
