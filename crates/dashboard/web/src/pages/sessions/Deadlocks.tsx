import { Badge, Group, Pagination, Text } from "@mantine/core";
import { CircleCheck } from "lucide-react";
import { useState } from "react";
import { useLiveRows, usePrivileges } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { Card } from "../../components/layout";
import { SqlLine } from "../../components/Sql";
import { Empty, Loaded } from "../../components/states";
import { groupBy } from "../../lib/collections";
import { dateTime, digestText, plural } from "../../lib/format";
import { deadlockCause } from "./advice";
import { SessionLink } from "./SessionLink";
import { describeLock, describeSession } from "./waits";

const PAGE_SIZE = 3;

type Wait = Rows["deadlockCycles"];

export function Deadlocks() {
  const query = useLiveRows("deadlockCycles", []);
  const [wantedPage, setPage] = useState(1);
  const cycles = [...groupBy(query.data?.rows ?? [], (wait) => wait.id)];
  const pages = Math.ceil(cycles.length / PAGE_SIZE);
  const page = Math.min(wantedPage, pages);
  return (
    <Card title="Recent deadlocks" description="The victim is rolled back with error 1213, and should be retried.">
      <Loaded query={query} empty={<Empty icon={CircleCheck} title="No deadlocks were recorded" />}>
        {() => (
          <>
            {cycles.slice((page - 1) * PAGE_SIZE, page * PAGE_SIZE).map(([id, cycle]) => (
              <Deadlock key={id} cycle={cycle} />
            ))}
            <Group className="table-footer" justify="space-between">
              <Text size="xs" c="dimmed">
                {plural(cycles.length, "deadlock")}
              </Text>
              <Pagination
                size="sm"
                total={pages}
                value={page}
                onChange={setPage}
                hideWithOnePage
                getControlProps={(control) => ({ "aria-label": `${control} page` })}
              />
            </Group>
          </>
        )}
      </Loaded>
    </Card>
  );
}

function Deadlock({ cycle }: { cycle: [Wait, ...Wait[]] }) {
  const seesAll = usePrivileges()?.process !== false;
  // The waits of other users may be what caused it.
  const cause = seesAll || cycle.every((wait) => wait.holder) ? deadlockCause(cycle) : undefined;
  return (
    <article className="finding" aria-label={`Deadlock ${cycle[0].id}`}>
      <Text size="sm" fw={600}>
        {dateTime(cycle[0].time)}: {cause?.title ?? "Deadlock with another user"}
      </Text>
      <ol className="cycle">
        {cycle.map((wait, index) => {
          const held = cycle.find((other) => other.holderTrx === wait.waiterTrx);
          return (
            <li key={index} className="wait-party" data-victim={!!wait.isVictim}>
              <Group gap="xs" justify="space-between">
                <Text size="sm" fw={600}>
                  <SessionLink session={wait.waiter} user={wait.waiterUser} transaction={wait.waiterTrx} />
                </Text>
                {!!wait.isVictim && <Badge color="red">Victim</Badge>}
              </Group>
              {held && <Step text={`Held: ${describeLock(held)}`} sql={held.holderText} />}
              <Step
                text={`Waited for ${describeSession(wait.holder, wait.holderUser)}: ${describeLock(wait)}`}
                sql={wait.waiterText}
              />
            </li>
          );
        })}
      </ol>
      <p className="remedy">{cause?.advice ?? "Seeing the whole cycle and its cause requires PROCESS."}</p>
    </article>
  );
}

function Step({ text, sql }: { text: string; sql: string | null }) {
  return (
    <div>
      <Text size="xs" c="dimmed" mt={6}>
        {text}
      </Text>
      <SqlLine sql={digestText(sql)} />
    </div>
  );
}
