// Turns lock waits and open transactions into sentences about what is wrong.

import type { Rows } from "../../api/rows";
import { groupBy, max } from "../../lib/collections";
import { duration, plural, qualified } from "../../lib/format";
import {
  capitalized,
  collectWaits,
  describeSession,
  isKeyLock,
  isSchemaChange,
  rootBlockers,
  type Party,
} from "../sessions/waits";
import type { Culprit, Problem } from "./problems";

const LONG_WAIT_SECONDS = 3;
const LONG_IDLE_SECONDS = 60;
const CULPRITS_MAX = 3;

const describeClient = (session: string, user: string | null, idle: number | null) =>
  capitalized(describeSession(session, user)) + (idle === null ? "" : `, idle for ${duration(idle)}`);

export function lockProblems(rows: Rows["currentWaits"][], transactions: Rows["transactions"][]): Problem[] {
  // A schema change whose client has left has no known duration.
  const isLong = (wait: Rows["currentWaits"]) =>
    (wait.seconds ?? (isSchemaChange(wait) ? Infinity : 0)) >= LONG_WAIT_SECONDS;
  const waits = collectWaits(rows);
  const problems: Problem[] = [];
  const named = new Set<string | null>();

  function culprits(parties: Party[]): Culprit[] {
    for (const party of parties) named.add(party.session);
    return parties.slice(0, CULPRITS_MAX).map(({ title, session, user, idle, sql }) => ({
      text: session ? describeClient(session, user, idle) : title,
      transaction: transactions.find((transaction) => transaction.session === session),
      sql,
    }));
  }

  for (const party of waits.parties) {
    const wait = party.waitsFor.find((own) => isSchemaChange(own) && isLong(own));
    if (!wait) continue;
    const blockers = [...new Set(waits.edges.filter((edge) => edge.waiter === party).map((edge) => edge.holder))];
    const waited = wait.seconds === null ? "waits" : `has waited ${duration(wait.seconds)}`;
    const count = blockers.filter((blocker) => blocker.session).length;
    const cause = count > 0 ? plural(count, "session") : "a metadata lock";
    problems.push({
      text: `A schema change of ${qualified(wait.db, wait.table)} ${waited} for ${cause}.`,
      page: "sessions",
      sql: party.sql,
      culprits: culprits(blockers),
    });
  }

  const isLongWait = (wait: Rows["currentWaits"]) => isLong(wait) && !isSchemaChange(wait);
  const long = rows.filter(isLongWait);
  if (long.length > 0) {
    const sessions = plural(new Set(long.map((wait) => wait.waiter ?? wait.waiterTrx)).size, "session");
    const longest = duration(max(long, (wait) => wait.seconds ?? 0));
    // Shorter waits may lie between a long one and its cause.
    const causes = new Set(waits.edges.filter((edge) => isLongWait(edge.wait)).map((edge) => edge.holder));
    const blockersOf = groupBy(waits.edges, (edge) => edge.waiter);
    for (const cause of causes) for (const edge of blockersOf.get(cause) ?? []) causes.add(edge.holder);
    problems.push({
      text: `${long.every(isKeyLock) ? "Row locks" : "Locks"} have blocked ${sessions} for up to ${longest}.`,
      page: "sessions",
      culprits: culprits(rootBlockers([...causes])),
    });
  }

  const idle = transactions
    .filter((transaction) => (transaction.idle ?? 0) >= LONG_IDLE_SECONDS && !named.has(transaction.session))
    .sort((a, b) => (b.idle ?? 0) - (a.idle ?? 0));
  if (idle.length > 0) {
    const subject = idle.length === 1 ? "1 open transaction has" : `${idle.length} open transactions have`;
    problems.push({
      text: `${subject} been idle for more than a minute.`,
      page: "transactions",
      culprits: idle.slice(0, CULPRITS_MAX).map((transaction) => ({
        text: describeClient(transaction.session, transaction.user, transaction.idle),
        transaction,
      })),
    });
  }
  return problems;
}
