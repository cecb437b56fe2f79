import type { Rows } from "../../api/rows";
import { ActionButton } from "../../components/Confirm";

export function KillButton({
  session: { id, user, host },
  target,
}: {
  session: Rows["sessions"];
  target: "session" | "query";
}) {
  const action =
    target === "session"
      ? {
          title: `Kill session ${id}`,
          run: `KILL ${id}`,
          consequence: `This disconnects ${user} at ${host}, rolls back the transaction and releases its locks.`,
        }
      : {
          title: "Kill query",
          run: `KILL QUERY ${id}`,
          consequence: `This interrupts the statement that session ${id} is running. Its transaction stays open.`,
        };
  return <ActionButton label={`Kill ${target}`} action={{ ...action, destructive: true }} />;
}
