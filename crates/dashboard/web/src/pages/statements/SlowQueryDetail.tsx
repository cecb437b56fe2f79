import { Alert, Button } from "@mantine/core";
import { SearchX } from "lucide-react";
import { useRows } from "../../api/queries";
import { Card, Figures, Page } from "../../components/layout";
import { PlanTree } from "../../components/PlanTree";
import { SqlBlock } from "../../components/Sql";
import { Empty, Loaded } from "../../components/states";
import { bytes, count, dateTime, duration } from "../../lib/format";
import { link } from "../../lib/location";
import { parsePlan } from "../../lib/plan";
import { StatementCauses } from "../advice/Causes";
import { StatementAdvice } from "../advice/IndexAdvice";
import { StatementWaits } from "../sessions/StatementWaits";
import { PhaseBar } from "./PhaseBar";
import { StatementErrors } from "./StatementErrors";

export function SlowQueryDetail({ id, session }: { id: string; session: string }) {
  const query = useRows("slowQuery", [id, session]);
  const found = query.data?.rows[0];
  const actions = found && (
    <>
      <Button component="a" variant="default" href={link("statements", { digest: found.digest, db: found.db })}>
        All executions
      </Button>
      <Button component="a" variant="default" href={link("sql", { sql: found.text, use: found.db })}>
        Open in editor
      </Button>
    </>
  );
  return (
    <Page
      parent={["slow-queries", "Slow queries"]}
      title={dateTime(found?.time)}
      description={found && `Session ${session} of ${found.user}@${found.host} on ${found.instance}`}
      actions={actions}
    >
      <Loaded
        query={query}
        empty={
          <Empty icon={SearchX} title="This entry is not in the slow log">
            The log may have been rotated.
          </Empty>
        }
      >
        {([entry]) => (
          <>
            <SqlBlock sql={entry.text} />
            {entry.error > 0 && <Alert color="red">The statement failed with error {entry.error}.</Alert>}
            <Figures
              values={{
                Duration: duration(entry.total),
                "CPU time": duration(entry.cpu),
                "Rows read": count(entry.rowsRead),
                "Rows from columns": count(entry.columnarRows),
                "Rows returned": count(entry.rowsReturned),
                "Peak memory": bytes(entry.memory),
                "Spilled to disk": bytes(entry.spilled),
              }}
            />
            {entry.error > 0 && entry.digest && (
              <StatementErrors digest={entry.digest} db={entry.db} code={entry.error} />
            )}
            {entry.plan && <StatementCauses sql={entry.text} db={entry.db} rowsRead={entry.rowsRead} />}
            <PhaseBar phases={entry} />
            <StatementWaits session={session} execution={entry} />
            <Card title="Plan">
              <PlanTree operators={parsePlan(entry.plan)} />
            </Card>
            {entry.digest && <StatementAdvice digest={entry.digest} />}
          </>
        )}
      </Loaded>
    </Page>
  );
}
