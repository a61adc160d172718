// Keeps the live parts of a page up to date. Every page also works without this script.
//   data-live      the element is replaced by the one with its id in a fresh copy of the page,
//                  unless it is in a form that the user has begun to fill in
//   data-announce  a screen reader is told when the element's text changes
//   data-follow    the address of newer items for this list; each response names the next one
//   #plan          is hidden, with its button, while #plan-fields differ from what it was made for
//   time           is shown in the browser's zone while #local-time is checked
"use strict";

const REFRESH_MS = 2000;
const FOLLOW_MS = 1000;
const RESPONSE_MS_MAX = 10000;
const ITEMS_MAX = 200;

const connection = document.getElementById("connection");
const pause = document.getElementById("pause");
const list = document.querySelector("[data-follow]");
const localTime = document.getElementById("local-time");
let isPaused = false;

function showTimes(page) {
  for (const time of page.querySelectorAll("time")) {
    const moment = new Date(time.dateTime);
    const aheadMs = localTime.checked ? -60000 * moment.getTimezoneOffset() : 0;
    const clock = new Date(moment.getTime() + aheadMs).toISOString().replace("T", " ").slice(0, -1);
    const offset = (aheadMs < 0 ? "-" : "+") + new Date(Math.abs(aheadMs)).toISOString().slice(11, 16);
    time.title = `${clock} UTC${aheadMs ? offset : ""}`;
    time.textContent = time.textContent.includes("UTC") ? time.title : clock;
  }
}

function applyZone() {
  showTimes(document);
  document.getElementById("zone")?.replaceChildren(localTime.checked ? "local" : "UTC");
}

// On a phone, the cells of a row wrap, so console.css shows each under its column's heading.
// A table of settings is clear without headings.
function labelCells(page) {
  for (const table of page.querySelectorAll(".table table:not(:has(.setting))")) {
    const headings = [...table.tHead.rows[0].cells].map((heading) => heading.textContent.trim());
    for (const row of table.tBodies[0].rows) {
      let column = 0;
      for (const cell of row.cells) {
        if (cell.colSpan === 1 && !cell.querySelector("form")) cell.dataset.label = headings[column] ?? "";
        column += cell.colSpan;
      }
    }
  }
}

function parsePage(text) {
  const page = new DOMParser().parseFromString(text, "text/html");
  showTimes(page);
  labelCells(page);
  return page;
}

async function load(url) {
  const response = await fetch(url, { signal: AbortSignal.timeout(RESPONSE_MS_MAX) });
  // A broker that may be cut off from its cluster refuses the request before any page is made.
  if (response.headers.get("content-type")?.startsWith("application/problem+json")) {
    const { detail } = await response.json();
    throw new Error(`${detail[0].toUpperCase()}${detail.slice(1)}.`);
  }
  const page = parsePage(await response.text());
  if (response.redirected) throw new Error("Your login has ended. Reload the page.");
  if (!response.ok) {
    throw new Error(page.querySelector("[role=alert]")?.textContent ?? response.statusText);
  }
  return page;
}

function isEdited(container) {
  return [...container.querySelectorAll("input, textarea, option")].some((one) => {
    if (one.matches("option")) return one.defaultSelected && !one.selected;
    return one.type === "checkbox" ? one.checked !== one.defaultChecked : one.value !== one.defaultValue;
  });
}

function refresh(page) {
  for (const old of document.querySelectorAll("[data-live], #controller")) {
    // What a form applies must not change after the user has begun to confirm it.
    const form = old.closest("form");
    if (form && isEdited(form)) continue;
    const fresh = page.getElementById(old.id);
    const selection = getSelection();
    const isSelected = !selection.isCollapsed && selection.containsNode(old, true);
    if (!fresh || isSelected || fresh.innerHTML === old.innerHTML) continue;
    if (old.hasAttribute("data-announce")) old.setAttribute("aria-live", "polite");
    // The focus and the scrolled tables stay where the user has put them.
    const stops = () => [...old.querySelectorAll("a, .table")];
    const name = (one) => one.getAttribute("href") ?? one.getAttribute("aria-label");
    const focused = stops().filter((one) => name(one) === name(document.activeElement));
    const position = focused.indexOf(document.activeElement);
    const scrolled = [...old.querySelectorAll(".table")].map((one) => one.scrollLeft);
    old.replaceChildren(...fresh.childNodes);
    old.querySelectorAll(".table").forEach((one, index) => (one.scrollLeft = scrolled[index] ?? 0));
    if (position >= 0) {
      stops().filter((one) => name(one) === name(focused[0]))[position]?.focus({ preventScroll: true });
    }
  }
}

function follow(page) {
  const fresh = page.getElementById(list.id);
  list.dataset.follow = fresh.dataset.follow;
  // An opened record stays in the list. If it is on the screen, nothing there moves.
  const opened = [...list.querySelectorAll(":scope > :has(> [open])")];
  const visible = [...list.children].filter((one) => {
    const { top, bottom } = one.getBoundingClientRect();
    return bottom > 0 && top < innerHeight;
  });
  const anchor = opened.find((one) => visible.includes(one));
  const top = anchor?.getBoundingClientRect().top;
  list.prepend(...fresh.children);
  for (const one of [...list.children].slice(ITEMS_MAX)) {
    if (opened.includes(one) || (anchor && visible.includes(one))) continue;
    one.nextElementSibling?.classList.add("after-gap");
    one.remove();
  }
  if (anchor) scrollBy(0, Math.round(anchor.getBoundingClientRect().top - top));
}

// The other consoles have to be known before this broker fails.
let otherConsoles;
let updatedAt = new Date();

async function loadOtherConsoles() {
  otherConsoles = "";
  otherConsoles = await load(connection.dataset.consoles).then(
    (page) => page.getElementById("consoles"),
    () => undefined,
  );
}

function say(text) {
  if ((connection.firstChild?.textContent ?? "") !== text) {
    connection.replaceChildren(...(text ? [text, otherConsoles ?? ""] : []));
  }
  connection.className = text ? "notice bad" : "";
  document.body.classList.toggle("outdated", Boolean(text));
}

async function update() {
  if (!isPaused && !document.hidden) {
    try {
      const page = await load(list ? list.dataset.follow : location.href);
      if (!isPaused) (list ? follow : refresh)(page);
      updatedAt = new Date();
      say("");
      if (otherConsoles === undefined) loadOtherConsoles();
    } catch (error) {
      const isSilent = error instanceof TypeError || error instanceof DOMException;
      const reason = isSilent ? "The broker does not respond." : error.message;
      say(`This page is not up to date: its figures are from ${updatedAt.toLocaleTimeString()}. ${reason}`);
    }
  }
  setTimeout(update, list ? FOLLOW_MS : REFRESH_MS);
}

if (list || document.querySelector("[data-live]")) {
  pause.hidden = false;
  pause.addEventListener("click", () => {
    isPaused = !isPaused;
    pause.textContent = isPaused ? "Resume updates" : "Pause updates";
  });
  setTimeout(update, FOLLOW_MS);
}

localTime.parentElement.hidden = !document.querySelector("time, [name=zone], #zone");
localTime.addEventListener("change", applyZone);
try {
  localTime.checked = localStorage.getItem("ottla-local-time") === "true";
  localTime.addEventListener("change", () => localStorage.setItem("ottla-local-time", localTime.checked));
} catch {
  // The browser forbids storage, so the choice lasts for this page.
}
applyZone();
labelCells(document);

// The times of a shared link keep their zone until the user edits one.
addEventListener("input", ({ target }) => {
  if (!target.matches(".search :is([name=from], [name=until]), #local-time")) return;
  const zone = document.querySelector("[name=zone]");
  if (zone) zone.value = localTime.checked ? Intl.DateTimeFormat().resolvedOptions().timeZone : "";
});

function hideOutdatedPlan() {
  const isOutdated = [...document.querySelectorAll("#plan-fields")].some(isEdited);
  document.getElementById("plan").hidden = isOutdated;
  document.getElementById("plan-outdated").hidden = !isOutdated;
}

if (document.getElementById("plan")) {
  addEventListener("input", hideOutdatedPlan);
  // After "Back", the browser restores the edited fields.
  addEventListener("pageshow", () => setTimeout(hideOutdatedPlan));
}

// The second click of a double click sends no form, even if it lands on the next page.
addEventListener("click", (event) => {
  if (event.detail > 1 && event.target.closest("form[method=post] button")) event.preventDefault();
});

// A reload, or "Back" to this page, loads it afresh instead of sending its form again.
history.replaceState(history.state, "", location.href);

// The broker would refuse a form that is too large, and the user's input would be lost.
addEventListener("submit", (event) => {
  const form = event.target;
  if (form.getAttribute("method") !== "post" || form.hasAttribute("enctype")) return;
  const encoded = new URLSearchParams(new FormData(form, event.submitter)).toString();
  const bytes = encoded.replace(/(%0D)?%0A/g, "%0D%0A").length;
  const bytesMax = Number(document.querySelector("main").dataset.formBytesMax);
  document.getElementById("too-large")?.remove();
  if (bytes <= bytesMax) return;
  event.preventDefault();
  const notice = Object.assign(document.createElement("p"), { id: "too-large", className: "notice bad" });
  notice.setAttribute("role", "alert");
  notice.textContent = `The form has ${bytes.toLocaleString("en")} bytes as the browser encodes it, and this page accepts ${bytesMax.toLocaleString("en")}. Shorten it.`;
  form.append(notice);
  notice.scrollIntoView({ block: "nearest" });
});
