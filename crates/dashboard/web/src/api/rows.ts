// The parameters and rows of the server's queries.sql.

type Text<Names extends string> = Record<Names, string>;
type Numbers<Names extends string> = Record<Names, number>;
type NullableText<Names extends string> = Record<Names, string | null>;
type NullableNumbers<Names extends string> = Record<Names, number | null>;

export type Phases = Numbers<"total" | "parsing" | "planning" | "lockWait" | "committing">;
export type LockWait = { type: "ROW" | "RANGE" | "METADATA" | "TABLE" | "GLOBAL" } & NullableNumbers<"seconds"> &
  NullableText<"db" | "table" | "index" | "keyColumns" | "keyValues"> &
  NullableText<`${"waiter" | "holder"}${"" | "Trx" | "User" | "Host" | "Mode" | "Text"}`>;
export type CpuTime = Numbers<"sqlCpu" | "storeCpu">;

export interface Rows {
  server: Text<"account" | "version"> &
    Numbers<"now" | "recording" | "slowLog" | "maxConnections"> &
    NullableNumbers<"slowThreshold">;
  load: Text<"instance"> &
    Numbers<"time" | "seconds" | "statements" | "errors" | "connections"> &
    NullableNumbers<"p50" | "p99" | "cpu" | "cores" | "memory" | "memoryLimit" | "diskUsed" | "diskFree"> &
    NullableNumbers<"caches" | "buffers" | "work" | "unaccounted">;
  statements: NullableText<"digest" | "db" | "text"> &
    Numbers<"executions" | "total" | "mean" | "longest" | "errors" | "rowsRead" | "rowsReturned" | "share">;
  statementPlans: Phases &
    Text<"text"> &
    NullableText<"planDigest" | "db" | "sample" | "plan"> &
    Numbers<"executions" | "errors" | "longest" | "memory" | "rowsRead" | "columnarRows" | "firstSeen" | "lastSeen">;
  slowQueries: Text<"instance" | "id" | "session" | "user" | "db" | "text"> &
    Numbers<"time" | "total" | "lockWait" | "rowsRead" | "error">;
  slowQuery: Phases &
    Text<"instance" | "user" | "host" | "text"> &
    NullableText<"db" | "digest" | "plan"> &
    Numbers<"time" | "rowsRead" | "columnarRows" | "rowsReturned" | "memory" | "spilled" | "cpu" | "error">;
  topSql: CpuTime & NullableText<"digest" | "text"> & Numbers<"executions">;
  topSqlHistory: CpuTime & Numbers<"time" | "seconds" | "place">;
  topSqlByStore: NullableNumbers<"store"> & NullableText<"digest"> & Numbers<"storeCpu">;
  topSqlStoreHistory: Rows["topSqlHistory"];
  mppTasks: Text<"id" | "session" | "fragment" | "exchangeType" | "state"> &
    NullableText<"text" | "error"> &
    Numbers<"started" | "store" | "rowsSent" | "bytesSent" | "seconds" | "cpu" | "memory" | "spilled">;
  binaryLog: {
    position: string;
    gtids: string;
    lagSeconds: number;
    bytes: number;
    error: string;
    consumers: number;
    bytesBehind: number;
  };
  replicaChannels: Text<"name" | "source" | "state" | "position"> &
    NullableText<"error"> &
    NullableNumbers<"lagSeconds"> &
    Numbers<"transactions" | "skipped">;
  resourceGroups: Text<"name" | "priority" | "burstable"> &
    NullableNumbers<"rateLimit" | "rate"> &
    Numbers<"readUnits" | "writeUnits" | "cpu" | "waited" | "rejected">;
  runawayQueries: Text<"text" | "name" | "action" | "cause"> & Numbers<"repeats" | "time">;
  logBackup: Text<"destination" | "state"> &
    NullableText<"error"> &
    NullableNumbers<"earliest" | "latest" | "lagSeconds">;
  keyTraffic: Text<"startKey" | "endKey"> &
    NullableText<"db" | "table" | "index"> &
    Numbers<"time" | "seconds" | "readKeys" | "readBytes" | "writtenKeys" | "writtenBytes">;
  sessions: Text<"instance" | "id" | "user" | "host" | "command"> &
    NullableText<"db" | "state" | "text"> &
    Numbers<"seconds">;
  ownSessions: Rows["sessions"];
  currentWaits: LockWait &
    NullableText<"waiterCurrent" | "holderLast" | "lockedRange"> &
    NullableNumbers<"holderIdle" | "job">;
  pastWaits: LockWait & Text<"outcome"> & Numbers<"time">;
  statementLockWaits: Rows["pastWaits"];
  deadlockCycles: LockWait & Text<"id"> & Numbers<"time" | "isVictim" | "isUpgrade">;
  transactions: Text<"instance" | "id" | "session" | "user" | "host" | "state" | "isolation"> &
    NullableText<"db" | "tables" | "text"> &
    Numbers<"started" | "seconds" | "lockWait" | "statements"> &
    NullableNumbers<"ended" | "idle" | "rowsModified" | "bytes" | "keysLocked" | "hasRanges" | "error">;
  transactionStatements: Text<"text"> &
    NullableText<"digest"> &
    Numbers<"ordinal" | "started" | "seconds"> &
    NullableNumbers<"lockWait" | "error">;
  jobs: Text<"kind" | "description" | "state"> &
    NullableText<"id" | "db" | "table" | "unit" | "error"> &
    NullableNumbers<"started" | "ended" | "processed" | "progress">;
  backgroundJobs: Text<"instance" | "name" | "state"> &
    NullableText<"error"> &
    Numbers<"period" | "runs" | "failures"> &
    NullableNumbers<"started" | "seconds">;
  nodes: Text<"type" | "instance" | "statusAddress" | "version"> & NullableNumbers<"started">;
  stores: Text<"address" | "state" | "labels" | "capacity" | "available"> &
    Numbers<"id" | "leaders" | "regions"> &
    NullableNumbers<"heartbeat">;
  regions: NullableText<"name"> &
    Text<"stores"> &
    NullableNumbers<"leader"> &
    Numbers<"id" | "tableCount" | "size" | "readBytes" | "writtenBytes" | "down" | "pending">;
  databases: Text<"name">;
  tables: Text<"name" | "type">;
  columns: Text<"name" | "type" | "key">;
  indexAdvice: Text<
    "database" | "table" | "index_columns" | "reason" | "top_impacted_query" | "create_index_statement"
  > &
    Numbers<"est_index_size" | "est_improvement" | "est_seconds_saved">;
  maintenanceAdvice: Text<"kind" | "database" | "table" | "reason" | "est_gain" | "statement"> &
    NullableText<"index_name">;
  causes: Text<"cause" | "database" | "table" | "expression" | "reason" | "advice" | "digest" | "digest_text"> &
    NullableText<"column_name" | "rewritten_statement" | "create_index_statement" | "difference"> &
    NullableText<"schema_name" | "last_seen"> &
    Numbers<"est_rows_before" | "est_rows_after"> &
    NullableNumbers<"seconds">;
  statementCauses: Rows["causes"];
  statementErrors: Text<"text" | "sample" | "users"> &
    NullableText<"digest" | "db" | "message"> &
    Numbers<"code" | "failures" | "firstSeen" | "lastSeen">;
  databaseSizes: Text<"name"> & Numbers<"tableCount" | "unanalyzed"> & NullableNumbers<"rowCount" | "bytes">;
  tableSizes: Text<"db" | "name"> &
    Numbers<"indexCount" | "modified"> &
    NullableNumbers<"rowCount" | "dataBytes" | "indexBytes" | "analyzed">;
  tableSize: NullableText<"name"> & Numbers<"modified"> & NullableNumbers<"rowCount" | "bytes" | "analyzed">;
  tableIndexes: Text<"name" | "parts"> & Numbers<"isUnique" | "isVisible">;
  tableDefinition: Text<"Create Table">;
  indexUsage: Text<"name"> & Numbers<"statements" | "rowsRead"> & NullableNumbers<"lastRead" | "since">;
  unreadIndexes: Text<"db" | "name"> & Numbers<"indexCount"> & NullableNumbers<"since">;
}

interface ParameterLists {
  load: [seconds: number];
  statements: [seconds: number, search: string, limit: number];
  statementPlans: [seconds: number, digest: string];
  slowQueries: [seconds: number, search: string, order: "latest" | "slowest"];
  slowQuery: [id: string, session: string];
  topSql: [seconds: number];
  topSqlHistory: [digests: string, seconds: number];
  topSqlByStore: [seconds: number];
  topSqlStoreHistory: [digests: string, seconds: number, store: number];
  keyTraffic: [seconds: number];
  statementLockWaits: [session: string, from: string, to: string];
  transactions: [which: "open" | "all"];
  transactionStatements: [id: string, session: string];
  regions: [search: string];
  tables: [database: string];
  columns: [database: string, table: string];
  statementCauses: [sql: string, database: string];
  statementErrors: [digest: string, seconds: number];
  tableSizes: [database: string, search: string];
  tableSize: [database: string, table: string];
  tableIndexes: [database: string, table: string];
  tableDefinition: [database: string, table: string];
  indexUsage: [database: string, table: string];
  unreadIndexes: [database: string];
}

export type ParametersOf<Name> = Name extends keyof ParameterLists ? ParameterLists[Name] : [];

/** The result of any statement, with values as text. */
export interface Output {
  columns: { name: string; numeric: boolean }[];
  rows: (string | null)[][];
  truncated: boolean;
  affectedRows: number;
}
