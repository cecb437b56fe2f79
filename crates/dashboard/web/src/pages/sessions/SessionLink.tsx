import { Anchor } from "@mantine/core";
import { transactionLink } from "../transactions/TransactionDetail";
import { capitalized, describeSession } from "./waits";

/** Names a session, with a link to the transaction in which it held or requested a lock. */
export function SessionLink({ session, user, transaction }: Record<"session" | "user" | "transaction", string | null>) {
  const name = capitalized(describeSession(session, user));
  if (!session || !transaction) return name;
  return (
    <Anchor href={transactionLink(transaction, session)} inherit>
      {name}
    </Anchor>
  );
}
