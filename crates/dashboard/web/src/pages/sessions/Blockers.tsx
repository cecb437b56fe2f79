import { Anchor, Group, Text } from "@mantine/core";
import { useLiveRows, usePrivileges } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { Card } from "../../components/layout";
import { SqlLine } from "../../components/Sql";
import { digestText, duration, plural } from "../../lib/format";
import { LatestStatements } from "../transactions/LatestStatements";
import { transactionLink } from "../transactions/TransactionDetail";
import { blockerAdvice } from "./advice";
import { KillButton } from "./KillButton";
import { capitalized, describeLock, describeSession, rootBlockers, type Party, type Waits } from "./waits";

const BLOCKERS_MAX = 5;
const LOCKS_MAX = 3;

const UNBOUNDED = /^(infimum|-9223372036854775808) \.\. (supremum|9223372036854775807)$/;

const describeRange = (bounds: string) => (UNBOUNDED.test(bounds) ? "the whole table" : `the range ${bounds}`);

/** Explains the sessions at the head of the wait chains. */
export function Blockers({ waits }: { waits: Waits }) {
  const transactions = useLiveRows("transactions", ["open"]).data?.rows ?? [];
  const blockers = rootBlockers(waits.parties);
  const description =
    blockers.length > BLOCKERS_MAX ? `The ${BLOCKERS_MAX} of ${blockers.length} that cause the longest waits.` : "";
  return (
    <Card title="Blockers" description={description}>
      {blockers.slice(0, BLOCKERS_MAX).map((party) => (
        <Blocker
          key={party.title}
          party={party}
          transaction={transactions.find(({ session }) => session === party.session)}
        />
      ))}
    </Card>
  );
}

function Blocker({ party, transaction }: { party: Party; transaction?: Rows["transactions"] }) {
  const { session, user, host, idle, blocks } = party;
  const seesAll = usePrivileges()?.process !== false;
  const name = session ? capitalized(describeSession(session, user)) : party.title;
  const locks = new Map(blocks.map((wait) => [describeLock(wait), wait]));
  return (
    <article className="finding" aria-label={name}>
      <Group justify="space-between" gap="xs">
        <Text size="sm" fw={600}>
          {name} blocks {plural(new Set(blocks.map((wait) => wait.waiter)).size, "session")}
          {idle !== null && ` and has been idle for ${duration(idle)}`}
        </Text>
        {session && user && <KillButton session={{ id: session, user, host }} target="session" />}
      </Group>
      {[...locks].slice(0, LOCKS_MAX).map(([lock, wait]) => (
        <div key={lock}>
          <Text size="sm">
            {lock}
            {wait.lockedRange && `, as a part of ${describeRange(wait.lockedRange)}`}
            {wait.holderText && ", taken by"}
          </Text>
          {wait.holderText && <SqlLine sql={digestText(wait.holderText)} />}
        </div>
      ))}
      {locks.size > LOCKS_MAX && <Text size="sm">And {plural(locks.size - LOCKS_MAX, "other lock")}</Text>}
      {transaction ? (
        <div>
          <Text size="sm">
            <Anchor href={transactionLink(transaction.id, transaction.session)} inherit>
              Its transaction
            </Anchor>{" "}
            began {duration(transaction.seconds)} ago
            {transaction.rowsModified ? ` and has changed ${plural(transaction.rowsModified, "row")}` : ""}:
          </Text>
          <LatestStatements transaction={transaction} />
        </div>
      ) : (
        party.sql && <SqlLine sql={party.sql} />
      )}
      <p className="remedy">{blockerAdvice(party, seesAll).join(" ")}</p>
    </article>
  );
}
