import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createConnection, type Connection } from "mysql2/promise";

/** Matches the addresses that a server or SQL node prints when it is ready. */
const SQL_READY = /^(?=.* -P (\d+)\s)(?=.*(http:\/\/127\.0\.0\.1:\d+)\/(?:dashboard|status))/s;

export interface SqlNode {
  url: string;
  child: ChildProcess;
  connect: () => Promise<Connection>;
}

/** Runs `tidewater` processes in a temporary directory. */
export class Processes {
  private readonly directory = mkdtempSync(join(tmpdir(), "tidewater-dashboard-"));
  private readonly children: ChildProcess[] = [];
  private readonly connections: Connection[] = [];

  write(name: string, content: string) {
    writeFileSync(join(this.directory, name), content);
  }

  /** Starts a process and returns the groups of `ready` once its output matches. */
  start(command: string, ready: RegExp): Promise<{ child: ChildProcess; groups: string[] }> {
    const program = process.env.TIDEWATER_PROGRAM;
    if (!program)
      throw new Error("Set TIDEWATER_PROGRAM to the absolute path of tidewater, or use cargo xtask dashboard.");
    const child = spawn(program, command.split(" "), {
      cwd: this.directory,
      env: { ...process.env, TMPDIR: this.directory },
    });
    this.children.push(child);
    process.once("exit", () => child.kill("SIGKILL"));
    let output = "";
    return new Promise((resolve, reject) => {
      child.on("error", reject).on("close", () => reject(new Error(`tidewater ${command} ended:\n${output}`)));
      child.stderr.on("data", function watch(data: Buffer) {
        const match = ready.exec((output += data.toString()));
        if (!match) return;
        child.stderr.off("data", watch);
        resolve({ child, groups: match.slice(1) });
      });
    });
  }

  async startSql(command: string): Promise<SqlNode> {
    const {
      child,
      groups: [port, url = ""],
    } = await this.start(`${command} --port 0`, SQL_READY);
    const connect = async () => {
      const connection = await createConnection({
        host: "127.0.0.1",
        port: Number(port),
        user: "root",
        multipleStatements: true,
      });
      // Tests kill idle connections. A failure of a statement still rejects its promise.
      connection.on("error", () => undefined);
      this.connections.push(connection);
      return connection;
    };
    return { url, child, connect };
  }

  async stop() {
    for (const connection of this.connections) connection.destroy();
    await Promise.all(this.children.filter((child) => child.kill("SIGKILL")).map((child) => once(child, "exit")));
    rmSync(this.directory, { recursive: true });
  }
}
