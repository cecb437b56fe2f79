import { Group } from "@mantine/core";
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
import { KillButton } from "./KillButton";
import { WaitGraph } from "./WaitGraph";
import { WaitHistory } from "./WaitHistory";
import { collectWaits } from "./waits";

type Session = Rows["sessions"];

function state(session: Session) {
  if (session.command === "Sleep") return session.state?.includes("in transaction") ? "Idle in transaction" : "Idle";
  return session.state?.startsWith("Waiting") ? "Waiting" : "Running";
}

const SESSION_COLUMNS: Column<Session>[] = [
  {
    title: "ID",
    value: (session) => session.id,
    render: (session) => <span title={session.instance}>{session.id}</span>,
  },
  { title: "User", value: (session) => session.user },
  { title: "Client", value: (session) => session.host },
  { title: "Database", value: (session) => session.db },
  { title: "State", value: state, render: (session) => <StateBadge state={state(session)} /> },
  numberColumn("Time", (session) => session.seconds, duration),
  {
    title: "Statement",
    wide: true,
    value: (session) => session.text,
    render: (session) => <SqlLine sql={session.text ?? ""} />,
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
  const search = useSearch().toLowerCase();
  const sessions = query.data?.rows ?? [];
  const shown = sessions
    .filter((session) => Object.values(session).join(" ").toLowerCase().includes(search))
    .sort((a, b) => Number(state(a) === "Idle") - Number(state(b) === "Idle") || b.seconds - a.seconds);
  return (
    <Page title="Sessions and locks" description="Who is connected, and who blocks whom." actions={<PauseButton />}>
      {seesAll ? (
        <LockWaits sessions={sessions} />
      ) : (
        <Warnings messages={["Without the PROCESS privilege, you see only your own sessions on this node."]} />
      )}
      <Card title="Sessions" actions={<SearchBox label="Search sessions" />}>
        <Loaded query={query} empty={<Empty icon={Users} title="No client is connected" />}>
          {() => <DataTable rows={shown} columns={SESSION_COLUMNS} noun="session" pageSize={15} />}
        </Loaded>
      </Card>
      {seesAll && <WaitHistory />}
    </Page>
  );
}

function LockWaits({ sessions }: { sessions: Session[] }) {
  const rowWaits = useLiveRows("lockWaits", []);
  const ddlWaits = useLiveRows("ddlWaits", []);
  const waits = collectWaits(rowWaits.data?.rows ?? [], ddlWaits.data?.rows ?? [], sessions);
  const content =
    waits.edges.length > 0 ? (
      <WaitGraph waits={waits} />
    ) : (
      <Empty icon={LockKeyholeOpen} title="No lock waits">
        Sessions that wait for a row and blocked schema changes appear here with their blockers.
      </Empty>
    );
  return (
    <Card title="Wait graph">
      {ddlWaits.error && <Warnings messages={[`Metadata locks are not shown: ${ddlWaits.error.message}`]} />}
      <Loaded query={rowWaits} empty={content}>
        {() => content}
      </Loaded>
    </Card>
  );
}
