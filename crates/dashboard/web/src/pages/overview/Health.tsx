import { Alert, Anchor, Skeleton } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { CircleCheck, TriangleAlert } from "lucide-react";
import { useLiveRows, useServer } from "../../api/queries";
import { useClusterStatus } from "../../api/status";
import { link, useRange } from "../../lib/location";
import { loadProblems, lockProblems, statusProblems } from "./problems";

/** Returns the reason why the status port's health check fails, if it does. */
async function healthFailures(): Promise<string[]> {
  const response = await fetch("../health");
  return response.status === 503 ? [`The health check fails: ${await response.text()}`] : [];
}

export function Health() {
  const load = useLiveRows("load", [useRange()]);
  const status = useClusterStatus();
  const waits = useLiveRows("lockWaits", []);
  const health = useQuery({ queryKey: ["health"], queryFn: healthFailures, refetchInterval: 5000 });
  const failures = [load, waits].flatMap(({ error, data }) => error?.message ?? data?.warnings ?? []);
  if (status.error) failures.push(status.error.message);
  const problems = [
    ...statusProblems(status.data),
    ...[...new Set([...(health.data ?? []), ...failures])].map((text) => ({ text, page: "cluster" })),
    ...lockProblems(waits.data?.rows ?? []),
    ...loadProblems(load.data?.rows ?? [], useServer()?.maxConnections ?? 0),
  ];
  if (problems.length > 0) {
    return (
      <Alert color="red" py="xs" icon={<TriangleAlert size={17} />}>
        {problems.map(({ text, page }) => (
          <div key={text}>
            {text}{" "}
            <Anchor href={link(page)} inherit>
              Investigate
            </Anchor>
          </div>
        ))}
      </Alert>
    );
  }
  if ([load, status, waits, health].some((query) => query.isPending)) return <Skeleton height={42} aria-busy />;
  return (
    <Alert color="teal" py="xs" role="status" icon={<CircleCheck size={17} />}>
      No problems found. All nodes respond, and no session is stuck on a row lock.
    </Alert>
  );
}
