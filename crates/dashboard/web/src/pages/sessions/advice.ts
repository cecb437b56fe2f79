// What ends a lock wait or a deadlock, and what prevents the next one.

import type { Rows } from "../../api/rows";
import type { Party } from "./waits";

const IDLE =
  "Its transaction is open, but its client sends nothing. Commit or roll back in that client, or kill the session.";
const IDLE_PREVENTION =
  "To prevent this, commit before the application does other work, and check whether autocommit is off. " +
  "The variable tidb_idle_transaction_timeout closes such sessions automatically.";

export const IDLE_ADVICE = [IDLE, IDLE_PREVENTION];

const RANGE =
  "A locking statement locks the whole range that it scans, including rows that do not exist. " +
  "An index on its condition narrows the range, and READ COMMITTED locks none.";

export function blockerAdvice(party: Party, seesAll: boolean): string[] {
  const [wait] = party.blocks;
  if (!wait) return [];
  const blocksBy = (type: string) => party.blocks.some((blocked) => blocked.type === type);
  if (party.waitsFor.length > 0) return ["These sessions wait for each other until a timeout. Kill one of them."];
  if (wait.type === "METADATA" && wait.holderMode === "X") {
    return ["A schema change is using the table. The Jobs page shows its progress."];
  }
  if (!party.session && !seesAll) return ["The holder is not one of your sessions. Seeing it requires PROCESS."];
  if (!party.user) {
    return [
      "The holder is not the transaction of a connected client. It may be a prepared transaction (see XA RECOVER), " +
        "a background job, or a session of a node that is down, whose locks expire.",
    ];
  }
  const hasTableLock = party.blocks.some(
    ({ type, holderMode }) => (type === "TABLE" || type === "GLOBAL") && (holderMode === "S" || holderMode === "X"),
  );
  if (hasTableLock) return ["Run UNLOCK TABLES in that session, or kill it."];
  const advice =
    party.idle === null
      ? ["Its statement is still running. Wait for it, or kill the session. Smaller batches hold locks for less time."]
      : [...IDLE_ADVICE];
  if (blocksBy("RANGE")) advice.push(RANGE);
  if (blocksBy("METADATA")) advice.push("A schema change waits for every transaction that has read the table.");
  return advice;
}

/** Explains a wait that has ended. */
export const pastWaitAdvice = (wait: Rows["pastWaits"]) =>
  wait.type === "RANGE"
    ? RANGE
    : "A lock is held until its transaction ends. Make the holder commit sooner, or change this row last.";

export function deadlockCause(cycle: Rows["deadlockCycles"][]): { title: string; advice: string } {
  if (cycle.some((wait) => wait.isUpgrade)) {
    return {
      title: "Shared lock upgrade",
      advice:
        "The transactions took a shared lock on the same row, and then each tried to change it. " +
        "Read the row with FOR UPDATE instead of FOR SHARE. If a foreign key took the shared lock, " +
        "change the parent row before writing the child row.",
    };
  }
  if (cycle.some((wait) => wait.type === "RANGE")) {
    return {
      title: "Write into a locked range",
      advice:
        "A transaction wrote into a range that another had scanned with a locking statement. " +
        "Replace a check followed by an insert with INSERT ... ON DUPLICATE KEY UPDATE, " +
        "narrow the scan with an index, or use READ COMMITTED, which locks no ranges.",
    };
  }
  return {
    title: "Different order of access",
    advice:
      "The transactions locked the same rows in a different order. " +
      "Access tables and rows in one order everywhere, such as by primary key, " +
      "or lock all of them first with one SELECT ... FOR UPDATE.",
  };
}
