// Shared by the browser tests. Every test fails on a script error, a CSP violation or a request to another host.

const { AxeBuilder } = require("@axe-core/playwright");
const { test: base, expect } = require("@playwright/test");

const PAGES = [
  ..."overview events nodes tables statements slow-queries consistency tasks settings".split(" "),
  ..."network disks errors contention".split(" "),
];

const test = base.extend({
  problems: [
    async ({ page }, use) => {
      const problems = [];
      page.on("pageerror", (error) => problems.push(error.stack));
      page.on("request", (request) => {
        const isForeign =
          !request.isNavigationRequest() && new URL(request.url()).origin !== new URL(page.url()).origin;
        if (isForeign) problems.push(`request to ${request.url()}`);
      });
      await page.addInitScript(() =>
        addEventListener("securitypolicyviolation", (event) => {
          throw new Error(`CSP violation: ${event.violatedDirective}`);
        }),
      );
      await use(problems);
      expect(problems).toEqual([]);
    },
    { auto: true },
  ],
});

/** Goes to a route of the open console, and waits until its data is shown without an error. */
async function visit(page, route) {
  await page.goto(new URL(`#/${route}`, page.url()).href);
  await expect(page.locator("nav [aria-current]")).toHaveAttribute("href", `#/${route.split("?")[0]}`);
  await expect(page.locator("[aria-busy=true]")).toHaveCount(0);
  await expect(page.getByRole("alert")).toHaveText([]);
  await expect(page.locator("main")).not.toContainText(/undefined|NaN|Infinity|\[object/);
}

async function expectAccessible(page) {
  // The legacy mode differs only for frames, and does not open a second tab.
  const { violations } = await new AxeBuilder({ page }).setLegacyMode().analyze();
  const found = violations.flatMap(({ id, nodes }) =>
    nodes.map((node) => `${id}: ${node.html}: ${node.failureSummary}`),
  );
  expect(found, page.url()).toEqual([]);
}

const rows = (page, table) => page.getByRole("table", { name: table }).locator("tbody");
const button = (within, name) => within.getByRole("button", { name, exact: true });

module.exports = { PAGES, button, expect, expectAccessible, rows, test, visit };
