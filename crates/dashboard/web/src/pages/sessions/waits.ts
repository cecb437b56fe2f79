// The graph of who waits for whom.

import type { Rows } from "../../api/rows";
import { duration, qualified } from "../../lib/format";

export interface Party {
  title: string;
  session?: Rows["sessions"];
  sql?: string | null;
  waiting: boolean;
}

export interface Waits {
  parties: Map<string, Party>;
  edges: { holder: string; waiter: string; label: string }[];
}

interface KeyInfo {
  db_name?: string;
  table_name?: string;
  index_name?: string;
  handle_value?: string;
  index_values?: string[];
}

export function describeKey(json: string | null): string {
  const key = JSON.parse(json ?? "{}") as KeyInfo;
  const value = key.index_values?.join(", ") ?? key.handle_value;
  return (
    (qualified(key.db_name, key.table_name, key.index_name) || "Internal key") +
    (value === undefined ? "" : ` (${value})`)
  );
}

export function collectWaits(
  rowWaits: Rows["lockWaits"][],
  ddlWaits: Rows["ddlWaits"][],
  sessions: Rows["sessions"][],
): Waits {
  const byId = new Map(sessions.map((session) => [session.id, session]));
  const waits: Waits = { parties: new Map(), edges: [] };

  function party(title: string, session?: Rows["sessions"]) {
    const found = waits.parties.get(title) ?? { title, session, waiting: false };
    waits.parties.set(title, found);
    return found;
  }

  function connect(holder: Party, waiter: Party, label: string) {
    waiter.waiting = true;
    waits.edges.push({ holder: holder.title, waiter: waiter.title, label });
  }

  // Internal transactions, and those of a node that is down, have no session.
  const session = (id: string | null, role: string) =>
    id ? party(`Session ${id}`, byId.get(id)) : party(`Unknown ${role}`);
  for (const wait of rowWaits) {
    const [holder, waiter] = [session(wait.holder, "holder"), session(wait.waiter, "waiter")];
    holder.sql ??= wait.holderText;
    waiter.sql = waiter.session?.text;
    connect(holder, waiter, `${describeKey(wait.keyInfo)}\n${duration(wait.seconds)}`);
  }
  for (const wait of ddlWaits) {
    const job = party(`DDL job ${wait.job}`);
    job.sql = wait.text;
    connect(session(wait.holder, "holder"), job, `${qualified(wait.db, wait.table)}\nMetadata lock`);
  }
  return waits;
}
