// Permissions, reports and failures, against three real nodes. The tests share the cluster, and the last one stops it.

const { PAGES, button, expect, expectAccessible, rows, test, visit } = require("./browser.js");
const {
  admin,
  cql,
  createTable,
  expectHotPartition,
  kill,
  logIn,
  nodes,
  origin,
  submitLogin,
  superuser,
} = require("./cluster.js");
const { POLICY } = require("./preview.js");
const { MARKUP, respond } = require("./scenarios.js");

const password = "canary-of-the-console";
const monitor = { role: "<img src=role>", password };

test.describe.configure({ mode: "serial" });

test.beforeAll(() => {
  createTable();
  admin("settings", "set", "slow_query_ms", "1");
  cql(`CREATE ROLE monitors;
       CREATE ROLE application WITH LOGIN = true AND PASSWORD = '${password}';
       CREATE ROLE '${monitor.role}' WITH LOGIN = true AND PASSWORD = '${password}';
       GRANT monitors TO '${monitor.role}';`);
});

test("login refuses a wrong password and an ordinary role", async ({ page }) => {
  await page.goto(`${origin}/console/#/tasks`);
  await submitLogin(page, { ...superuser, password: "wrong" });
  await expect(page.getByRole("alert")).toContainText("password");
  await submitLogin(page, { role: "application", password });
  await expect(page.getByRole("alert")).toContainText("superuser");
  await expectAccessible(page);
  expect((await page.request.get(`${origin}/api/v1/overview`)).status()).toBe(401);

  await submitLogin(page, superuser);
  await expect(page.locator("h1")).toHaveText("Tasks");
  expect(await page.context().cookies()).toMatchObject([{ httpOnly: true, sameSite: "Strict" }]);
});

test("a monitor sees keys only with SELECT, and is logged out when the role is dropped", async ({ page }) => {
  await logIn(page, monitor);
  await expect(page.getByRole("banner")).toContainText(monitor.role);
  await visit(page, "tables");
  await expectHotPartition(page, "Hidden");
  const report = await page.request.get(`${origin}/api/v1/partitions,findings,statements,slow_queries`);
  await expect(report).toBeOK();
  expect(await report.text()).not.toContain("onerror");

  cql("GRANT SELECT ON shop.orders TO monitors;");
  await expectHotPartition(page, MARKUP);
  await expect(page.locator("img:not(.brand img)")).toHaveCount(0);

  cql(`DROP ROLE '${monitor.role}';`);
  await expect(page.getByText("Your session has ended.")).toBeVisible();
  await expect(page.locator("body")).not.toContainText("shop.orders");
});

/** Returns the paths of the fields that `generated` has and `real` lacks, or has with another type. */
function differences(generated, real, path) {
  if (generated === null || real === null) return real === undefined ? [path] : [];
  if (typeof generated !== typeof real) return [path];
  if (typeof real !== "object") return [];
  if (Array.isArray(real)) return differences(generated[0] ?? null, real[0] ?? null, path);
  return Object.keys(generated).flatMap((key) => differences(generated[key], real[key], `${path}.${key}`));
}

test("the preview server has the fields and the CSP of a real node", async ({ page }) => {
  await logIn(page);
  cql("CREATE TABLE shop.followed (k int PRIMARY KEY) WITH cdc = true;");
  const sections = "overview,tables,partitions,feeds,statements,slow_queries,clients,tasks,settings,history,events";
  const ofTable = ["table_history", "staleness", "whatif"].map((name) => `${name}?table=shop.orders`);
  for (const path of ["session", sections, "links,slow_steps,contention,locks,statement_history", ...ofTable]) {
    const url = new URL(`${origin}/api/v1/${path}`);
    const real = await page.request.get(url.href);
    expect(differences(respond("broken", url), await real.json(), path)).toEqual([]);
  }
  cql("DROP TABLE shop.followed;");
  expect((await page.reload()).headers()["content-security-policy"]).toBe(POLICY);
});

test("the pages show statements, slow queries, settings and predictions", async ({ page }) => {
  await logIn(page);
  await expect(page.locator("canvas")).toHaveCount(4);
  await visit(page, "tables?table=shop.orders");
  await expectHotPartition(page, MARKUP);
  await expect(rows(page, "Statements").filter({ hasText: "UPDATE" })).toContainText("customer = ?");
  await expect(page.locator(".schema")).toContainText("CREATE TABLE shop.orders");
  await expect(page.locator("canvas")).toHaveCount(2);

  await visit(page, "events");
  await expect(rows(page, "Event history").filter({ hasText: "slow_query_ms" })).toContainText(`By ${superuser.role}`);

  // Hashing a password always takes longer than the threshold.
  cql(`ALTER ROLE application WITH PASSWORD = '${password}';`);
  await visit(page, "slow-queries");
  await page.getByRole("searchbox").fill("ALTER ROLE");
  await button(page, "Details").click();
  await expect(page.locator(".details")).toContainText(superuser.role);
  await expect(page.locator("main")).not.toContainText(password);

  await visit(page, "settings");
  await expect(rows(page, "settings").first()).toContainText(new RegExp(`slow_query_ms.*set by ${superuser.role}`));

  await visit(page, "consistency?table=shop.orders");
  await page.getByLabel("Read level").selectOption("ALL");
  await expect(rows(page, "Prediction").first().locator("td").last()).toHaveText("0");
  await page.getByLabel("Failed node").fill("nowhere");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("alert")).toContainText("nowhere");
});

test("the pages show the links, the disks and the statement history of real nodes", async ({ page }) => {
  await logIn(page);
  await visit(page, "network");
  await expect(rows(page, "Links")).toHaveCount(6);
  await visit(page, "disks");
  await expect(rows(page, "Disk use")).toHaveCount(3);
  await expect(rows(page, "Disk use").first().locator("td").nth(3)).toHaveText(/B$/);
  await visit(page, "statements");
  await button(page, "7 d").click();
  await expect(rows(page, "Statements").filter({ hasText: "UPDATE" })).toContainText("customer = ?");
});

test("every page is accessible", async ({ page }) => {
  await logIn(page);
  for (const route of [...PAGES, `nodes?node=${nodes[1].host}:7000`, "consistency?table=shop.orders"]) {
    await visit(page, route);
    await expectAccessible(page);
  }
});

test("the banner follows the loss of one node, of the quorum and of the console's node", async ({ page }) => {
  await logIn(page);
  const banner = page.getByRole("status");
  await expect(banner).toContainText("1 more node can fail.");
  process.kill(Number(nodes[2].pid), "SIGSTOP");
  await expect(banner).toContainText("No more nodes can fail.");
  await expect(page.getByRole("img", { name: "Token ring: 2 of 3 nodes up" })).toBeVisible();
  kill(nodes[2]);
  await expect(banner).toContainText("is down.");
  await expect(banner).toContainText("No more nodes can fail.");
  await expect(page.locator(".finding", { hasText: nodes[2].host }).first().locator("code")).toContainText("quorate");
  const runbook = await page.getByRole("link", { name: "Runbook" }).first().getAttribute("href");
  expect(await (await page.request.get(new URL(runbook, page.url()).href)).text()).toContain("Symptom");
  await visit(page, `nodes?node=${nodes[2].host}:7000`);
  await expect(page.locator(".stats")).toContainText("Down for");
  await expect(page.locator("canvas").first()).toBeVisible();
  await visit(page, "overview");
  kill(nodes[1]);
  await expect(banner).toContainText("QUORUM is unavailable in shop.");
  for (const route of [...PAGES].reverse()) await visit(page, route);
  kill(nodes[0]);
  await expect(page.getByRole("alert")).toContainText("is not responding");
  await expect(banner).toHaveCount(0);
});
