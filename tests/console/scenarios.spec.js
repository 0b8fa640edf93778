// Tests the client against generated responses, and leaves screenshots of every page in target/console/scenarios.

const { PAGES, button, expect, expectAccessible, rows, test, visit } = require("./browser.js");
const { preview } = require("./preview.js");
const { MARKUP, SCENARIOS } = require("./scenarios.js");

const DETAIL_PAGES = ["nodes?node=10.0.0.3:7000", "tables?table=shop.orders", "consistency?table=shop.orders"];

async function open(page, scenario, route) {
  await page.goto(`${await preview(scenario)}#/${route}`);
  await visit(page, route);
}

for (const scenario of SCENARIOS) {
  for (const [colorScheme, width] of [
    ["light", 1440],
    ["dark", 390],
  ]) {
    test(`every page is accessible and fits: ${scenario}, ${colorScheme}, ${width} px`, async ({ page }, {
      project,
    }) => {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 900 });
      await page.goto(await preview(scenario));
      for (const route of scenario === "empty" ? PAGES : [...PAGES, ...DETAIL_PAGES]) {
        await visit(page, route);
        if (await button(page, "Details").count()) await button(page, "Details").first().click();
        const name = `${scenario}-${colorScheme}-${route.replace(/\?.*/, "-detail")}`;
        await page.screenshot({ path: `${project.outputDir}/${name}.png`, fullPage: true });
        expect(await page.evaluate(() => document.documentElement.scrollWidth), name).toBeLessThanOrEqual(width);
        await expectAccessible(page);
      }
    });
  }
}

test("markup and control characters in a key stay text", async ({ page }) => {
  await open(page, "broken", "tables");
  await expect(rows(page, "Hot partitions").first()).toContainText(`${MARKUP}\\u{202e}\\u{1b}`);
  await expect(page.locator("main img")).toHaveCount(0);
});

for (const route of ["tables", "slow-queries"]) {
  test(`${route} shows only the statements of the selected table`, async ({ page }) => {
    await open(page, "busy", `${route}?table=shop.orders`);
    await expect(page.locator("table .cql").first()).toContainText("shop.orders");
    await open(page, "busy", `${route}?table=shop.payments`);
    await expect(page.locator("table .cql")).toHaveCount(0);
  });
}

test("failing requests are the headline, which leads to their cause", async ({ page }) => {
  await open(page, "broken", "overview");
  await expect(page.getByRole("status")).toContainText("Requests to shop.orders are failing.");
  await expect(page.getByRole("status")).toHaveClass(/critical/);
  await page.getByRole("link", { name: "Show the errors" }).click();
  const first = rows(page, "Errors by statement").first();
  await expect(first).toContainText("Undefined column name note");
  await expect(first).toContainText(MARKUP);
  await expect(page.locator("main img")).toHaveCount(0);
});

test("a silent node is named, and listed first among 100", async ({ page }) => {
  await open(page, "large", "overview");
  await expect(page.getByRole("status")).toContainText("10.0.0.42 did not reply, and counts as failed.");
  await expect(page.getByRole("status")).toHaveClass(/warning/);
  await expect(page.getByRole("img", { name: "Token ring: 99 of 100 nodes up" })).toBeVisible();
  await expect(page.locator(".owners")).toContainText("1 silent");
  await expect(page.getByText("Last minute, 99 of 100 nodes")).toHaveCount(3);
  await expect(page.getByText("Without the history of 10.0.0.42")).toBeVisible();
  await visit(page, "nodes");
  await expect(rows(page, "100 nodes").first()).toContainText("10.0.0.42Silent");
  await visit(page, "nodes?node=10.0.0.42:7000");
  await expect(page.locator(".notice")).toContainText("its state is unknown");
});

test("events are listed and filtered, and their names stay text", async ({ page }) => {
  await open(page, "broken", "overview");
  await expect(rows(page, "Recent events")).toHaveCount(5);
  await page.getByRole("link", { name: "All events" }).click();
  await expect(rows(page, "Event history").first()).toContainText("Down10.0.0.3Was marked down2 nodes");
  await page.getByRole("searchbox").fill("onerror");
  await expect(rows(page, "Event history")).toContainText([`Created role ${MARKUP}By ${MARKUP}`]);
  await expect(page.locator("main img")).toHaveCount(0);
});

test("a down node shows its downtime, hints, events and last charts", async ({ page }) => {
  await open(page, "broken", "nodes?node=10.0.0.3:7000");
  await expect(page.locator(".stats > div")).toHaveText([
    /^Down for1.6 minSince \d{4}-/,
    "Hints waiting for it168k17.2 MiB on 2 nodes",
    /^Hint window3 h leftEnds at \d{4}-/,
  ]);
  await expect(rows(page, "Recent events").first()).toContainText("Was marked down");
  await expect(rows(page, "Recent events").filter({ hasText: "Paused" })).toHaveCount(0);
  await expect(page.locator("canvas")).toHaveCount(11);
});

test("the charts of a node reach back to before a long outage", async ({ page }) => {
  await page.route("**/nodes,findings", async (route) => {
    const json = await (await route.fetch()).json();
    json.nodes[2].down_secs = 20_000;
    await route.fulfill({ json });
  });
  await open(page, "broken", "nodes?node=10.0.0.3:7000");
  await expect(button(page, "24 h")).toHaveAttribute("aria-pressed", "true");
  await expect(page.locator(".stats")).toContainText("the node will need a repair");
});

test("change feeds show their backlog, its cause and a lagging consumer", async ({ page }, { project }) => {
  await open(page, "broken", "tables");
  const feeds = rows(page, "Change feeds");
  await expect(feeds).toContainText(["Outbox full3 GiB1.6 min", /Consumer lagging.*20 h of 1 d/, "Stalled", "Behind"]);
  await expect(feeds.last()).toContainText("Consumer stopped");
  await button(feeds.first(), "Details").click();
  await expect(feeds.first()).toContainText("The log lacks a majority of its replicas");
  await expect(feeds.first()).toContainText("Consumer searchMembers: 1. Pending: 12.");
  await expect(feeds.first()).toContainText(MARKUP);
  await page.screenshot({ path: `${project.outputDir}/feeds.png`, fullPage: true });
  await expectAccessible(page);
});

test("a table shows its schema and charts", async ({ page }) => {
  await open(page, "busy", "tables?table=shop.orders");
  await expect(page.locator(".schema code")).toContainText([MARKUP, "CREATE INDEX"]);
  await expect(page.locator("main img")).toHaveCount(0);
  await expect(page.locator("canvas")).toHaveCount(2);
});

test("the lists blame the queue with tombstones, not the table that waited", async ({ page }) => {
  await open(page, "broken", "statements");
  await expect(rows(page, "Statements")).toHaveText([/shop\.jobs.*60k$/, /shop\.orders.*99\.9%/]);
  await button(page, "With system tables").click();
  await expect(rows(page, "Statements").last()).toContainText("system_schema");
  await visit(page, "slow-queries");
  await expect(page.locator(".stats")).toContainText("Most workshop.jobs");
  await expect(page.locator(".stats")).toContainText("Mostly waited5");
  await expect(rows(page, "Slow-query log").filter({ hasText: "shop.jobs" })).toContainText("60k");
});

test("contention names the key, which stays text or hidden", async ({ page }) => {
  await open(page, "broken", "contention");
  const partitions = rows(page, "Contended partitions");
  await expect(partitions).toContainText([/Lock241\.2k25%800 ms2 s$/, "LWT queue", "Hidden"]);
  await expect(partitions.first()).toContainText(MARKUP);
  await expect(rows(page, "Locks held now")).toContainText(["Write10.0.0.112 ms"]);
  await expect(page.locator("main img")).toHaveCount(0);
});

test("slow requests are added up by step, and a lock wait names its key instead of a replica", async ({ page }) => {
  await open(page, "broken", "slow-queries");
  await expect(rows(page, "Time by step")).toContainText(["Write", "Service level queue: reports", "Read"]);
  const waiter = rows(page, "Slow-query log").filter({ hasText: "lock wait" });
  await expect(waiter).not.toContainText("10.0.0.2");
  await button(waiter, "Details").click();
  await expect(waiter).toContainText(`Waited forshop.orders customer = '${MARKUP}'`);
});

test("the network marks the slow direction of a link, and fits a large cluster", async ({ page }) => {
  await open(page, "broken", "network");
  const matrix = rows(page, "Round trips between nodes").locator("tr");
  await expect(matrix).toHaveText(["10.0.0.1–400 ms", /^10\.0\.0\.2\d+ µs–$/]);
  await expect(matrix.locator(".badge.warning")).toHaveText(["400 ms"]);
  await open(page, "large", "network");
  await expect(matrix).toHaveCount(12);
});

test("the fullest disk comes first, with its uses and the time that is left", async ({ page }) => {
  await open(page, "broken", "disks");
  const cells = ["10.0.0.2", "92%", "20 GiB", "30 GiB", "4 GiB", "1 GiB", "0", "1 GiB", "194 GiB", "4 GiB", "2 h"];
  await expect(rows(page, "Disk use").first().locator("td")).toHaveText(cells);
  await expect(page.locator(".notice")).toContainText("10.0.0.3");
  await expect(page.locator("canvas")).toHaveCount(2);
});

test("charts and statements cover a week", async ({ page }, { project }) => {
  await open(page, "busy", "disks");
  const request = page.waitForRequest(/history\?window=604800/);
  await button(page, "7 d").click();
  await request;
  await expect(page.locator("[aria-busy=true]")).toHaveCount(0);
  await expect(page.locator("canvas")).toHaveCount(2);
  await page.screenshot({ path: `${project.outputDir}/week.png`, fullPage: true });
  await visit(page, "statements");
  await button(page, "7 d").click();
  await expect(page.locator("main")).toContainText("samples of the last 7 d");
});

test("sizes and durations have units", async ({ page }) => {
  await open(page, "busy", "settings");
  await expect(rows(page, "settings").locator(".wrap")).toContainText(["200 ms", "64 MiB", "3 h"]);
});

test("a table is sorted, paged and filtered with the keyboard", async ({ page }) => {
  await open(page, "large", "nodes");
  await button(page, "Node").press("Enter");
  await button(page, "Next").press("Enter");
  await expect(rows(page, "nodes").first()).toContainText("10.0.0.16");
  await page.getByRole("searchbox").pressSequentially("joining");
  await expect(rows(page, "nodes")).toHaveText([/10\.0\.0\.100/]);
});

test("a failed refresh is reported, and keeps the focus and the open row", async ({ page }) => {
  await open(page, "busy", "slow-queries");
  const toggle = button(page, "Details").first();
  await toggle.press("Enter");
  await page.route("**/api/**", (route) => route.fulfill({ status: 502, body: "Bad gateway" }));
  await expect(page.getByRole("alert")).toContainText("status 502. The data below is from");
  await page.unrouteAll();
  await expect(page.getByRole("alert")).toHaveCount(0);
  await expect(toggle).toBeFocused();
  await expect(page.locator(".details")).toContainText("on the replica");
});

test("a paused or hidden page sends no requests", async ({ page }) => {
  await page.clock.install();
  await open(page, "busy", "tasks");
  await button(page, "Pause").click();
  await page.evaluate(() => {
    const send = window.fetch;
    window.requests = 0;
    window.fetch = (...args) => (window.requests++, send(...args));
  });
  const requestsAfterAMinute = () => page.clock.runFor(60_000).then(() => page.evaluate(() => window.requests));
  expect(await requestsAfterAMinute()).toBe(0);
  await page.evaluate(() => void Object.defineProperty(document, "hidden", { value: true, configurable: true }));
  await button(page, "Resume").click();
  expect(await requestsAfterAMinute()).toBe(0);
  await page.evaluate(() => delete document.hidden);
  await expect.poll(requestsAfterAMinute).toBeGreaterThan(0);
});

test("a chart shows each node and its PromQL", async ({ page }) => {
  await open(page, "busy", "overview");
  await button(page, "By node").click();
  await expect(page.locator(".legend").first().locator("li")).toContainText(["10.0.0.1", "10.0.0.2", "10.0.0.3"]);
  await button(page, "Show PromQL").first().click();
  await expect(page.locator(".command")).toHaveText([
    "sum(example_reads)",
    "sum(example_writes)",
    "sum(example_requests)",
  ]);
});

test("a copied command quotes its arguments", async ({ page, context }) => {
  await context.grantPermissions(["clipboard-read"]);
  await open(page, "busy", "consistency?table=shop.orders");
  await page.getByLabel("Failed node").fill("it's $HOME");
  await page.keyboard.press("Enter");
  await button(page, "Copy").click();
  expect(await page.evaluate(() => navigator.clipboard.readText())).toBe(
    "quorate admin whatif shop.orders --down 'it'\\''s $HOME'",
  );
});

test("a node that refuses plain text gets no password form", async ({ page }) => {
  await page.route("**/session", (route) => route.fulfill({ status: 403, json: { error: "login needs TLS" } }));
  await page.goto(await preview("busy"));
  await expect(page.getByRole("alert")).toHaveText("Login needs TLS.");
  await expect(page.getByLabel("Password")).toHaveCount(0);
});

test("the tests notice a CSP violation", async ({ page, problems }) => {
  await open(page, "empty", "tasks");
  await page.evaluate(() => document.body.setAttribute("style", "color: red"));
  await expect.poll(() => problems.pop()).toContain("CSP violation");
});
