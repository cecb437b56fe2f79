import { setTimeout as sleep } from "node:timers/promises";
import { test as base, expect } from "@playwright/test";
import { Processes, type SqlNode } from "./processes";

const SHOP = `
  CREATE DATABASE shop; USE shop;
  CREATE TABLE stock (id INT PRIMARY KEY, quantity INT);
  CREATE TABLE orders (id INT PRIMARY KEY, customer VARCHAR(40), amount INT);
  INSERT INTO stock WITH RECURSIVE n (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 199) SELECT i, 0 FROM n;
  INSERT INTO orders SELECT a.id * 200 + b.id, CONCAT('customer-', a.id * 50 + b.id % 50), b.id FROM stock a, stock b;
  ANALYZE TABLE stock, orders`;

export const test = base.extend<{ processes: Processes }, { server: SqlNode }>({
  /** A standalone server with 40,000 orders and a steady load on the first 100 rows of `stock`. */
  server: [
    async ({}, provide) => {
      const processes = new Processes();
      const server = await processes.startSql("serve --data data --status-port 0 --reserve-space 32MiB");
      const client = await server.connect();
      await client.query(SHOP);
      const stop = new AbortController();
      const load = async () => {
        for (let id = 0; !stop.signal.aborted; id = (id + 1) % 100) {
          await client.query("SELECT quantity FROM stock WHERE id = ?", [id]);
          await client.query("UPDATE stock SET quantity = quantity + 1 WHERE id = ?", [id]);
          await sleep(50);
        }
      };
      await Promise.all([load(), provide(server).then(() => stop.abort())]).finally(() => processes.stop());
    },
    { scope: "worker" },
  ],

  processes: async ({}, provide) => {
    const processes = new Processes();
    await provide(processes);
    await processes.stop();
  },

  /** Every test also fails on script errors, policy violations, alert boxes and requests to other hosts. */
  page: async ({ page }, provide) => {
    const incidents: string[] = [];
    page.on("pageerror", (error) => incidents.push(error.message));
    page.on("dialog", (dialog) => {
      incidents.push(dialog.message());
      void dialog.dismiss();
    });
    page.on("console", (message) => {
      if (message.type() === "error" && !message.text().startsWith("Failed to load resource"))
        incidents.push(message.text());
    });
    page.on("request", (request) => {
      if (!/^(blob:)?http:\/\/127\.0\.0\.1:/.test(request.url())) incidents.push(request.url());
    });
    await provide(page);
    expect(incidents).toEqual([]);
  },
});
