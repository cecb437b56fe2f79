import { post } from "../../api/client";
import { usePrivileges } from "../../api/queries";
import type { ClusterStatus } from "../../api/status";
import { ActionButton } from "../../components/Confirm";
import { DataTable, numberColumn, type Column } from "../../components/DataTable";
import { ShareBar } from "../../components/layout";
import { StateBadge } from "../../components/StateBadge";
import { sum } from "../../lib/collections";
import { bytes, count, dateTime, parseBytes, percent } from "../../lib/format";
import { canStopColumn } from "./CanStop";
import { diskShare, storeLabels, type Store } from "./stores";

export function StoreTable({ stores, status }: { stores: Store[]; status: ClusterStatus | undefined }) {
  const leaders = sum(stores, (store) => store.leaders);
  const columns: Column<Store>[] = [
    { title: "Store", value: (store) => store.id },
    { title: "Address", value: (store) => store.address || "This process" },
    {
      title: "State",
      value: (store) => store.state,
      render: ({ state }) => <StateBadge state={state === "Offline" ? "Draining" : state} />,
    },
    { title: "Labels", value: storeLabels },
    {
      title: "Leaders",
      numeric: true,
      value: (store) => store.leaders,
      render: (store) => <ShareBar share={store.leaders / leaders} label={count(store.leaders)} />,
    },
    numberColumn("Regions", (store) => store.regions, count),
    {
      title: "File system used",
      numeric: true,
      value: diskShare,
      render: (store) => <ShareBar share={diskShare(store)} label={percent(diskShare(store))} color="teal.5" />,
    },
    numberColumn("Free", (store) => (parseBytes(store.capacity) ? parseBytes(store.available) : null), bytes),
    numberColumn("Last heartbeat", (store) => store.heartbeat, dateTime),
  ];
  if (stores.length > 1) columns.push(canStopColumn((store) => status?.stores.find(({ id }) => id === store.id)));
  if (usePrivileges()?.super && stores.length > 1) {
    columns.push({ title: "", numeric: true, render: (store) => <DrainButton store={store} /> });
  }
  return <DataTable rows={stores} columns={columns} />;
}

function DrainButton({ store: { id, state } }: { store: Store }) {
  if (state === "Offline") {
    const consequence = "The store stays in the cluster and receives replicas again.";
    return (
      <ActionButton
        label="Stop draining"
        action={{ title: `Keep store ${id}`, consequence, run: () => post(`stores/${id}`, "resume") }}
      />
    );
  }
  const consequence =
    "Its replicas move to other stores. Once it is empty, the store is removed for good and cannot rejoin. " +
    "If it is part of a node, that node leaves the cluster too. " +
    "Draining finishes only if enough other stores are up to hold all replicas.";
  return (
    <ActionButton
      label="Drain"
      action={{ title: `Drain store ${id}`, consequence, destructive: true, run: () => post(`stores/${id}`, "drain") }}
    />
  );
}
