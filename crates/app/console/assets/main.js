// The console's entry point: the session, the navigation, and routing by the URL's fragment.

import { ApiError, polling, request } from "./api.js";
import { el, h, render, tag, useErrorBoundary, useLayoutEffect, useState } from "./dom.js";
import * as format from "./format.js";
import { Login } from "./login.js";
import { Consistency } from "./pages/consistency.js";
import { Contention } from "./pages/contention.js";
import { Disks } from "./pages/disks.js";
import { Errors } from "./pages/errors.js";
import { Events } from "./pages/events.js";
import { Network } from "./pages/network.js";
import { Nodes } from "./pages/nodes.js";
import { Overview } from "./pages/overview.js";
import { Settings } from "./pages/settings.js";
import { SlowQueries } from "./pages/slow-queries.js";
import { Statements } from "./pages/statements.js";
import { Tables } from "./pages/tables.js";
import { Tasks } from "./pages/tasks.js";
import { brand, icon, link, notice } from "./widgets.js";

/** @import { Content } from "./dom.js" */
/** @import { Session } from "./report.js" */
/** @import { Icon } from "./widgets.js" */
/** @typedef {(properties: { query: URLSearchParams }) => Content} View */

/** @type {{ name: Icon, title: string, view: View }[]} */
const PAGES = [
  { name: "overview", title: "Overview", view: Overview },
  { name: "events", title: "Events", view: Events },
  { name: "nodes", title: "Nodes", view: Nodes },
  { name: "network", title: "Network", view: Network },
  { name: "disks", title: "Disks", view: Disks },
  { name: "tables", title: "Tables", view: Tables },
  { name: "statements", title: "Statements", view: Statements },
  { name: "errors", title: "Errors", view: Errors },
  { name: "slow-queries", title: "Slow queries", view: SlowQueries },
  { name: "contention", title: "Contention", view: Contention },
  { name: "consistency", title: "Consistency", view: Consistency },
  { name: "tasks", title: "Tasks", view: Tasks },
  { name: "settings", title: "Settings", view: Settings },
];

const root = /** @type {HTMLElement} */ (document.getElementById("app"));

/** Returns the page and the parameters of a fragment such as `#/tables?table=shop.orders`. */
function useRoute() {
  const [hash, setHash] = useState(location.hash);
  useLayoutEffect(() => {
    const onChange = () => {
      setHash(location.hash);
      document.querySelector("h1")?.focus();
      scrollTo(0, 0);
    };
    addEventListener("hashchange", onChange);
    return () => removeEventListener("hashchange", onChange);
  }, []);
  const [path, query] = hash.split("?");
  return { hash, page: PAGES.find(({ name }) => path === `#/${name}`) ?? PAGES[0], query: new URLSearchParams(query) };
}

/**
 * Shows a page or, if it fails, an error instead of outdated content.
 * @param {{ view: View, query: URLSearchParams }} properties
 */
function Boundary({ view, query }) {
  const [error] = useErrorBoundary((error) => reportError(error));
  return error ? notice("critical", `This page failed; try reloading it. ${error}`) : h(view, { query });
}

/** @param {{ session: Session }} properties */
function Frame({ session }) {
  const { hash, page, query } = useRoute();
  const [isPaused, setPaused] = useState(false);
  const [logoutError, setLogoutError] = useState("");
  const subject = query.get("table") ?? format.node(query.get("node") ?? "");
  useLayoutEffect(() => {
    polling.isPaused = isPaused;
    document.title = `${page.title} · ${session.cluster}`;
  });
  const logOut = async () => {
    const result = await request("logout", {});
    if (result instanceof ApiError && result.status !== 401) setLogoutError(result.message);
    else showLogin(false);
  };

  const links = PAGES.map(({ name, title }) =>
    tag("a", { href: `#/${name}`, "aria-current": name === page.name ? "page" : undefined }, icon(name), title),
  );
  const account = el(
    ".account",
    session.authentication
      ? [el("strong", session.role), tag("button.button", { onClick: logOut }, "Log out")]
      : el("span.muted", "Authentication is off"),
    tag("a", { href: "vendor/LICENSE" }, "Licenses"),
  );
  const heading = el(
    ".spread",
    el(
      "div",
      el("small", `${session.cluster} · connected to ${format.node(session.node)}`),
      tag("h1", { tabIndex: -1 }, subject ? [link(page.name, {}, page.title), ` / ${subject}`] : page.title),
    ),
    tag(
      isPaused ? "button.button.primary" : "button.button",
      { onClick: () => setPaused(!isPaused) },
      isPaused ? [icon("play"), "Resume"] : [icon("pause"), "Pause"],
    ),
  );
  return el(
    ".frame",
    el("header.sidebar", el("div", brand(), el("nav", links), account)),
    el(
      "main",
      heading,
      logoutError && notice("critical", `You are still logged in. ${logoutError}`),
      h(Boundary, { key: hash, view: page.view, query }),
    ),
  );
}

/** @param {Session} session */
function showConsole(session) {
  render(h(Frame, { session }), root);
}

/** @param {boolean} hasExpired */
function showLogin(hasExpired) {
  render(h(Login, { hasExpired, onLogin: showConsole }), root);
}

/** Looks for a session, and retries while the node is starting. */
async function start() {
  const result = await request("session");
  if (!(result instanceof ApiError)) return showConsole(result);
  if (result.status === 401) return showLogin(false);
  render(el("main.login", brand(), el("h1", "The console is unavailable"), notice("critical", result.message)), root);
  setTimeout(start, 2000);
}

polling.onSessionEnd = () => showLogin(true);
start();
