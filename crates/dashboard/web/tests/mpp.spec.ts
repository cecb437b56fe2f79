import { expect } from "@playwright/test";
import { card, logIn } from "./support/browser";
import { test } from "./support/fixtures";

test("the tasks of an MPP query are listed", async ({ page, server }) => {
  const client = await server.connect();
  await client.query(`
    CREATE DATABASE reports; USE reports;
    CREATE TABLE sales (region INT, amount INT); INSERT INTO sales VALUES (1, 10), (1, 20), (2, 30);
    ALTER TABLE sales SET TIFLASH REPLICA 1; SET tidb_enforce_mpp = ON`);
  const available = "SELECT 1 FROM information_schema.tiflash_replica WHERE table_name = 'sales' AND available";
  await expect.poll(async () => (await client.query(available))[0]).toHaveLength(1);
  await client.query("SELECT RANK() OVER (PARTITION BY region ORDER BY amount) FROM sales; DROP DATABASE reports");

  await logIn(page, `${server.url}/dashboard/#/mpp`);
  await card(page, "Running and recent queries").getByRole("link", { name: /rank/i }).click();
  const tasks = card(page, "Tasks of the selected query");
  await expect(tasks.getByRole("row", { name: /PassThrough \d+ Finished 3 / })).toBeVisible();
  await page.screenshot({ path: test.info().outputPath("mpp-tasks.png") });
});
