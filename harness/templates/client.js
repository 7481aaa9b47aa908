#!/usr/bin/env node
// A client for squall. One program serves all clients of a node (shared = true in system.toml).
// It reads one operation per line, and answers each with a line, in any order:
//
//     {"id":1,"f":"write","value":[3,7],"client":1}
//     {"id":1,"type":"ok"}
//
// Its store is a toy at the end of this file. To test yours: connect to it in `connect`, call it in `perform`, and let
// system.toml start it.

const net = require('net');
const readline = require('readline');

const IP = process.env.SQUALL_IP || '127.0.0.1'; // the node that this client talks to
const RUN = process.env.SQUALL_RUN || ''; // in the keys, since a system may outlive a run
const PORT = process.env.SQUALL_PORT || 7000;
const TIMEOUT_MS = 4000; // squall gives an operation up after 5 s

// A connection to the store. Replace this by your own.
async function connect() {
  const socket = net.connect(PORT, IP);
  await new Promise((resolve, reject) => {
    socket.once('connect', resolve).once('error', reject);
    socket.setTimeout(TIMEOUT_MS).on('timeout', () => socket.destroy(new Error('timeout')));
  });
  let answered, failed;
  const lines = readline.createInterface({ input: socket });
  lines.on('line', (line) => {
    socket.setTimeout(0); // an idle connection stays open
    if (!socket.readableEnded) answered(line); // or else the line was cut off
  });
  // An unhandled error would end the program, and with it the other clients.
  for (const source of [socket, lines]) source.on('error', (error) => failed && failed(error));
  socket.on('close', () => failed && failed(new Error('the store ended the connection')));
  return {
    close: () => socket.destroy(),
    ask: (command, ...words) =>
      new Promise((resolve, reject) => {
        if (socket.destroyed) return reject(new Error('the store ended the connection'));
        [answered, failed] = [resolve, reject];
        socket.setTimeout(TIMEOUT_MS);
        socket.write(`${[command, ...words.map((word) => JSON.stringify(word))].join(' ')}\n`);
      }).then(JSON.parse),
  };
}

// The name of a key in the store: no run may read what an earlier one wrote.
const named = (key) => `${RUN}/${key}`;

// Carries out one operation. `ok` is for what took effect, `fail` for what surely did not and never will.
async function perform(system, f, value) {
  if (f === 'clean') {
    // After a run with --running: remove its keys.
    await system.ask('clean', named(''));
    return { type: 'ok' };
  }
  //: register
  const [key, argument] = value;
  const name = named(key);
  if (f === 'read') return { type: 'ok', value: [key, await system.ask('get', name)] };
  if (f === 'write') {
    await system.ask('set', name, argument);
    return { type: 'ok' };
  }
  if (f === 'cas') {
    // A store without it answers { type: 'fail' }.
    const [old, next] = argument;
    return (await system.ask('cas', name, old, next)) ? { type: 'ok' } : { type: 'fail', error: 'cas-mismatch' };
  }
  //: set
  if (f === 'add') {
    await system.ask('add', named('all'), value);
    return { type: 'ok' };
  }
  if (f === 'read') return { type: 'ok', value: await system.ask('members', named('all')) };
  //: counter
  if (f === 'add') {
    await system.ask('add', named('all'), value);
    return { type: 'ok' };
  }
  if (f === 'read') return { type: 'ok', value: await system.ask('sum', named('all')) };
  //: queue
  if (f === 'enqueue') {
    await system.ask('push', named('all'), value);
    return { type: 'ok' };
  }
  // null if the queue is empty
  if (f === 'dequeue') return { type: 'ok', value: await system.ask('pop', named('all')) };
  //: txn
  if (f === 'txn') {
    // All steps or none: [["append", key, value], ["r", key, null], …]
    const results = await system.ask('txn', ...value.flatMap(([f, key, argument]) => [f, named(key), argument]));
    return { type: 'ok', value: value.map(([f, key], at) => [f, key, results[at]]) };
  }
  //: end
  return { type: 'fail', error: `this client does not support ${f}` };
}

// Whether this client has thrown an error itself, and not the connection or a driver. `fetch` gives its TypeError a cause.
const isMistake = (error) => /^(Type|Range|Reference|Syntax|Assertion)Error$/.test(error.name) && !error.cause;

// Performs one operation of a client, which has a connection of its own.
async function serve(client, { id, f, value }) {
  let answer;
  try {
    client.system = client.system || (await connect());
    answer = await perform(client.system, f, value);
  } catch (error) {
    // A read that brings nothing had no effect, nor had what was never asked. Of all else nobody knows, and `fail` would be
    // a lie.
    const refused = error.code === 'ECONNREFUSED';
    // After `lost_node` the next client talks to another node.
    answer = { type: refused || f === 'read' ? 'fail' : 'info', error: String(error), lost_node: true };
    // The store may have sent nonsense. With these words the run cannot be valid.
    if (isMistake(error)) answer = { type: 'info', error: `mistake in the client: ${error}` };
    client.system?.close();
    client.system = null;
  }
  console.log(JSON.stringify({ id, ...answer }));
}

async function main() {
  const clients = new Map();
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const op = JSON.parse(line);
    if (!clients.has(op.client)) clients.set(op.client, { system: null });
    const client = clients.get(op.client);
    if (op.f === 'close') {
      // This client has ended, and expects no answer.
      client.system?.close();
      clients.delete(op.client);
    } else {
      serve(client, op); // not awaited: clients must not wait for each other
    }
  }
  process.exit();
}

// The store: in memory, on one node. Delete it when you have your own.
function toy() {
  const values = new Map();
  const clean = (command, prefix) => {
    for (const key of values.keys()) if (key.startsWith(prefix)) values.delete(key);
    return true;
  };
  //: register
  const run = (command, key, ...words) => {
    const now = values.has(key) ? values.get(key) : null;
    if (command === 'get') return now;
    if (command === 'cas' && now !== words[0]) return false;
    values.set(key, words.at(-1));
    return true;
  };
  //: set
  const run = (command, key, ...words) => {
    values.set(key, (values.get(key) || []).concat(words));
    return values.get(key);
  };
  //: counter
  const run = (command, key, amount = 0) => {
    values.set(key, (values.get(key) || 0) + amount);
    return values.get(key);
  };
  //: queue
  const run = (command, key, ...words) => {
    const elements = (values.get(key) || []).concat(words);
    values.set(key, elements);
    return command === 'pop' && elements.length ? elements.shift() : null;
  };
  //: txn
  const run = (command, ...words) => {
    const results = [];
    for (let at = 0; at < words.length; at += 3) {
      const [f, key, value] = words.slice(at, at + 3);
      if (f === 'append') values.set(key, [...(values.get(key) || []), value]);
      if (f === 'w') values.set(key, value);
      results.push(f !== 'r' ? value : values.has(key) ? values.get(key) : null);
    }
    return results;
  };
  //: end
  const serve = (socket) => {
    socket.on('error', () => {});
    readline.createInterface({ input: socket }).on('line', (line) => {
      const [command, ...words] = line.split(' ');
      const act = command === 'clean' ? clean : run;
      socket.write(`${JSON.stringify(act(command, ...words.map((word) => JSON.parse(word))))}\n`);
    });
  };
  net.createServer(serve).listen(PORT, '0.0.0.0');
}

process.argv[2] === 'toy' ? toy() : main();
