// What a page shows in place of data, or beside incomplete data.

import { Alert, Skeleton, Stack, Text, ThemeIcon } from "@mantine/core";
import { CircleAlert, ShieldOff, TriangleAlert, type LucideIcon } from "lucide-react";
import { Component, type ReactNode } from "react";
import { isDenied, isUnreachable } from "../api/client";
import { usePrivileges, useServer, type Query } from "../api/queries";

export function Empty({ icon: Icon, title, children }: { icon: LucideIcon; title: string; children?: ReactNode }) {
  return (
    <Stack align="center" gap={4} px="md" pt="lg" pb="xl" ta="center">
      <ThemeIcon variant="light" color="gray" c="dimmed" size={40} radius="xl" mb={6}>
        <Icon size={19} />
      </ThemeIcon>
      <Text fw={600}>{title}</Text>
      <Text size="sm" c="dimmed" maw={520}>
        {children}
      </Text>
    </Stack>
  );
}

export function Failure({ error }: { error: Error }) {
  return isDenied(error) ? (
    <Empty icon={ShieldOff} title="Your account lacks a privilege">
      {error.message}
    </Empty>
  ) : (
    <Empty icon={CircleAlert} title="The data could not be loaded">
      {error.message}
    </Empty>
  );
}

export function Warnings({ messages }: { messages: string[] }) {
  return (
    messages.length > 0 && (
      <Alert color="yellow" py="xs" icon={<TriangleAlert size={16} />} className="warnings">
        {[...new Set(messages)].map((message) => (
          <div key={message}>{message}</div>
        ))}
      </Alert>
    )
  );
}

interface LoadedProps<Row> {
  query: Query<Row>;
  empty: ReactNode;
  children: (rows: [Row, ...Row[]]) => ReactNode;
}

/** Renders a query's rows under its warnings. If a refresh fails, the previous rows stay. */
export function Loaded<Row>({ query: { data, error }, empty, children }: LoadedProps<Row>) {
  if (error && (!data || isDenied(error))) return <Failure error={error} />;
  if (!data) {
    return (
      <Stack p="md" gap="sm" aria-busy>
        {["90%", "70%", "80%"].map((width) => (
          <Skeleton key={width} height={16} width={width} />
        ))}
      </Stack>
    );
  }
  const outdated = error && !isUnreachable(error) ? [`This data is out of date: ${error.message}`] : [];
  return (
    <>
      <Warnings messages={[...outdated, ...data.warnings]} />
      {data.rows.length > 0 ? children(data.rows as [Row, ...Row[]]) : empty}
    </>
  );
}

export function RequireProcess({ children }: { children: ReactNode }) {
  if (usePrivileges()?.process !== false) return children;
  return (
    <div className="card">
      <Empty icon={ShieldOff} title="This page requires the PROCESS privilege">
        An administrator can grant it with <code>GRANT PROCESS ON *.*</code>. Without it, you can see your own
        statements and sessions and use the SQL editor.
      </Empty>
    </div>
  );
}

/** Explains why recorded statements may be missing. */
export function RecordingNotes() {
  const messages = [];
  if (useServer()?.recording === 0)
    messages.push("Recording is off. Enable it with SET GLOBAL tidewater_recording = ON.");
  if (usePrivileges()?.process === false)
    messages.push("Without the PROCESS privilege, you see only your own statements.");
  return <Warnings messages={messages} />;
}

/** Keeps the navigation usable if a page fails to render. */
export class ErrorBoundary extends Component<{ children: ReactNode }, { error?: Error }> {
  override state: { error?: Error } = {};

  static getDerivedStateFromError = (error: Error) => ({ error });

  override render() {
    return this.state.error ? <Failure error={this.state.error} /> : this.props.children;
  }
}
