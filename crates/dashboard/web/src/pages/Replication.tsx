import { Alert } from "@mantine/core";
import { ArrowRightLeft } from "lucide-react";
import { useLiveRows } from "../api/queries";
import type { Rows } from "../api/rows";
import { PauseButton } from "../components/controls";
import { DataTable, numberColumn, type Column } from "../components/DataTable";
import { Card, Page } from "../components/layout";
import { StateBadge } from "../components/StateBadge";
import { Empty, Loaded } from "../components/states";
import { count, duration } from "../lib/format";
import { BinaryLog } from "./BinaryLog";

type Channel = Rows["replicaChannels"];

const nameOf = (channel: Channel) => channel.name || "(default)";

const COLUMNS: Column<Channel>[] = [
  { title: "Channel", value: nameOf },
  { title: "Source", wide: true, value: (channel) => channel.source },
  { title: "State", value: (channel) => channel.state, render: (channel) => <StateBadge state={channel.state} /> },
  numberColumn("Lag", (channel) => channel.lagSeconds, duration),
  { title: "Applied up to", value: (channel) => channel.position },
  numberColumn("Transactions", (channel) => channel.transactions, count),
  numberColumn("Skipped", (channel) => channel.skipped, count),
];

function Channels({ channels }: { channels: Channel[] }) {
  const failing = channels.filter((channel) => channel.error);
  return (
    <>
      {failing.map((channel) => (
        <Alert key={channel.name} color="red" title={`Channel ${nameOf(channel)}`}>
          {channel.error}
        </Alert>
      ))}
      <Card title="Channels">
        <DataTable rows={channels} columns={COLUMNS} noun="channel" />
      </Card>
    </>
  );
}

export function Replication() {
  const channels = useLiveRows("replicaChannels", []);
  const empty = (
    <Empty icon={ArrowRightLeft} title="This database is not a replica">
      A channel appears here after CHANGE REPLICATION SOURCE TO or tidewater migrate.
    </Empty>
  );
  return (
    <Page title="Replication" description="Changes that arrive here and that leave." actions={<PauseButton />}>
      <Loaded query={channels} empty={empty}>
        {(rows) => <Channels channels={rows} />}
      </Loaded>
      <BinaryLog />
    </Page>
  );
}
