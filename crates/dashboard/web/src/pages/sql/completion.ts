// Completes names. Columns are loaded only for the tables that the text mentions, so large schemas stay fast.

import type { Completion, CompletionContext } from "@codemirror/autocomplete";
import { MySQL, schemaCompletionSource, type SQLNamespace } from "@codemirror/lang-sql";
import { cache } from "../../api/client";
import { quoteName } from "../../api/editor";
import { rowsQuery } from "../../api/queries";
import type { ParametersOf, Rows } from "../../api/rows";

const MENTIONED_MAX = 12;
const KEYWORDS = new Set(MySQL.spec.keywords?.split(" "));

async function read<Name extends keyof Rows>(name: Name, parameters: ParametersOf<Name>): Promise<Rows[Name][]> {
  const result = await cache.query({ ...rowsQuery(name, parameters), staleTime: 60_000 }).catch(() => undefined);
  return result?.rows ?? [];
}

function option(label: string, detail: string): Completion {
  const isPlain = /^[a-z_]\w*$/i.test(label) && !KEYWORDS.has(label.toLowerCase());
  return { label, detail, apply: isPlain ? label : quoteName(label) };
}

export async function completeNames(context: CompletionContext, database: string | null) {
  const tokens = context.state.doc
    .toString()
    .toLowerCase()
    .matchAll(/`([^`]+)`|[\p{L}\d_$]+/gu);
  const words = new Set([...tokens].map(([word, quoted]) => quoted ?? word));
  const key = (name: string) => name.replaceAll(".", "\\.");
  const schema: [string, SQLNamespace][] = [];
  const columnLists: Completion[][] = [];
  for (const { name: db } of await read("databases", [])) {
    const tables: [string, SQLNamespace][] = [];
    for (const { name } of db === database || words.has(db.toLowerCase()) ? await read("tables", [db]) : []) {
      const isMentioned = words.has(name.toLowerCase()) && columnLists.length < MENTIONED_MAX;
      const children = isMentioned
        ? (await read("columns", [db, name])).map((column) => option(column.name, column.type))
        : [];
      if (isMentioned) columnLists.push(children);
      tables.push([key(name), { self: option(name, "table"), children }]);
    }
    schema.push([key(db), { self: option(db, "database"), children: Object.fromEntries(tables) }]);
  }
  const source = schemaCompletionSource({
    dialect: MySQL,
    schema: Object.fromEntries(schema),
    defaultSchema: database ?? undefined,
    tables: columnLists.flat(),
  });
  return source(context);
}
