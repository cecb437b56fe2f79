import { Group, Text } from "@mantine/core";
import { LockKeyholeOpen, Users } from "lucide-react";
import { useLiveRows, usePrivileges } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { PauseButton, SearchBox, useSearch } from "../../components/controls";
import { DataTable, numberColumn, type Column } from "../../components/DataTable";
import { Card, Page } from "../../components/layout";
import { SqlLine } from "../../components/Sql";
import { StateBadge } from "../../components/StateBadge";
import { Empty, Loaded, Warnings } from "../../components/states";
import { duration } from "../../lib/format";
import { Blockers } from "./Blockers";
import { Deadlocks } from "./Deadlocks";
import { KillButton } from "./KillButton";
import { WaitGraph } from "./WaitGraph";
import { WaitHistory } from "./WaitHistory";
import { collectWaits, describeLock, describeSession, type CurrentWait } from "./waits";

type Session = Rows["sessions"] & { wait?: CurrentWait };

function state(session: Session) {
  if (session.command === "Sleep") return session.state?.includes("in transaction") ? "Idle in transaction" : "Idle";
  return session.wait || session.state?.startsWith("Waiting") ? "Waiting" : "Running";
}

function Activity({ session: { text, wait, state } }: { session: Session }) {
  const cause = wait
    ? `${describeLock(wait)}, held by ${describeSession(wait.holder, wait.holderUser)}`
    : state?.startsWith("Waiting") && state;
  return (
    <>
      <SqlLine sql={text ?? ""} />
      {text && cause && (
        <Text size="xs" c="dimmed" truncate title={cause}>
          {cause}
        </Text>
      )}
    </>
  );
}

const SESSION_COLUMNS: Column<Session>[] = [
  {
    title: "ID",
    value: (session) => session.id,
    render: (session) => <span title={session.instance}>{session.id}</span>,
  },
  { title: "User", value: (session) => session.user },
  { title: "State", value: state, render: (session) => <StateBadge state={state(session)} /> },
  numberColumn("Time", (session) => session.seconds, duration),
  { title: "Client", value: (session) => session.host },
  { title: "Database", value: (session) => session.db },
  {
    title: "Statement",
    wide: true,
    value: (session) => session.text,
    render: (session) => <Activity session={session} />,
  },
  {
    title: "",
    render: (session) => (
      <Group gap={6} wrap="nowrap" justify="flex-end">
        {session.text && <KillButton session={session} target="query" />}
        <KillButton session={session} target="session" />
      </Group>
    ),
  },
];

export function Sessions() {
  const seesAll = usePrivileges()?.process !== false;
  const query = useLiveRows(seesAll ? "sessions" : "ownSessions", []);
  const waitsQuery = useLiveRows("currentWaits", []);
  const search = useSearch().toLowerCase();
  const waits = collectWaits(waitsQuery.data?.rows ?? []);
  const waitOf = new Map(waits.parties.map((party) => [party.session, party.waitsFor[0]]));
  const shown = (query.data?.rows ?? [])
    .filter((session) => Object.values(session).join(" ").toLowerCase().includes(search))
    .map((session) => ({ ...session, wait: waitOf.get(session.id) }))
    .sort((a, b) => Number(state(a) === "Idle") - Number(state(b) === "Idle") || b.seconds - a.seconds);
  const noWaits = (
    <Empty icon={LockKeyholeOpen} title="No lock waits">
      Sessions that wait for a row, a range or a table, and blocked schema changes, appear here with their blockers.
    </Empty>
  );
  return (
    <Page title="Sessions and locks" description="Who is connected, and who blocks whom." actions={<PauseButton />}>
      {!seesAll && (
        <Warnings
          messages={["Without the PROCESS privilege, you see only your own waits, and your own sessions on this node."]}
        />
      )}
      <Card title="Wait graph">
        <Loaded query={waitsQuery} empty={noWaits}>
          {() => <WaitGraph waits={waits} />}
        </Loaded>
      </Card>
      {waits.edges.length > 0 && <Blockers waits={waits} />}
      <Card title="Sessions" actions={<SearchBox label="Search sessions" />}>
        <Loaded query={query} empty={<Empty icon={Users} title="No client is connected" />}>
          {() => <DataTable rows={shown} columns={SESSION_COLUMNS} noun="session" pageSize={15} />}
        </Loaded>
      </Card>
      <Deadlocks />
      <WaitHistory />
    </Page>
  );
}
