import { SearchX, Server } from "lucide-react";
import { useLiveRows } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { useClusterStatus, type ClusterStatus } from "../../api/status";
import { PauseButton, SearchBox, useSearch } from "../../components/controls";
import { DataTable, numberColumn, type Column } from "../../components/DataTable";
import { Card, Figures, Page } from "../../components/layout";
import { StateBadge } from "../../components/StateBadge";
import { Empty, Loaded, RequireProcess, Warnings } from "../../components/states";
import { bytes, count, dateTime, plural } from "../../lib/format";
import { statusProblems } from "../overview/problems";
import { canStopColumn } from "./CanStop";
import { isStoreDown, surveyed } from "./stores";
import { StoreTable } from "./StoreTable";

const ROLES: Record<string, string> = { tidb: "SQL node", pd: "Placement driver", tikv: "Store" };

const NODE_COLUMNS: Column<Rows["nodes"]>[] = [
  { title: "Role", value: (node) => ROLES[node.type] ?? node.type },
  { title: "Address", value: (node) => node.instance || "This process" },
  { title: "Status address", value: (node) => node.statusAddress },
  { title: "Version", value: (node) => node.version },
  numberColumn("Started", (node) => node.started, dateTime),
];

type Member = ClusterStatus["members"][number];

const MEMBER_COLUMNS: Column<Member>[] = [
  { title: "Name", value: (member) => member.name },
  { title: "URL", value: (member) => member.url },
  { title: "State", value: (member) => member.state, render: ({ state }) => <StateBadge state={state} /> },
  { title: "Leader", value: (member) => (member.leader ? "Yes" : "No") },
  { title: "Cluster versions", value: (member) => member.cluster_versions },
  canStopColumn((member) => member),
];

export function Cluster() {
  const { data: status, error } = useClusterStatus();
  const stores = useLiveRows("stores", []);
  const nodes = useLiveRows("nodes", []);
  // This query asks every node, so it notices a failure before the node's lease or heartbeat expires.
  const unreachable = useLiveRows("load", [0]).data?.warnings ?? [];
  const known = stores.data?.rows.map((store) => surveyed(store, status)) ?? [];
  const findings = error ? [error.message] : statusProblems(status).map((problem) => problem.text);
  return (
    <Page title="Cluster" description="Where the data is, and which processes serve it." actions={<PauseButton />}>
      <RequireProcess>
        <Warnings messages={[...findings, ...unreachable]} />
        {stores.data && (
          <Figures
            values={{
              "Stores up": `${known.filter((store) => store.state === "Up").length} of ${known.length}`,
              "SQL nodes": count(nodes.data?.rows.filter((node) => node.type === "tidb").length),
              Regions: count(status?.regions.total),
              Unavailable: count(status?.regions.unavailable.count),
              "Under-replicated": count(status?.regions.under_replicated.count),
              "Cluster version": status?.cluster_version ?? "–",
            }}
          />
        )}
        <Card title="Stores">
          <Loaded query={stores} empty={<Empty icon={Server} title="No store has joined" />}>
            {() => <StoreTable stores={known} status={status} />}
          </Loaded>
        </Card>
        {status?.members.some((member) => member.url) && (
          <Card title="PD members">
            <DataTable rows={status.members} columns={MEMBER_COLUMNS} />
          </Card>
        )}
        <Card title="Processes">
          <Loaded query={nodes} empty={<Empty icon={Server} title="No process is registered" />}>
            {(rows) => <DataTable rows={rows} columns={NODE_COLUMNS} pageSize={10} />}
          </Loaded>
        </Card>
        <Regions downStores={known.filter(isStoreDown).map((store) => String(store.id))} />
      </RequireProcess>
    </Page>
  );
}

function Regions({ downStores }: { downStores: string[] }) {
  const query = useLiveRows("regions", [useSearch()]);

  function state(region: Rows["regions"]) {
    if (region.leader === null) return "No leader";
    if (region.down > 0 || region.stores.split(", ").some((id) => downStores.includes(id))) return "Replica down";
    return region.pending > 0 ? "Catching up" : "Healthy";
  }

  const columns: Column<Rows["regions"]>[] = [
    { title: "Region", value: (region) => region.id },
    {
      title: "Tables",
      wide: true,
      value: ({ name, tableCount }) =>
        (name ?? "–") + (tableCount > 1 ? ` and ${plural(tableCount - 1, "other")}` : ""),
    },
    { title: "State", value: state, render: (region) => <StateBadge state={state(region)} /> },
    { title: "Leader store", value: (region) => region.leader },
    { title: "Replica stores", value: (region) => region.stores },
    numberColumn("Size", (region) => region.size, bytes),
    numberColumn("Read", (region) => region.readBytes, bytes),
    numberColumn("Written", (region) => region.writtenBytes, bytes),
  ];
  return (
    <Card
      title="Regions"
      description="Sizes and traffic are from each region's last heartbeat."
      actions={<SearchBox label="Search table or region" />}
    >
      <Loaded query={query} empty={<Empty icon={SearchX} title="No region matches the search" />}>
        {(rows) => <DataTable rows={rows} columns={columns} noun="region" />}
      </Loaded>
    </Card>
  );
}
