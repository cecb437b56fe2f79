import { Alert, Anchor, Skeleton } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { CircleCheck, Hourglass, TriangleAlert } from "lucide-react";
import { useLiveRows } from "../../api/queries";
import { useClusterStatus } from "../../api/status";
import { SqlLine } from "../../components/Sql";
import { groupBy } from "../../lib/collections";
import { link, useRange } from "../../lib/location";
import { LatestStatements } from "../transactions/LatestStatements";
import { lockProblems } from "./lockProblems";
import { loadProblems, statusProblems, type Problem } from "./problems";

/** Returns the reason why the status port's health check fails, if it does. */
async function healthFailures(): Promise<string[]> {
  const response = await fetch("../health");
  return response.status === 503 ? [`The health check fails: ${await response.text()}`] : [];
}

export function Health() {
  const server = useLiveRows("server", []);
  const load = useLiveRows("load", [useRange()]);
  const status = useClusterStatus();
  const waits = useLiveRows("currentWaits", []);
  const transactions = useLiveRows("transactions", ["open"]);
  const health = useQuery({ queryKey: ["health"], queryFn: healthFailures, refetchInterval: 5000 });
  const checks = { settings: server, load, "cluster status": status, locks: waits, transactions, health };
  const failed = Object.entries(checks).flatMap(([name, { error }]) => (error ? [{ name, cause: error.message }] : []));
  const failures = [...groupBy(failed, ({ cause }) => cause)].map(
    ([cause, group]) => `Could not check ${group.map(({ name }) => name).join(", ")}: ${cause}`,
  );
  const warnings = [load, waits, transactions].flatMap(({ error, data }) => (error ? [] : (data?.warnings ?? [])));
  const problems: Problem[] = [
    ...statusProblems(status.data),
    ...[...new Set([...(health.data ?? []), ...failures, ...warnings])].map((text) => ({ text, page: "cluster" })),
    ...lockProblems(waits.data?.rows ?? [], transactions.data?.rows ?? []),
    ...loadProblems(load.data?.rows ?? [], server.data?.rows[0]?.maxConnections ?? 0),
  ];
  if (problems.length > 0) {
    return (
      <Alert color="red" py="xs" icon={<TriangleAlert size={17} />} className="problems">
        {problems.map((problem, index) => (
          <Report key={index} problem={problem} />
        ))}
      </Alert>
    );
  }
  if (Object.values(checks).some((query) => query.isPending)) return <Skeleton height={42} aria-busy />;
  if (load.data?.rows.length === 0) {
    return (
      <Alert color="gray" py="xs" role="status" icon={<Hourglass size={17} />}>
        All nodes respond, and no session is stuck on a lock. Errors, latency and resources are not measured yet.
      </Alert>
    );
  }
  return (
    <Alert color="teal" py="xs" role="status" icon={<CircleCheck size={17} />}>
      No problems found. All nodes respond, no session is stuck on a lock, and no transaction is left open.
    </Alert>
  );
}

function Report({ problem: { text, page, sql, culprits } }: { problem: Problem }) {
  return (
    <div>
      <div>
        {text}{" "}
        <Anchor href={link(page)} inherit>
          Investigate
        </Anchor>
      </div>
      {sql && <SqlLine sql={sql} />}
      {culprits?.map((culprit) => (
        <div key={culprit.transaction?.id ?? culprit.text} className="wait-branch">
          {culprit.text}
          {culprit.transaction ? (
            <LatestStatements transaction={culprit.transaction} />
          ) : (
            <SqlLine sql={culprit.sql ?? ""} />
          )}
        </div>
      ))}
    </div>
  );
}
