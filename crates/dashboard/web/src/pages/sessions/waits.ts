// Describes locks in words, and builds the graph of who waits for whom.

import type { LockWait, Rows } from "../../api/rows";
import { digestText, duration, qualified } from "../../lib/format";

export type CurrentWait = Rows["currentWaits"];

export interface Party {
  title: string;
  session: string | null;
  user: string | null;
  host: string | null;
  /** Its running statement or, if it is idle, its last one. */
  sql: string | null;
  idle: number | null;
  /** Its waits, one for each blocker. */
  waitsFor: CurrentWait[];
  /** The waits that it causes. */
  blocks: CurrentWait[];
}

export interface Waits {
  parties: Party[];
  edges: { holder: Party; waiter: Party; wait: CurrentWait }[];
}

export const isKeyLock = (wait: LockWait) => wait.type === "ROW" || wait.type === "RANGE";

export const isSchemaChange = (wait: LockWait) => wait.type === "METADATA" && wait.waiterMode === "X";

export const LOCK_NAMES: Record<LockWait["type"], string> = {
  ROW: "Row lock",
  RANGE: "Range lock",
  METADATA: "Metadata lock",
  TABLE: "Table lock",
  GLOBAL: "Global read lock",
};

/** Returns the table, the index and the key values, as far as the account may see them. */
export function describeKey(wait: LockWait): string {
  const table = qualified(wait.db, wait.table);
  if (!table) return wait.type === "GLOBAL" ? "all tables" : "an internal, dropped or hidden table";
  const { index } = wait;
  const place = !index || index === "PRIMARY" || index === "GEN_CLUST_INDEX" ? table : `${table}, index ${index}`;
  if (!isKeyLock(wait)) return place;
  if (wait.keyColumns === null) return `${place} (key hidden)`;
  return wait.keyValues === null ? place : `${place} (${wait.keyColumns} = ${wait.keyValues})`;
}

export function describeLock(wait: LockWait): string {
  const name = LOCK_NAMES[wait.type];
  const isShared = isKeyLock(wait) && wait.holderMode === "S";
  return `${isShared ? `Shared ${name.toLowerCase()}` : name} on ${describeKey(wait)}`;
}

/** Names a session, such as "session 7 (ann)". */
export function describeSession(id: string | null, user: string | null): string {
  if (!id) return "an unknown session";
  return user ? `session ${id} (${user})` : `session ${id}`;
}

export const capitalized = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);

export const edgeLabel = (wait: CurrentWait) =>
  `${describeKey(wait)}\n${LOCK_NAMES[wait.type]}${wait.seconds === null ? "" : `, ${duration(wait.seconds)}`}`;

export function collectWaits(rows: CurrentWait[]): Waits {
  const parties = new Map<string, Party>();

  function party(wait: CurrentWait, side: "waiter" | "holder"): Party {
    const session = wait[side];
    // Internal and prepared transactions, and a schema change whose client has left, have no session.
    const isJob = wait.type === "METADATA" && wait[`${side}Mode`] === "X";
    const title = session ? `Session ${session}` : isJob ? `DDL job ${String(wait.job)}` : `Unknown ${side}`;
    const found = parties.get(title) ?? {
      title,
      session,
      user: wait[`${side}User`],
      host: wait[`${side}Host`],
      sql: (side === "waiter" ? wait.waiterCurrent : wait.holderLast) ?? (digestText(wait[`${side}Text`]) || null),
      idle: side === "holder" ? wait.holderIdle : null,
      waitsFor: [],
      blocks: [],
    };
    parties.set(title, found);
    (side === "waiter" ? found.waitsFor : found.blocks).push(wait);
    return found;
  }

  const longestFirst = [...rows].sort((a, b) => (b.seconds ?? 0) - (a.seconds ?? 0));
  const edges = longestFirst.map((wait) => ({ holder: party(wait, "holder"), waiter: party(wait, "waiter"), wait }));
  return { parties: [...parties.values()], edges };
}

/** Returns those that block others without waiting themselves. */
export function rootBlockers(parties: Party[]): Party[] {
  const blockers = parties.filter((party) => party.blocks.length > 0);
  const roots = blockers.filter((party) => party.waitsFor.length === 0);
  // A cycle through locks of different kinds is not detected as a deadlock, and has no root.
  return roots.length > 0 ? roots : blockers;
}
