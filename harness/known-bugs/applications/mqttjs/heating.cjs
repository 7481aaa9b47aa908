// A thermostat, and the hub through which users control it. The argument is `thermostat` or `hub`.

const http = require("node:http");
// @ts-expect-error: the linter does not install the application's packages.
const mqtt = require("mqtt");

/**
 * @param {object} options
 * @param {string[]} topics
 * @param {(topic: string, payload: object) => void} receive
 */
function connect(options, topics, receive) {
  const client = mqtt.connect("mqtt://broker", { keepalive: 3, connectTimeout: 3000, ...options });
  client.on("connect", () => client.subscribe(topics, { qos: 1 }));
  client.on("message", receive);
  client.on("error", (/** @type {Error} */ error) => console.error(error.message));
  return client;
}

// The session is persistent, so that the broker keeps commands while the thermostat is offline.
function thermostat() {
  const client = connect({ clientId: "thermostat", clean: false }, ["commands"], (_topic, command) => {
    client.publish("confirmations", command, { qos: 1 });
  });
  setInterval(() => client.publish("readings", "21.5"), 1000);
}

function hub() {
  const confirmed = new Set();
  let readAt = -Infinity;
  const client = connect({}, ["confirmations", "readings"], (topic, payload) => {
    if (topic === "readings") {
      readAt = performance.now();
    } else {
      confirmed.add(String(payload));
    }
  });
  const server = http.createServer((/** @type {any} */ request, /** @type {any} */ reply) => {
    const [, resource, command] = request.url.split("/");
    if (resource === "reading") {
      reply.end(JSON.stringify({ fresh: performance.now() - readAt < 2000 }));
      return;
    }
    if (request.method === "POST") {
      client.publish("commands", command, { qos: 1 });
    }
    reply.end(JSON.stringify({ confirmed: confirmed.has(command) }));
  });
  server.listen(8080);
}

if (process.argv[2] === "hub") {
  hub();
} else {
  thermostat();
}
