import { Badge } from "@mantine/core";

const STATES_BY_COLOR = {
  teal: ["up", "healthy", "finished", "done", "committed"],
  blue: ["running"],
  orange: ["draining", "waiting", "catching up", "idle in transaction", "cancelling", "rollingback", "paused"],
  red: [
    "down",
    "disconnected",
    "failed",
    "retrying",
    "deadlock",
    "replica down",
    "no leader",
    "rollback done",
    "deadlock victim",
    "commit failed",
  ],
};

/** The state of a session, job, store or region. */
export function StateBadge({ state }: { state: string }) {
  const color = Object.entries(STATES_BY_COLOR).find(([, states]) => states.includes(state.toLowerCase()))?.[0];
  return <Badge color={color ?? "gray"}>{state.charAt(0).toUpperCase() + state.slice(1)}</Badge>;
}
