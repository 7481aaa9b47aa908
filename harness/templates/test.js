// Your actions and rules. As it is, this books seats in squall's built-in store; change it to fit your system.

/** One process serves all clients. This is what the guests were told. @type {Map<number, number>} */
const confirmed = new Map();

function define() {
  // Clients call the actions at random. Any result counts as success, and an exception as an unknown outcome.
  action('book', { weight: 3 }, async (t) => {
    const [seat, guest] = [t.randrange(5000), t.unique()];
    // ":8080" is this client's node. "api:8080" would be a replica of the service api.
    const reply = await t.http('POST', `:8080/v1/kv/seat-${seat}/cas`, { old: null, new: guest });
    t.sometimes(reply.status === 409, 'two guests want one seat');
    if (reply.status !== 200) return { seat, refused: reply.status };
    const first = confirmed.get(seat) ?? guest;
    confirmed.set(seat, first);
    t.always(first === guest, 'no seat is sold twice', `seat ${seat} was sold to ${first} and to ${guest}`);
    return { seat };
  });

  action('look', {}, async (t) => (await t.http('GET', `:8080/v1/kv/seat-${t.randrange(5000)}`)).body);

  // squall evaluates this during the faults and after them. An exception makes it neither true nor false.
  always('the last booking is stored', { every: '100ms' }, (t) => check(t, 1));

  // This must become true after the faults are healed.
  eventually('no booking is lost', { within: '10s' }, (t) => check(t, 200));
}

/** @param {Test} t @param {number} last */
async function check(t, last) {
  for (const [seat, guest] of [...confirmed].slice(-last)) {
    const stored = (await t.http('GET', `:8080/v1/kv/seat-${seat}`)).body.value;
    t.assert(stored === guest, `seat ${seat} was sold to ${guest}, but the store has ${stored}`);
  }
}

// ---------------------------------------------------------------------------------------------------------------------
// The rest of the file talks to squall, and needs no changes.
// ---------------------------------------------------------------------------------------------------------------------

/**
 * @typedef {(t: Test) => unknown} Body
 * @typedef {{name: string, number: number, seed: number, ip: string, timeout_s: number}} Call
 * @typedef {{every?: string, within?: string, timeout?: string}} Times
 */

/** Throw this in an action that has certainly had no effect. After any other error the effect is unknown. */
class Failed extends Error {}

class Broken extends Error {
  /** @param {unknown} details */
  constructor(details) {
    super('an assertion failed');
    this.details = details;
  }
}

/** @type {Record<string, string[]>} */
const NODES = JSON.parse(process.env.SQUALL_NODES ?? '{}');

/** One call of an action or a rule. Its random numbers come from the seed of the run. */
class Test {
  #call;
  #state;
  #deadline;

  /** @param {Call} call */
  constructor(call) {
    this.#call = { ...call };
    this.#state = BigInt(call.seed);
    this.#deadline = performance.now() + call.timeout_s * 1000;
  }

  /** The milliseconds that are left until squall gives up on this call. */
  get timeout() {
    return Math.max(Math.ceil(this.#deadline - performance.now()), 1);
  }

  /** A number from 0 up to, but without, 1. */
  random() {
    this.#state = BigInt.asUintN(64, this.#state * 6364136223846793005n + 1442695040888963407n);
    return Number(this.#state >> 11n) / 2 ** 53;
  }

  /** A whole number from 0 to n - 1. @param {number} n */
  randrange(n) {
    return Math.floor(this.random() * n);
  }

  /** @template T @param {T[]} items */
  choice(items) {
    return items[this.randrange(items.length)];
  }

  /** A number that no other action of the run gets. The first one is the value of the operation. */
  unique() {
    this.#call.number += 1e9;
    return this.#call.number - 1e9;
  }

  /** The IP address of a node, or of one replica of a service. By default that of this client's node. */
  address(name = '') {
    return !name || this.addresses(name).includes(this.#call.ip) ? this.#call.ip : this.choice(NODES[name]);
  }

  /** The IP addresses of all replicas of a service. @param {string} name */
  addresses(name) {
    if (!NODES[name]) throw new ReferenceError(`there is no service or node "${name}", only ${Object.keys(NODES)}`);
    return [...NODES[name]];
  }

  /**
   * Sends a request to `[NAME]:PORT/PATH`, with a body in JSON. A status from 500 on throws an error.
   * @param {string} method @param {string} url @param {unknown} [body] @param {Record<string, string>} [headers]
   * @returns {Promise<{status: number, body: any, headers: Record<string, string>}>}
   */
  async http(method, url, body, headers = {}) {
    const [, name, port, path] = /^(?:http:\/\/)?([^:/]*):?(\d*)(.*)$/s.exec(url) ?? [];
    const host = Object.values(NODES).flat().includes(name) ? name : this.address(name);
    const content = body === undefined || body instanceof Uint8Array ? body : JSON.stringify(body);
    if (typeof content === 'string') headers = { 'Content-Type': 'application/json', ...headers };
    const { request } = await import('node:http');
    const options = { method, host, port, path, headers, agent: false, signal: AbortSignal.timeout(this.timeout) };
    const response = await new Promise((resolve, reject) => request(options, resolve).on('error', reject).end(content));
    let text = '';
    for await (const part of response.setEncoding('utf8')) text += part;
    if (response.statusCode >= 500) throw new Error(`${response.statusCode} ${text.slice(0, 100)}`);
    try {
      return { status: response.statusCode, body: JSON.parse(text), headers: response.headers };
    } catch {
      return { status: response.statusCode, body: text, headers: response.headers };
    }
  }

  /**
   * Ends this call, and makes its rule false, unless the condition is true.
   * @type {(condition: unknown, details?: unknown) => void}
   */
  assert = (condition, details) => {
    if (!condition) throw new Broken(details);
  };

  /** @typedef {(condition: unknown, name: string, details?: unknown) => void} Report */

  /** States a rule that is broken if the condition is ever false here. @type {Report} */
  always = (condition, name, details) => report('always', condition, name, details);

  /** States that the condition is true here in some run, if the test reaches what it is meant to. @type {Report} */
  sometimes = (condition, name, details) => report('sometimes', condition, name, details);

  /** States a rule that is broken if this line is reached. @type {(name: string, details?: unknown) => void} */
  never = (name, details) => report('never', false, name, details);
}

/** @type {Record<string, {name: string, body: Body}[]>} */
const catalog = { action: [], rule: [], setup: [] };

/** @param {string} f @param {object} fixed @returns {(name: string, settings: object, body: Body) => void} */
const registrar = (f, fixed) => (name, settings, body) =>
  catalog[f].push({ name, body, ...{ source: place(new Error(), 1), ...fixed, ...settings } });

/** @type {(name: string, settings: {weight?: number}, body: Body) => void} */
const action = registrar('action', {});

/**
 * A rule is false if `t.assert` fails or it returns false.
 * @type {((name: string, times: Times, body: Body) => void)[]}
 */
// biome-ignore lint/correctness/noUnusedVariables: A test need not have every kind of rule.
const [always, sometimes, eventually] = ['always', 'sometimes', 'eventually'].map((kind) =>
  registrar('rule', { kind }),
);

/** The function runs before the first action, and again until it throws no error. @param {Body} body */
// biome-ignore lint/correctness/noUnusedVariables: A test need not have a set-up.
const setup = (body) => catalog.setup.push({ name: '', body });

// Answers get the real standard output, so that the program can print.
const write = process.stdout.write.bind(process.stdout);
process.stdout.write = process.stderr.write.bind(process.stderr);

/** @param {object} message */
function send(message) {
  /** @param {string} _ @param {unknown} it */
  const plain = (_, it) => (it instanceof Set || it instanceof Map ? [...it] : typeof it === 'bigint' ? `${it}` : it);
  write(`${JSON.stringify(message, plain)}\n`);
}

/** The file and the line of a frame in an error's stack. @param {Error} error @param {number} depth */
function place(error, depth) {
  const frames = (error.stack ?? '').split('\n').filter((line) => /^ +at .*:\d+:\d+\)?$/.test(line));
  return /([^/( ]+:\d+):\d+\)?$/.exec(frames[depth] ?? '')?.[1];
}

/** @param {string} kind @param {unknown} condition @param {string} rule @param {unknown} details */
function report(kind, condition, rule, details) {
  send({ rule: String(rule), kind, holds: Boolean(condition), details, source: place(new Error(), 2) });
}

/** @param {unknown} error */
function reportBug(error) {
  console.error(error);
  send({ bug: error instanceof Error ? `${error} (${place(error, 0)})` : `${error}` });
}

/** @param {string} f @param {Call} call */
async function outcome(f, call) {
  try {
    const t = new Test(call);
    let value;
    for (const { name, body } of catalog[f]) if (f === 'setup' || name === call.name) value = await body(t);
    if (f !== 'rule') return { type: 'ok', value: f === 'action' ? value : null };
    if (value === undefined || typeof value === 'boolean') return { type: 'ok', value: { holds: value !== false } };
    throw new TypeError(`the rule "${call.name}" must use t.assert, or return true or false`);
  } catch (error) {
    if (error instanceof Failed) return { type: 'fail', error: error.message };
    const isAssertion = error instanceof Broken || (error instanceof Error && error.name === 'AssertionError');
    if (isAssertion && f !== 'setup') {
      const [details, depth] = error instanceof Broken ? [error.details, 1] : [error.message, 0];
      const broken = { holds: false, details, source: place(error, depth) };
      if (f === 'rule') return { type: 'ok', value: broken };
      send({ rule: `the assertions of ${call.name} hold`, kind: 'always', ...broken });
    }
    // These mean that the test is wrong, except that `fetch` reports a network error as a TypeError with a cause.
    const isMistake = error instanceof TypeError || error instanceof ReferenceError || error instanceof RangeError;
    if (isMistake && !error.cause) reportBug(error);
    return { type: 'info', error: `${error}` };
  }
}

async function run() {
  // This also catches a promise that fails and was not awaited.
  process.on('uncaughtException', reportBug);
  for await (const line of (await import('node:readline')).createInterface({ input: process.stdin })) {
    const { id, f, value } = JSON.parse(line);
    if (f === 'describe') send({ id, type: 'ok', value: { actions: catalog.action, rules: catalog.rule } });
    else outcome(f, value).then((answer) => send({ id, ...answer }));
  }
  process.exit();
}

define();
run();
