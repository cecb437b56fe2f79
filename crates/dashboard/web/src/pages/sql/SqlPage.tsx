import { Alert, Badge, Button, Group, Stack, Text } from "@mantine/core";
import { useWindowEvent } from "@mantine/hooks";
import { useMutation } from "@tanstack/react-query";
import { Play, Square, SquareTerminal } from "lucide-react";
import { useEffect, useState } from "react";
import { cache, useToken } from "../../api/client";
import { readDraft, writeDraft } from "../../api/draft";
import { EditorSession, isSessionLost } from "../../api/editor";
import { useRows } from "../../api/queries";
import { Page } from "../../components/layout";
import { Empty } from "../../components/states";
import { setParameter, useParameter } from "../../lib/location";
import { Results } from "./Results";
import { SchemaBrowser } from "./SchemaBrowser";
import { useEditor } from "./useEditor";

const SYSTEM_DATABASE = /^(mysql|sys|(information|performance|metrics)_schema)$/i;

export function SqlPage() {
  const databases = useRows("databases", []).data?.rows.map((row) => row.name) ?? [];
  const token = useToken();
  const [draft] = useState(() => readDraft(token));
  // Undefined until the list is loaded; null if the session has no default database.
  const [chosen, setDatabase] = useState(draft.database);
  if (chosen === undefined && databases.length > 0)
    setDatabase(databases.find((name) => !SYSTEM_DATABASE.test(name)) ?? databases[0]);
  const database = chosen ?? null;
  useEffect(() => writeDraft(token, { database: chosen }), [token, chosen]);
  const [session] = useState(() => new EditorSession());
  const [inTransaction, setInTransaction] = useState(false);
  useWindowEvent("pagehide", () => session.close());

  const cancel = useMutation({ mutationFn: () => session.cancel() });
  const script = useMutation({
    mutationFn: ({ sql }: { sql: string; firstLine: number }) => session.run(sql, database),
    onSuccess: (response) => {
      setDatabase(response.database);
      setInTransaction(response.inTransaction);
      // A statement without rows may have changed the schema.
      if (response.results.some((result) => result.columns.length === 0)) void cache.invalidateQueries();
    },
    onError: (error) => setInTransaction((open) => open && !isSessionLost(error)),
  });
  const editor = useEditor({
    database,
    initialText: draft.text ?? "",
    onChange: (text) => writeDraft(token, { text }),
    onRun: run,
  });

  function run() {
    if (!script.isPending && editor.text().trim()) script.mutate({ sql: editor.text(), firstLine: editor.firstLine() });
  }

  // A link can fill the editor, but never runs anything.
  const [linkedSql] = useParameter("sql");
  const [linkedDatabase] = useParameter("use");
  useEffect(() => {
    if (!linkedSql && !linkedDatabase) return;
    if (linkedSql) editor.append(linkedSql);
    if (linkedDatabase) setDatabase(linkedDatabase);
    setParameter("sql", "");
    setParameter("use", "");
  }, [editor, linkedSql, linkedDatabase]);

  return (
    <Page
      title="SQL"
      description="Statements run in a session of your account, which stays open while you visit other pages."
    >
      <div className="sql-page">
        <SchemaBrowser
          databases={databases}
          database={database ?? ""}
          onChoose={setDatabase}
          onInsert={(sql) => editor.append(sql)}
        />
        <Stack>
          <div className="card editor">
            <div ref={editor.parent} />
            <Group className="table-footer" gap="xs" py="xs">
              <Button leftSection={<Play size={13} />} loading={script.isPending} onClick={run}>
                Run
              </Button>
              {script.isPending && (
                <Button variant="default" leftSection={<Square size={12} />} onClick={() => cancel.mutate()}>
                  Cancel
                </Button>
              )}
              {inTransaction && <Badge color="orange">Transaction open</Badge>}
              <Text size="xs" c="dimmed" ml="auto">
                Ctrl/Cmd+Enter runs the selection, or everything. Ctrl+Space completes.
              </Text>
            </Group>
          </div>
          {script.error && <Alert color="red">{script.error.message}</Alert>}
          {script.data && (
            <Results key={script.submittedAt} response={script.data} firstLine={script.variables.firstLine} />
          )}
          {script.isIdle && (
            <Empty icon={SquareTerminal} title="Run a statement to see its result">
              Put <code>EXPLAIN ANALYZE</code> before a query to see its plan as a tree.
            </Empty>
          )}
        </Stack>
      </div>
    </Page>
  );
}
