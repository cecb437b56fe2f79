import { expect, type Page } from "@playwright/test";
import type { Connection } from "mysql2/promise";
import type { Output } from "../src/api/rows";
import { card, confirm, logIn, open } from "./support/browser";
import { test } from "./support/fixtures";
import type { SqlNode } from "./support/processes";

const MARKUP = "<img src=x onerror=alert(1)>";

const party = (page: Page, client: Connection) =>
  page.getByRole("group", { name: `Session ${client.threadId}`, exact: true });

const screenshot = (page: Page, name: string) =>
  page.screenshot({ path: test.info().outputPath(`${name}.png`), fullPage: true });

async function connect(server: SqlNode, user?: string) {
  const client = await server.connect();
  if (user) await client.changeUser({ user });
  await client.query("SET innodb_lock_wait_timeout = 300");
  return client;
}

/** Starts a statement, and returns once it waits for a lock or has ended. */
async function start(observer: Connection, client: Connection, sql: string) {
  let hasEnded = false;
  const result = client.query(sql).finally(() => (hasEnded = true));
  const outcome = result.then(
    () => 0,
    (error: unknown) => (error as { errno: number }).errno,
  );
  const waits = `SELECT 1 FROM information_schema.tidewater_lock_waits WHERE waiter_session_id = ${client.threadId}`;
  await expect.poll(async () => hasEnded || ((await observer.query(waits))[0] as unknown[]).length > 0).toBe(true);
  return { outcome };
}

test("find a blocker, kill it, and find it again from the slow query", async ({ page, server }) => {
  const root = await connect(server);
  const table = `test.\`${MARKUP}\``;
  await root.query(`
    CREATE TABLE ${table} (name VARCHAR(40) COLLATE utf8mb4_0900_ai_ci PRIMARY KEY, v INT);
    INSERT INTO ${table} VALUES ('${MARKUP}', 0);
    CREATE USER '<b>ann', watcher; GRANT ALL ON test.* TO '<b>ann'; GRANT PROCESS ON *.* TO watcher`);
  const [blocker, waiter] = [await connect(server), await connect(server, "<b>ann")];
  await blocker.query(`BEGIN; UPDATE ${table} SET v = 1 WHERE name = '${MARKUP}'; SELECT 'afterwards'`);
  const { outcome } = await start(root, waiter, `UPDATE ${table} SET v = 7 WHERE name = '${MARKUP}'`);
  const lock = `Row lock on test.${MARKUP} (name = '${MARKUP}')`;
  const holder = `ession ${blocker.threadId} (root)`;
  const switchTo = async (user: string) => {
    await page.getByRole("button", { name: "Log out" }).click();
    await logIn(page, `${server.url}/dashboard/#/sessions`, user);
  };

  await logIn(page, `${server.url}/dashboard/#/sessions`, "<b>ann");
  await expect(card(page, "Blockers")).toContainText(lock);
  await expect(card(page, "Blockers")).toContainText("not one of your sessions");
  await expect(page.getByRole("main")).not.toContainText(/root|afterwards|v = 1/);

  await switchTo("watcher");
  await expect(card(page, "Blockers")).toContainText(`${MARKUP} (key hidden)`);
  await expect(card(page, "Blockers").getByRole("button")).toHaveCount(0);

  await switchTo("root");
  await expect(party(page, waiter)).toContainText(/Waiting.*<b>ann.*v = 7/);
  await expect(party(page, blocker)).toContainText(/Blocking.*idle for.*afterwards/);
  await expect(card(page, "Sessions").getByRole("row", { name: "v = 7" })).toContainText(
    new RegExp(`Waiting.*held by session ${blocker.threadId}`),
  );
  await expect(card(page, "Blockers")).toContainText(lock);
  await expect(card(page, "Blockers")).toContainText(/v = 1.*afterwards.*Commit or roll back/);
  await screenshot(page, "wait-graph");
  await page.setViewportSize({ width: 390, height: 844 });
  await expect(party(page, waiter)).toBeInViewport({ ratio: 1 });
  await screenshot(page, "narrow");
  await page.setViewportSize({ width: 1440, height: 900 });

  await open(page, "Transactions");
  await expect(card(page, "Open transactions").getByRole("row", { name: "afterwards" })).toContainText("Idle in");
  await expect(card(page, "Open transactions").getByRole("row", { name: "v = 7" })).toContainText("Waiting");
  await screenshot(page, "transactions");
  await open(page, "Overview");
  await page.getByText("Row locks have blocked 1 session").getByRole("link").click();
  await card(page, "Blockers").getByRole("button", { name: "Kill session" }).click();
  await confirm(page, "Kill session");
  expect(await outcome).toBe(0);
  await expect(page.getByText("No lock waits")).toBeVisible();

  await open(page, "Slow queries");
  await page.getByRole("link", { name: "v = 7" }).click();
  await expect(card(page, "Lock waits")).toContainText(lock);
  await screenshot(page, "slow-query");
  await card(page, "Lock waits").getByRole("link", { name: holder }).click();
  await expect(page.getByRole("main")).toContainText(/Rolled back.*v = 1.*afterwards/);
  await screenshot(page, "transaction");
  await expect(page.locator("img")).toHaveCount(0);
  await root.query(`DROP TABLE ${table}`);
});

const update = (id: number) => `UPDATE shop.stock SET quantity = 1 WHERE id = ${id}`;
const read = (id: number, mode: string) => `SELECT * FROM shop.stock WHERE id = ${id} FOR ${mode}`;
const check = "SELECT * FROM shop.stock WHERE id > 1000 FOR UPDATE";
const insert = (id: number) => `INSERT INTO shop.stock VALUES (${id}, 0)`;

/** The two statements of one transaction, and then those of another. */
type Script = [string, string, string, string];

const DEADLOCKS: { shown: RegExp; faulty: Script; fixed: Script; isolation?: string }[] = [
  {
    shown: /Different order of access.*id = 160.*in one order/,
    faulty: [update(160), update(161), update(161), update(160)],
    fixed: [update(160), update(161), update(160), update(161)],
  },
  {
    shown: /Shared lock upgrade.*Shared row lock on shop.stock \(id = 162\).*for share.*FOR UPDATE instead/,
    faulty: [read(162, "SHARE"), update(162), read(162, "SHARE"), update(162)],
    fixed: [read(162, "UPDATE"), update(162), read(162, "UPDATE"), update(162)],
  },
  {
    shown: /Write into a locked range.*Range lock on shop.stock \(id = 1001\).*READ COMMITTED/,
    faulty: [check, insert(1001), check, insert(1002)],
    fixed: [check, insert(1001), check, insert(1002)],
    isolation: "READ COMMITTED",
  },
];

test("a deadlock shows its victim and its cause, and the advice prevents it", async ({ page, server }) => {
  const [root, one, other] = [await connect(server), await connect(server), await connect(server)];

  /** Interleaves the transactions as far as their locks allow, and returns the victim. */
  async function race([first, second, otherFirst, otherSecond]: Script, isolation = "REPEATABLE READ") {
    const begin = `SET TRANSACTION ISOLATION LEVEL ${isolation}; BEGIN`;
    await one.query(`${begin}; ${first}`);
    const opening = await start(root, other, `${begin}; ${otherFirst}`);
    const { outcome } = await start(root, one, `${second}; ROLLBACK`);
    await opening.outcome;
    const errors = [await (await start(root, other, `${otherSecond}; ROLLBACK`)).outcome, await outcome];
    expect([0, 1213]).toEqual(expect.arrayContaining(errors));
    return [other, one][errors.indexOf(1213)];
  }

  await logIn(page, `${server.url}/dashboard/#/sessions`);
  await card(page, "Recent deadlocks").waitFor();
  for (const { shown, faulty, fixed, isolation } of DEADLOCKS) {
    const victim = await race(faulty);
    await page.reload();
    const latest = card(page, "Recent deadlocks").getByRole("article").first();
    await expect(latest).toContainText(shown);
    await expect(latest.getByRole("listitem").filter({ hasText: "Victim" }).getByRole("link")).toHaveText(
      `Session ${String(victim?.threadId)} (root)`,
    );
    expect(await race(fixed, isolation)).toBeUndefined();
  }
  await screenshot(page, "deadlocks");
});

test("the Overview reports a blocked ALTER TABLE, an idle transaction and a failed check", async ({ page, server }) => {
  const [root, reader, ddl] = [await connect(server), await connect(server), await connect(server)];
  await root.query("CREATE TABLE test.notes (id INT PRIMARY KEY)");
  await reader.query("BEGIN; SELECT COUNT(*) FROM test.notes; SELECT 'forgotten'");
  const { outcome } = await start(root, ddl, "ALTER TABLE test.notes ADD body TEXT");

  await logIn(page, server.url);
  const problems = page.locator(".problems");
  await expect(problems).toContainText(
    new RegExp(`change of test.notes has waited.*ADD body.*Session ${reader.threadId} .*FROM test.notes.*forgotten`),
  );
  await screenshot(page, "overview");
  await page.getByText("A schema change").getByRole("link").click();
  await expect(party(page, reader)).toContainText(/Blocking.*forgotten/);
  await expect(party(page, ddl)).toContainText(/Waiting.*ADD body/);
  await reader.query("COMMIT");
  expect(await outcome).toBe(0);

  // A minute is too long for this suite, so it is added to the real idle time.
  await reader.query("BEGIN; SELECT id AS abandoned FROM test.notes");
  await page.route(/queries\/transactions$/, async (route) => {
    const output = (await (await route.fetch()).json()) as Output;
    const idle = output.columns.findIndex(({ name }) => name === "idle");
    for (const row of output.rows) row[idle] &&= String(Number(row[idle]) + 60);
    await route.fulfill({ json: output });
  });
  await open(page, "Overview");
  await expect(problems).toContainText(/idle for more than a minute.*abandoned/);
  await expect(problems).not.toContainText("schema change");
  await reader.query("COMMIT");

  await page.route(/queries\/currentWaits$/, (route) =>
    route.fulfill({ status: 422, json: { message: "unavailable" } }),
  );
  await page.reload();
  await expect(problems).toContainText("Could not check locks");
  await expect(page.getByRole("main")).not.toContainText(/No problems found|abandoned/);
  await page.unrouteAll({ behavior: "ignoreErrors" });
});
