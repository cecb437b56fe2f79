import type { Rows } from "../../api/rows";

const DEADLOCK_ERROR = 1213;

export function transactionState({ state, error }: Rows["transactions"]): string {
  if (state === "Idle") return "Idle in transaction";
  return state === "Rolled back" && error === DEADLOCK_ERROR ? "Deadlock victim" : state;
}
