import { usePrivileges, useServer } from "../../api/queries";
import { ActionButton } from "../../components/Confirm";

interface Props {
  session: { id: string; user: string; host: string | null };
  target: "session" | "query";
}

/** Appears only if the account may end the session. */
export function KillButton({ session: { id, user, host }, target }: Props) {
  const ownUser = useServer()?.account.replace(/@[^@]*$/, "");
  if (!usePrivileges()?.kill && user !== ownUser) return null;
  const client = host ? `${user} at ${host}` : user;
  const action =
    target === "session"
      ? {
          title: `Kill session ${id}`,
          run: `KILL ${id}`,
          consequence: `This disconnects ${client}, rolls back the transaction and releases its locks.`,
        }
      : {
          title: "Kill query",
          run: `KILL QUERY ${id}`,
          consequence: `This interrupts the statement that session ${id} is running. Its transaction stays open.`,
        };
  return <ActionButton label={`Kill ${target}`} action={{ ...action, destructive: true }} />;
}
