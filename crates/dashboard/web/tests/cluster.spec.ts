import { expect } from "@playwright/test";
import { card, confirm, logIn, open } from "./support/browser";
import { test } from "./support/fixtures";

test("drain a store, then stop a store and SQL nodes", async ({ page, processes }) => {
  processes.write("store.toml", "storage.reserve-space = '32MiB'\nraftstore.pd-heartbeat-tick-interval = '500ms'");
  // By default, a store whose disk is 80% full receives no replicas.
  processes.write("pd.toml", "schedule.low-space-ratio = 1.0");
  const pdOptions = "--config pd.toml --data-dir pd --client-urls http://127.0.0.1:0";
  const {
    groups: [pd = ""],
  } = await processes.start(`pd --stop-with-stdin ${pdOptions}`, /is ready: (\S+)\s/);
  const storeOptions = `--config store.toml --pd-endpoints ${pd} --addr 127.0.0.1:0 --status-addr 127.0.0.1:0`;
  const startStore = (name: string) =>
    processes.start(
      `store --stop-with-stdin --replicated true --data-dir ${name} ${storeOptions}`,
      /Store (\d+) is ready: (\S+)\s/,
    );
  await startStore("a");
  const [store] = await Promise.all([startStore("b"), startStore("c")]);
  const [id = "", address = ""] = store.groups;
  const startNode = () => processes.startSql(`sql --stop-with-stdin --path ${pd} --status 0`);
  const [node, other] = [await startNode(), await startNode()];
  const [client, otherClient] = [await node.connect(), await other.connect()];
  await client.query("SELECT 1 AS on_this_node");
  await otherClient.query("SELECT 1 AS on_the_other_node");
  for (const own of [client, otherClient]) await expect(own.query("SELECT absent")).rejects.toThrow();

  await logIn(page, node.url);
  await open(page, "Statements");
  await expect(page.getByRole("link", { name: "on_the_other_node" })).toBeVisible();
  await expect(card(page, "Failing statements")).toContainText(/Unknown column 'absent' in 'field list'2/);
  const underReplicated = `SELECT region_id FROM information_schema.tikv_region_peers
    GROUP BY 1 HAVING SUM(status = 'NORMAL' AND NOT is_learner) < 3`;
  await expect.poll(async () => (await client.query(underReplicated))[0]).toEqual([]);

  await client.query("SELECT COUNT(*) AS on_a_store FROM mysql.user");
  await open(page, "Top SQL");
  const busiest = card(page, "CPU by store").getByRole("row", { name: "on_a_store" }).getByRole("cell").first();
  await page.getByLabel("Component").selectOption({ label: `Store ${await busiest.innerText()}` });
  await expect(card(page, "CPU by statement").getByRole("link", { name: "on_a_store" })).toBeVisible();
  await expect(page.getByRole("link", { name: "on_this_node" })).toBeHidden();
  await page.screenshot({ path: test.info().outputPath("top-sql.png") });

  await otherClient.query("CREATE TABLE test.t (id INT PRIMARY KEY); BEGIN; INSERT INTO test.t VALUES (1)");
  const waiting = client.query("SET innodb_lock_wait_timeout = 300; INSERT INTO test.t VALUES (1)");
  await open(page, "Sessions and locks");
  await expect(card(page, "Blockers")).toContainText(/\(root\) blocks 1 session.*\(id = 1\).*INSERT INTO test.t/);
  await card(page, "Blockers").getByRole("button", { name: "Kill session" }).click();
  await confirm(page, `Kill session ${otherClient.threadId}`);
  await waiting;

  await open(page, "Cluster");
  const row = card(page, "Stores").getByRole("row", { name: address });
  await row.getByRole("button", { name: "Drain" }).click();
  await confirm(page, `Drain store ${id}`);
  await row.getByRole("button", { name: "Stop draining" }).click();
  await confirm(page, `Keep store ${id}`);
  await expect(row).toContainText("Up");

  store.child.kill("SIGKILL");
  other.child.kill("SIGKILL");
  await open(page, "Statements");
  await expect(card(page, "By total time").getByRole("alert")).toContainText(String(otherClient.config.port));
  await expect(page.getByRole("link", { name: "on_this_node" })).toBeVisible();
  await open(page, "Overview");
  await expect(page.getByText(`Store ${id} at ${address} is down.`)).toBeVisible();
  await expect(card(page, "Disk")).toContainText(/\d [MGT]iB/);
  await page.screenshot({ path: test.info().outputPath("overview.png") });
  await open(page, "Cluster");
  await expect(row).toContainText("Disconnected");
  await expect(card(page, "Stores").getByText("Up", { exact: true })).toHaveCount(2);
  await expect(card(page, "Regions")).toContainText("Replica down");
  await page.screenshot({ path: test.info().outputPath("cluster.png") });

  node.child.kill("SIGKILL");
  await expect(page.getByText("The server does not respond", { exact: true })).toBeVisible();
  await expect(row).toBeVisible();
});
