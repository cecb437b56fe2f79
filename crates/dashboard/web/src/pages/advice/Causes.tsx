import { Badge, Button, Group, Stack, Text } from "@mantine/core";
import { useRows } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { ActionButton } from "../../components/Confirm";
import { Card } from "../../components/layout";
import { SqlBlock } from "../../components/Sql";
import { count, dateTime, duration, plural, qualified } from "../../lib/format";
import { link } from "../../lib/location";
import { StatementLink } from "../statements/StatementTable";
import { createIndex } from "./IndexAdvice";

type Cause = Rows["causes"];

/** A statement that reads fewer rows has no such cause, so a failure to examine it is not worth a note. */
const ROWS_READ_MIN = 200;

export function CauseOf({ cause }: { cause: Cause }) {
  const { rewritten_statement: rewritten, create_index_statement: index } = cause;
  return (
    <Stack component="article" className="advice" gap="xs">
      <Group gap="xs">
        <h3 className="anywhere">
          {cause.cause.charAt(0).toUpperCase() + cause.cause.slice(1)}:{" "}
          {qualified(cause.database, cause.table, cause.column_name)}
        </h3>
        <Badge color="teal" mr="auto">
          About {plural(cause.est_rows_after, "row")} instead of {count(cause.est_rows_before)}
        </Badge>
        {index && <ActionButton label="Create index" action={createIndex(index)} />}
        {rewritten && (
          <Button
            component="a"
            size="compact-sm"
            fz="xs"
            variant="default"
            href={link("sql", { sql: rewritten, use: cause.schema_name })}
          >
            Open the rewrite in the editor
          </Button>
        )}
      </Group>
      {cause.last_seen && (
        <Group gap="xs" wrap="nowrap">
          <Badge color="gray" flex="none">
            {duration(cause.seconds)}, last at {dateTime(Date.parse(`${cause.last_seen.replace(" ", "T")}Z`) / 1000)}
          </Badge>
          <StatementLink digest={cause.digest} text={cause.digest_text} db={cause.schema_name} />
        </Group>
      )}
      <dl className="explanation">
        <dt>Found</dt>
        <dd>
          <code>{cause.expression}</code>
        </dd>
        <dt>Why</dt>
        <dd>{cause.reason}</dd>
        <dt>Remedy</dt>
        <dd>{cause.advice}</dd>
        <dt>Result</dt>
        <dd>{cause.difference ?? (rewritten || index ? "The rows are the same." : "Pages must be read in turn.")}</dd>
      </dl>
      {index && <SqlBlock sql={index} />}
      {rewritten && <SqlBlock sql={rewritten} />}
    </Stack>
  );
}

/** What keeps one execution from using an index, if anything does. */
export function StatementCauses({ sql, db, rowsRead }: { sql: string; db: string | null; rowsRead: number }) {
  const { data, error } = useRows("statementCauses", [unmarked(sql), db ?? ""]);
  if (error && rowsRead >= ROWS_READ_MIN) {
    return (
      <Text size="sm" c="dimmed">
        This statement was not examined for causes. That requires a query or change whose recorded text is complete and
        not redacted, and the SELECT privilege on its tables.
      </Text>
    );
  }
  return (
    !!data?.rows.length && (
      <Card title="Why it is slow" description="Row counts are the optimizer's estimates.">
        {data.rows.map((cause, position) => (
          <CauseOf key={position} cause={cause} />
        ))}
      </Card>
    )
  );
}

/** Removes the marks of `tidb_redact_log = MARKER`. */
const unmarked = (sql: string) => (/^‹.*›$/s.test(sql) ? sql.slice(1, -1).replace(/([‹›])\1/g, "$1") : sql);
