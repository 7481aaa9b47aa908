// Acts on a report as a reader does, and says what differed from what was expected. Runs before the scripts of the page.

const seen = { checks: 0, failures: [] };
const complain = text => seen.failures.push(String(text));
addEventListener("error", event => complain(`error: ${event.message}`));
addEventListener("unhandledrejection", event => complain(`rejection: ${event.reason}`));
document.addEventListener("securitypolicyviolation", event => complain(`forbidden: ${event.violatedDirective} ${event.blockedURI}`));
for (const level of ["error", "warn"]) console[level] = (...words) => complain(`console.${level}: ${words.join(" ")}`);

// The clock of the page does not wait for frames, and there is no pointer that could be captured.
window.requestAnimationFrame = draw => setTimeout(() => draw(performance.now()), 16);
window.cancelAnimationFrame = clearTimeout;
Element.prototype.setPointerCapture = () => {};

// It does not wait for the body of a response either, so requests block until that is there.
window.fetch = async (path, { method = "GET", headers = {}, body } = {}) => {
  const request = new XMLHttpRequest();
  request.open(method, path, false);
  for (const [name, value] of Object.entries(headers)) request.setRequestHeader(name, value);
  request.send(body);
  const { status, statusText, responseText: text } = request;
  return { ok: status >= 200 && status < 300, status, statusText, text: async () => text, json: async () => JSON.parse(text) };
};

const $ = selector => document.querySelector(selector);
const $$ = selector => [...document.querySelectorAll(selector)];
const visible = element => element.getClientRects().length > 0;
const settle = () => new Promise(resolve => setTimeout(resolve, 600));

function expect(what, actual, expected = true) {
  seen.checks++;
  const [is, should] = [actual, expected].map(value => JSON.stringify(value));
  if (is !== should) complain(`${what}: ${is}, not ${should}`);
}

async function press(...keys) {
  for (const key of keys) {
    (document.activeElement ?? document.body).dispatchEvent(new KeyboardEvent("keydown", { key, bubbles: true, cancelable: true }));
    await settle();
  }
}

async function type(field, text) {
  field.focus();
  field.value = text;
  field.dispatchEvent(new Event(field.tagName === "SELECT" ? "change" : "input", { bubbles: true }));
  await settle();
}

async function click(element) {
  element.click();
  await settle();
}

/** Presses the pointer at one place of an element and lets go at another, from its upper left corner. */
async function drag(element, [x, y], [toX, toY] = [x, y]) {
  const box = element.getBoundingClientRect();
  const send = (type, x, y) => element.dispatchEvent(new PointerEvent(type, {
    pointerId: 1, pointerType: "mouse", isPrimary: true, bubbles: true, cancelable: true, clientX: box.left + x, clientY: box.top + y,
  }));
  send("pointerdown", x, y);
  if (x !== toX || y !== toY) for (const part of [.5, 1]) send("pointermove", x + (toX - x) * part, y + (toY - y) * part);
  send("pointerup", toX, toY);
  await settle();
}

async function act(script) {
  try {
    await settle();
    await script();
  } catch (error) {
    complain(error.stack);
  }
  parent.postMessage(JSON.stringify(seen).replace(/[<>&]/g, sign => `\\u00${sign.charCodeAt(0).toString(16)}`), "*");
}
