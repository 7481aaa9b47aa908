// Your actions and rules. As it is, this books seats in squall's built-in store; change it to fit your system.

/** One process serves all clients. This is what the guests were told. @type {Map<number, number>} */
const confirmed = new Map();

// This form of import works in both CommonJS and ES modules.
import('./squall.mjs').then(({ action, always, eventually, run }) => {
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

  run();
});

/** @param {import('./squall.mjs').Test} t @param {number} last */
async function check(t, last) {
  for (const [seat, guest] of [...confirmed].slice(-last)) {
    const stored = (await t.http('GET', `:8080/v1/kv/seat-${seat}`)).body.value;
    t.assert(stored === guest, `seat ${seat} was sold to ${guest}, but the store has ${stored}`);
  }
}
