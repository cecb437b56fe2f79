import { Text } from "@mantine/core";
import { useRows } from "../../api/queries";
import { Card } from "../../components/layout";
import { SqlLine } from "../../components/Sql";
import { Loaded } from "../../components/states";
import { digestText, duration } from "../../lib/format";
import { pastWaitAdvice } from "./advice";
import { SessionLink } from "./SessionLink";
import { describeLock } from "./waits";

/** The stores do not record shorter waits. */
const RECORDED_SECONDS = 0.01;
const WAITS_MAX = 5;

interface Props {
  session: string;
  /** `time` is when it ended. */
  execution: { time: number; total: number; lockWait: number };
}

/** The locks for which one execution of a statement waited, if it did. */
export function StatementWaits(props: Props) {
  return props.execution.lockWait >= RECORDED_SECONDS && <Waits {...props} />;
}

function Waits({ session, execution: { time, total, lockWait } }: Props) {
  const query = useRows("statementLockWaits", [session, String(time - total), String(time)]);
  const count = query.data?.rows.length ?? 0;
  const description = `The statement waited ${duration(lockWait)} for locks.`;
  const empty = (
    <Text size="sm" px="md" pb="md">
      No holder is recorded. Newer waits have replaced these, each was shorter than 10 ms, or the statement waited for
      another transaction to finish its commit.
    </Text>
  );
  return (
    <Card
      title="Lock waits"
      description={count > WAITS_MAX ? `${description} These are the longest of ${count} waits.` : description}
    >
      <Loaded query={query} empty={empty}>
        {(waits) =>
          waits.slice(0, WAITS_MAX).map((wait, index) => (
            <article key={index} className="finding">
              <Text size="sm" fw={600}>
                {describeLock(wait)}, {duration(wait.seconds)}
              </Text>
              <div>
                <Text size="sm">
                  <SessionLink session={wait.holder} user={wait.holderUser} transaction={wait.holderTrx} /> held it
                  {wait.holderText ? ", and took it with" : "."}
                </Text>
                <SqlLine sql={digestText(wait.holderText)} />
              </div>
              {index === 0 && <p className="remedy">{pastWaitAdvice(wait)}</p>}
            </article>
          ))
        }
      </Loaded>
    </Card>
  );
}
