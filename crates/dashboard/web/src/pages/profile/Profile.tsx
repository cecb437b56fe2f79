import { Button, Checkbox, NativeSelect } from "@mantine/core";
import { useInputState } from "@mantine/hooks";
import { useMutation } from "@tanstack/react-query";
import { Download, Flame } from "lucide-react";
import { useMemo } from "react";
import { post } from "../../api/client";
import { IconButton, SearchBox, useSearch } from "../../components/controls";
import { DataTable } from "../../components/DataTable";
import { Card, Page, ShareBar } from "../../components/layout";
import { Empty, Failure, RequireProcess } from "../../components/states";
import { groupBy, sum } from "../../lib/collections";
import { download } from "../../lib/export";
import { bytes, duration, percent } from "../../lib/format";
import { FlameGraph } from "./FlameGraph";
import { parseFolded, withoutRuntime } from "./frames";

const SAMPLE_SECONDS = 0.01;
const KINDS = [
  ...["2", "10", "30", "60"].map((value) => ({ value, label: `CPU for ${value} seconds` })),
  { value: "heap", label: "Heap in use" },
];

export function Profile() {
  const [kind, setKind] = useInputState("10");
  const profile = useMutation({
    mutationFn: (kind: string) =>
      kind === "heap" ? post<string>("profiles/heap") : post<string>("profiles/cpu", Number(kind)),
  });
  const actions = (
    <>
      <NativeSelect size="xs" aria-label="Kind of profile" data={KINDS} value={kind} onChange={setKind} />
      <Button loading={profile.isPending} onClick={() => profile.mutate(kind)}>
        Record
      </Button>
    </>
  );
  const titles = { idle: "No profile yet", pending: "Recording…", success: "The profile has no samples" };
  return (
    <Page
      title="Profile"
      description="Where the process that serves this page spends CPU time and memory."
      actions={actions}
    >
      <RequireProcess>
        {profile.data ? (
          <Recorded folded={profile.data} kind={profile.variables === "heap" ? "heap" : "cpu"} />
        ) : (
          <div className="card">
            {profile.isError ? (
              <Failure error={profile.error} />
            ) : (
              <Empty icon={Flame} title={titles[profile.status]}>
                Record while the server is under load. For other processes, open <code>/debug/pprof/profile</code> on
                their status port with <code>go tool pprof</code>.
              </Empty>
            )}
          </div>
        )}
      </RequireProcess>
    </Page>
  );
}

function Recorded({ folded, kind }: { folded: string; kind: "cpu" | "heap" }) {
  const search = useSearch().toLowerCase();
  const [runtime, setRuntime] = useInputState(false);
  const root = useMemo(() => parseFolded(runtime ? folded : withoutRuntime(folded)), [folded, runtime]);
  const format = (weight: number) => (kind === "heap" ? bytes(weight) : duration(weight * SAMPLE_SECONDS));
  const total = root.value ?? 0;
  const functions = [...groupBy(root.descendants(), (frame) => frame.data.name)]
    .map(([name, frames]) => ({ name, own: sum(frames, (frame) => frame.data.own) }))
    .filter(({ name, own }) => own > 0 && name.toLowerCase().includes(search))
    .sort((a, b) => b.own - a.own);
  const actions = (
    <>
      <Checkbox size="xs" label="Runtime frames" checked={runtime} onChange={setRuntime} />
      <SearchBox label="Search functions" />
      <IconButton icon={Download} label="Download folded stacks" onClick={() => download(`${kind}.folded`, folded)} />
    </>
  );
  return (
    <>
      <Card title="Flame graph" description={`${format(total)} in total. Select a frame to zoom in.`} actions={actions}>
        <FlameGraph root={root} search={search} format={format} />
      </Card>
      <Card title="Functions" description="Without their callees.">
        <DataTable
          rows={functions}
          noun="function"
          pageSize={10}
          columns={[
            {
              title: "Function",
              wide: true,
              value: ({ name }) => name,
              render: ({ name }) => (
                <span className="sql-line" title={name}>
                  {name}
                </span>
              ),
            },
            { title: "Self", numeric: true, value: ({ own }) => own, render: ({ own }) => format(own) },
            {
              title: "Share",
              numeric: true,
              render: ({ own }) => <ShareBar share={own / total} label={percent(own / total)} />,
            },
          ]}
        />
      </Card>
    </>
  );
}
