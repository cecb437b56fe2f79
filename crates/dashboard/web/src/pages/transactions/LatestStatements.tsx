import { useLiveRows } from "../../api/queries";
import type { Rows } from "../../api/rows";
import { SqlLine } from "../../components/Sql";

const STATEMENTS_MAX = 5;

/** The last statements of a transaction, numbered by their position in it. */
export function LatestStatements({ transaction: { id, session } }: { transaction: Rows["transactions"] }) {
  const query = useLiveRows("transactionStatements", [id, session]);
  // A placeholder holds the statements of the session's previous transaction.
  const statements = query.isPlaceholderData ? [] : (query.data?.rows ?? []);
  return (
    <ol className="statement-list">
      {statements.slice(-STATEMENTS_MAX).map(({ ordinal, text }) => (
        <li key={ordinal}>
          <span>{ordinal}</span>
          <SqlLine sql={text} />
        </li>
      ))}
    </ol>
  );
}
