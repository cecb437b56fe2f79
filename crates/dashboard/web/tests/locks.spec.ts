import { expect } from "@playwright/test";
import { card, confirm, logIn, open } from "./support/browser";
import { test } from "./support/fixtures";

test("find a blocker and kill it", async ({ page, server }) => {
  const [blocker, waiter] = [await server.connect(), await server.connect()];
  await blocker.query("BEGIN; DELETE FROM shop.stock WHERE id = 150");
  await waiter.query("SET innodb_lock_wait_timeout = 300");
  const update = waiter.query("UPDATE shop.stock SET quantity = 7 WHERE id = 150");

  await logIn(page, server.url);
  await page.getByText("Row locks have blocked 1 session").getByRole("link").click();
  const party = (id: number) => page.getByRole("group", { name: `Session ${id}`, exact: true });
  await expect(party(waiter.threadId)).toContainText(/Waiting.*quantity = 7/);
  await expect(party(blocker.threadId)).toContainText(/Blocking.*delete from/i);
  await expect(card(page, "Wait graph")).toContainText("shop.stock (150)");
  await page.screenshot({ path: test.info().outputPath("wait-graph.png") });
  await party(blocker.threadId).getByRole("button", { name: "Kill session" }).click();
  await confirm(page, "Kill session");
  expect((await update)[0]).toMatchObject({ affectedRows: 1 });
  await expect(page.getByText("No lock waits")).toBeVisible();
});

test("a deadlock shows both statements", async ({ page, server }) => {
  const [one, other] = [await server.connect(), await server.connect()];
  await one.query("BEGIN; SELECT * FROM shop.stock WHERE id = 160 FOR UPDATE");
  await other.query("BEGIN; SELECT * FROM shop.stock WHERE id = 161 FOR UPDATE");
  await Promise.allSettled([
    one.query("DELETE FROM shop.stock WHERE id = 161; ROLLBACK"),
    other.query("UPDATE shop.stock SET quantity = 1 WHERE id = 160; ROLLBACK"),
  ]);
  await logIn(page, server.url);
  await open(page, "Sessions and locks");
  for (const name of [/delete from.*\(161\).*for update/i, /update.*\(160\).*for update/i]) {
    await expect(card(page, "Recent deadlocks").getByRole("row", { name })).toBeVisible();
  }
});

test("an insert waits for a range, and a deadlock over one is reported", async ({ page, server }) => {
  const [reader, writer] = [await server.connect(), await server.connect()];
  await reader.query("BEGIN; SELECT * FROM shop.stock WHERE id > 1000 FOR UPDATE");
  await writer.query("SET innodb_lock_wait_timeout = 300");
  await writer.query("BEGIN; SELECT * FROM shop.stock WHERE id > 1000 FOR UPDATE");
  const waiting = Promise.allSettled([writer.query("INSERT INTO shop.stock VALUES (1001, 0)")]);

  await logIn(page, server.url);
  await open(page, "Sessions and locks");
  const holder = page.getByRole("group", { name: `Session ${reader.threadId}`, exact: true });
  await expect(holder).toContainText(/Blocking.*for update/i);
  await expect(card(page, "Wait graph")).toContainText("shop.stock (1001)");
  await Promise.allSettled([reader.query("INSERT INTO shop.stock VALUES (1002, 0)"), waiting]);
  await Promise.all([reader.query("ROLLBACK"), writer.query("ROLLBACK")]);
  for (const name of [/insert into.*\(1001\)/i, /insert into.*\(1002\)/i]) {
    await expect(card(page, "Recent deadlocks").getByRole("row", { name })).toBeVisible();
  }
});
