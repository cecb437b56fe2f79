// Database sessions for statements that the user writes or confirms.

import { ApiError, post } from "./client";
import type { Output } from "./rows";

export interface ScriptResponse {
  results: Output[];
  error: { code: number; message: string; statement: { number: number; line: number; text: string } | null } | null;
  warnings: string[];
  seconds: number;
  database: string | null;
  inTransaction: boolean;
}

export const quoteName = (name: string) => `\`${name.replaceAll("`", "``")}\``;

/** Connects at the first statement. A lost session is reported once, and the next statement opens a new one. */
export class EditorSession {
  private id?: string;
  private database: string | null = null;
  private cancellation = new AbortController();

  async run(sql: string, database: string | null = null): Promise<ScriptResponse> {
    this.cancellation = new AbortController();
    const id = (this.id ??= await post<string>("editors"));
    if (database && database !== this.database) {
      const response = await this.send(id, `USE ${quoteName(database)}`);
      // That statement is not part of the script.
      if (response.error) return { ...response, error: { ...response.error, statement: null } };
    }
    this.cancellation.signal.throwIfAborted();
    return this.send(id, sql);
  }

  async cancel() {
    this.cancellation.abort(new Error("The statement was cancelled before it started."));
    if (this.id) await post(`editors/${this.id}/cancel`);
  }

  close() {
    // If the request fails, the server closes the session when it times out.
    if (this.id) post(`editors/${this.id}/close`, null, { keepalive: true }).catch(() => undefined);
    this.id = undefined;
    this.database = null;
  }

  private async send(id: string, sql: string) {
    try {
      const response = await post<ScriptResponse>(`editors/${id}/run`, sql);
      this.database = response.database;
      return response;
    } catch (error) {
      if (isSessionLost(error)) this.close();
      throw error;
    }
  }
}

export const isSessionLost = (error: unknown) => error instanceof ApiError && error.status === 410;

/** Runs a statement in a session of its own, and throws its error. */
export async function execute(sql: string) {
  const session = new EditorSession();
  try {
    const { error, results } = await session.run(sql);
    if (error) throw new Error(error.message);
    // Table maintenance statements report failures as rows.
    const failure = results[0]?.rows.find((row) => row[2]?.toLowerCase() === "error");
    if (failure) throw new Error(failure[3] ?? "The statement failed.");
  } finally {
    session.close();
  }
}
