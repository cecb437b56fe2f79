import { SegmentedControl, Text } from "@mantine/core";
import { ListChecks } from "lucide-react";
import { useLiveRows, useServer } from "../api/queries";
import type { Rows } from "../api/rows";
import { PauseButton } from "../components/controls";
import { DataTable, numberColumn, type Column } from "../components/DataTable";
import { Card, Page, ShareBar } from "../components/layout";
import { SqlLine } from "../components/Sql";
import { StateBadge } from "../components/StateBadge";
import { Empty, Loaded, RequireProcess } from "../components/states";
import { count, dateTime, duration, percent, qualified } from "../lib/format";
import { useChoice } from "../lib/location";

const ErrorText = ({ error }: { error: string | null }) =>
  error && (
    <Text size="xs" c="red" className="wrapped">
      {error}
    </Text>
  );

const BACKGROUND_COLUMNS: Column<Rows["backgroundJobs"]>[] = [
  {
    title: "Task",
    wide: true,
    value: (job) => job.name,
    render: (job) => (
      <>
        {job.name}
        <ErrorText error={job.error} />
      </>
    ),
  },
  { title: "Node", value: (job) => job.instance },
  {
    title: "State",
    value: (job) => job.state,
    render: (job) => <StateBadge state={job.state === "waiting" ? "idle" : job.state} />,
  },
  numberColumn("Interval", (job) => job.period, duration),
  numberColumn("Runs", (job) => job.runs, count),
  numberColumn("Failures", (job) => job.failures, count),
  numberColumn("Last run", (job) => job.started, dateTime),
  numberColumn("Duration", (job) => job.seconds, duration),
];

const LOG_BACKUP_COLUMNS: Column<Rows["logBackup"]>[] = [
  { title: "Destination", value: (log) => log.destination },
  { title: "State", value: (log) => log.state, render: (log) => <StateBadge state={log.state} /> },
  numberColumn("Restorable from", (log) => log.earliest, dateTime),
  numberColumn("Restorable to", (log) => log.latest, dateTime),
  numberColumn("Lag", (log) => log.lagSeconds, duration),
  { title: "Last error", wide: true, value: (log) => log.error, render: (log) => <ErrorText error={log.error} /> },
];

export function Jobs() {
  const jobs = useLiveRows("jobs", []);
  const logBackup = useLiveRows("logBackup", []);
  const background = useLiveRows("backgroundJobs", []);
  const now = useServer()?.now ?? 0;
  const kind = useChoice("kind", { all: "All", ddl: "DDL", analyze: "ANALYZE", "backup,restore": "Backups" });
  const shown =
    jobs.data?.rows.filter((job) => kind.value === "all" || kind.value.includes(job.kind.toLowerCase())) ?? [];
  const columns: Column<Rows["jobs"]>[] = [
    { title: "Kind", value: (job) => job.kind },
    {
      title: "Description",
      wide: true,
      value: (job) => job.description,
      render: (job) => (
        <>
          {job.kind === "DDL" ? <SqlLine sql={job.description} /> : job.description}
          <ErrorText error={job.error} />
        </>
      ),
    },
    { title: "Object", value: (job) => qualified(job.db, job.table) },
    {
      title: "State",
      value: (job) => job.state,
      render: (job) => <StateBadge state={job.state === "synced" ? "finished" : job.state} />,
    },
    {
      title: "Progress",
      numeric: true,
      value: (job) => job.progress,
      render: ({ progress }) => (progress === null ? "–" : <ShareBar share={progress} label={percent(progress)} />),
    },
    {
      title: "Processed",
      numeric: true,
      value: (job) => job.processed,
      render: (job) => (job.processed ? `${count(job.processed)} ${job.unit ?? ""}` : "–"),
    },
    numberColumn("Started", (job) => job.started, dateTime),
    numberColumn(
      "Duration",
      (job) => job.started && Math.max(0, (job.ended ?? now) - job.started),
      (seconds) => (seconds === 0 ? "< 1 s" : duration(seconds)),
    ),
  ];
  const empty = (
    <Empty icon={ListChecks} title="No jobs">
      Schema changes, ANALYZE and backups appear here with their progress.
    </Empty>
  );
  return (
    <Page title="Jobs" description="Schema changes, statistics collection and backups." actions={<PauseButton />}>
      <RequireProcess>
        <Card title="Running and recent jobs" actions={<SegmentedControl aria-label="Kind" {...kind} />}>
          <Loaded query={jobs} empty={empty}>
            {() => (shown.length > 0 ? <DataTable rows={shown} columns={columns} noun="job" pageSize={10} /> : empty)}
          </Loaded>
        </Card>
        <Card title="Log backup">
          <Loaded query={logBackup} empty={<Empty icon={ListChecks} title="Log backup is not running" />}>
            {(rows) => <DataTable rows={rows} columns={LOG_BACKUP_COLUMNS} />}
          </Loaded>
        </Card>
        <Card title="Background tasks">
          <Loaded query={background} empty={<Empty icon={ListChecks} title="No background tasks" />}>
            {(rows) => <DataTable rows={rows} columns={BACKGROUND_COLUMNS} />}
          </Loaded>
        </Card>
      </RequireProcess>
    </Page>
  );
}
