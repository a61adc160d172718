// Lists of records: continues a search, colours and folds JSON, copies values, chooses letters.
// The form that produces a record: checks its size.
// Every page also works without this script. Users' text only ever becomes text nodes, and JSON is
// never parsed, so long numbers and repeated names stay as they are. It needs console.js.
"use strict";

(() => {
  const RECORDS_PER_PAGE = 50;
  const STEP_MS_MAX = 60000;
  const WHOLE_BYTES_MAX = 100000; // a larger record is loaded only by its link
  const COLOURED_CHARACTERS_MAX = 300000;
  const FIELD_HEAD_BYTES_MAX = 150; // the boundary and the name before a field of a form
  const TOKEN = /("(?:[^"\\]|\\.)*(?:"|\\?$))(:)?|(-?\d[\d.eE+-]*)|(true|false|null)|\{\}|\[\]|[[\]{},]|[^"\d[\]{},tfn-]+|[^]/g;

  const byId = (id) => document.getElementById(id);
  const list = byId("records");

  function element(name, className, text = "") {
    return Object.assign(document.createElement(name), { className, textContent: text });
  }

  async function fetched(url, signal = AbortSignal.timeout(STEP_MS_MAX)) {
    const response = await fetch(url, { signal });
    if (response.redirected) throw new Error("Your login has ended. Reload the page.");
    if (response.ok) return response;
    const page = parsePage(await response.text());
    throw new Error(page.querySelector("[role=alert]")?.textContent ?? response.statusText);
  }

  async function pageAt(url, signal) {
    return parsePage(await (await fetched(url, signal)).text());
  }

  function report(what, error) {
    const isSilent = error instanceof TypeError || error instanceof DOMException;
    showFailure(`${what} ${isSilent ? "The broker does not respond." : error.message}`, document.querySelector(".listing"));
  }

  function showFailure(text, place) {
    const notice = element("p", "notice bad", text);
    notice.id = "failure";
    notice.setAttribute("role", "alert");
    byId("failure")?.remove();
    place.before(notice);
    return notice;
  }

  // One record

  function colour(code, mayFold) {
    const text = code.textContent;
    if (text.length > COLOURED_CHARACTERS_MAX) return;
    const open = [{ node: document.createDocumentFragment() }];
    for (const [token, string, colon, digits, word] of text.matchAll(TOKEN)) {
      const top = open.at(-1);
      if (string) top.node.append(element("span", colon ? "name" : "string", string), colon ?? "");
      else if (digits || word) top.node.append(element("span", digits ? "digits" : "word", token));
      else if (!mayFold) top.node.append(token);
      else if (token === "{" || token === "[") {
        const fold = Object.assign(element("button", "fold"), { type: "button", ariaLabel: "Fold", ariaExpanded: "true" });
        const node = element("span", "");
        top.node.append(token, fold, node);
        open.push({ node, count: 1 });
      } else if ((token === "}" || token === "]") && open.length > 1) {
        top.node.dataset.count = `${top.count} ${token === "}" ? "field" : "item"}${top.count > 1 ? "s" : ""}`;
        open.pop();
        open.at(-1).node.append(token);
      } else {
        if (token === ",") top.count += 1;
        top.node.append(token);
      }
    }
    const marks = marksOf(code);
    code.replaceChildren(open[0].node);
    restoreMarks(code, marks);
  }

  function marksOf(code) {
    let stop = 0;
    return [...code.childNodes].flatMap((node) => {
      const start = stop;
      stop += node.textContent.length;
      return node.nodeName === "MARK" ? [{ start, stop }] : [];
    });
  }

  function restoreMarks(code, marks) {
    const walker = document.createTreeWalker(code, NodeFilter.SHOW_TEXT);
    for (let at = 0; marks.length && walker.nextNode(); ) {
      const node = walker.currentNode;
      const isInside = at >= marks[0].start;
      const length = (isInside ? marks[0].stop : marks[0].start) - at;
      if (length < node.length) node.splitText(length);
      at += node.length;
      if (isInside && node.length) {
        const mark = document.createElement("mark");
        node.replaceWith(mark);
        mark.append(node);
      }
      if (at >= marks[0].stop) marks.shift();
    }
  }

  async function prepare(body) {
    if (!("ready" in body.dataset)) {
      body.dataset.ready = "";
      body.querySelectorAll(".json code").forEach((code) => colour(code, true));
      body.querySelectorAll("[data-copy]").forEach((button) => (button.hidden = false));
    }
    if (!body.dataset.whole || body.dataset.size > WHOLE_BYTES_MAX) return;
    try {
      const whole = (await pageAt(body.dataset.whole)).querySelector(".body dl");
      whole.querySelectorAll(".json code").forEach((code) => colour(code, true));
      body.querySelector("dl").replaceWith(whole);
      delete body.dataset.whole;
    } catch (error) {
      report("The rest of the record is not loaded.", error);
    }
  }

  async function copy(button) {
    const text = fetched(button.dataset.copy).then((response) => response.text());
    try {
      if (navigator.clipboard && window.ClipboardItem) {
        // Safari accepts a write only during the click, so it gets a promise.
        const blob = text.then((one) => new Blob([one], { type: "text/plain" }));
        await navigator.clipboard.write([new ClipboardItem({ "text/plain": blob })]);
      } else {
        // Plain HTTP beyond loopback has no clipboard API.
        const area = Object.assign(element("textarea", "label"), { value: await text });
        button.after(area);
        area.select();
        const isCopied = document.execCommand("copy");
        area.remove();
        button.focus();
        if (!isCopied) throw new Error();
      }
      button.textContent = "Copied";
    } catch {
      button.textContent = "Not copied";
    }
    setTimeout(() => (button.textContent = "Copy value"), 2000);
  }

  document.addEventListener("click", ({ target }) => {
    if (target.matches(".fold")) target.ariaExpanded = String(target.ariaExpanded !== "true");
    if (target.matches("[data-copy]")) copy(target);
  });
  document.addEventListener(
    "toggle",
    ({ target }) => target.open && target.matches(".record > details") && prepare(target.querySelector(".body")),
    true,
  );
  document.querySelectorAll(".single .body").forEach(prepare);

  // The broker refuses a larger form without reading it, so its response cannot keep the input.
  document.querySelector("form[data-bytes-max]")?.addEventListener("submit", (event) => {
    const bytesMax = Number(event.target.dataset.bytesMax);
    const texts = [...new FormData(event.target).values()].map((text) => text.replaceAll("\n", "\r\n"));
    if (new Blob(texts).size + texts.length * FIELD_HEAD_BYTES_MAX <= bytesMax) return;
    event.preventDefault();
    const advice = `The console sends up to ${bytesMax / 2 ** 20} MiB at once. Shorten the record, or use ottla produce.`;
    showFailure(`Nothing was sent. ${advice}`, event.target).scrollIntoView({ block: "nearest" });
  });
  if (!list) return;

  // A search in steps. Each response names the next step in its link.

  const progress = byId("progress");
  const bar = progress.querySelector("progress");
  const stop = byId("stop");
  const count = () => list.querySelectorAll(".record").length;
  let running = null;

  function showProgress({ dataset }) {
    bar.max = Number(dataset.searched) + Number(dataset.left);
    bar.value = dataset.searched;
  }

  function addStep(page) {
    list.append(...page.getElementById("records").children);
    for (const id of ["order", "searched"]) byId(id).textContent = page.getElementById(id).textContent;
    showProgress(page.getElementById("progress"));
    for (const notice of [...page.getElementById("notices").children]) {
      const isSame = (one) => (notice.id ? one.id === notice.id : one.textContent === notice.textContent);
      if (![...byId("notices").children].some(isSame)) byId("notices").append(notice);
    }
    const onward = page.getElementById("onward");
    if (onward) byId("onward").href = onward.getAttribute("href");
    else byId("onward").parentElement.remove();
    if (page.querySelector(".none")) list.after(page.querySelector(".none"));
  }

  async function search(goal) {
    const { signal } = (running = new AbortController());
    byId("failure")?.remove();
    stop.textContent = "Stop";
    bar.hidden = stop.hidden = !("search" in progress.dataset);
    try {
      while (byId("onward") && count() < goal) {
        addStep(await pageAt(byId("onward").href, AbortSignal.any([signal, AbortSignal.timeout(STEP_MS_MAX)])));
      }
      bar.hidden = stop.hidden = true;
      openTheOnlyMatch();
    } catch (error) {
      if (!signal.aborted) report("The search has stopped.", error);
      stop.textContent = "Continue";
      stop.hidden = false;
    }
    running = null;
  }

  function openTheOnlyMatch() {
    if ("search" in progress.dataset && count() === 1 && !list.dataset.follow) list.querySelector("details").open = true;
  }

  function onChange() {
    byId("shown").textContent = count().toLocaleString("en");
    for (const line of list.querySelectorAll(".brief > .json")) {
      line.className = "";
      colour(line.firstElementChild, false);
    }
  }

  new MutationObserver(onChange).observe(list, { childList: true });
  stop.addEventListener("click", () => (running ? running.abort() : search(count() + RECORDS_PER_PAGE)));
  byId("onward")?.addEventListener("click", (event) => {
    // A live list drops its oldest lines, so its link leads to a page of its own.
    if (event.ctrlKey || event.metaKey || event.shiftKey || list.dataset.follow) return;
    event.preventDefault();
    if (!running) search(count() + ("search" in progress.dataset ? RECORDS_PER_PAGE : 1));
  });
  showProgress(progress);
  onChange();
  search("search" in progress.dataset ? RECORDS_PER_PAGE : 1);

  // Dead letters. The script sends the chosen ones as one field, since a query has few fields.

  const form = byId("chosen");
  if (!form) return;
  const boxes = () => [...list.querySelectorAll("input[type=checkbox]")];
  const chosen = () => boxes().filter((one) => one.checked).map((one) => one.name);

  function showChosen() {
    const button = form.querySelector("button");
    button.disabled = !chosen().length;
    button.textContent = `Retry ${chosen().length || ""} chosen…`;
  }

  byId("choose-all").hidden = false;
  document.addEventListener("change", ({ target }) => {
    if (target.id === "choose-all") boxes().forEach((one) => (one.checked = target.checked));
    showChosen();
  });
  addEventListener("pageshow", showChosen);
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    location.assign(`${form.action}?letters=${chosen().join(",")}`);
  });
})();
