// Operations in words, as words.rs has them: `write 12`, `r 26 → [… 63 64], append 26 65`.

const LIST = 6, STEPS = 4;

const clip = (text, length) => text.length > length ? text.slice(0, length) + "…" : text;
const isScalar = value => value === null || typeof value !== "object";

/** A value as short as it says something. */
function brief(value) {
  if (Array.isArray(value) && value.every(isScalar)) {
    const last = value.length > LIST ? value.slice(-2) : value;
    return `[${last.length < value.length ? "… " : ""}${last.map(brief).join(" ")}]`;
  }
  return typeof value === "string" && /^[\p{L}\p{N}-]+$/u.test(value) ? clip(value, 60) : clip(JSON.stringify(value), 60);
}

/** The steps of a transaction as words, where a value is one; else null. In one that was `ok`, a read of null is a result. */
function transaction(value, ok) {
  const isStep = step => Array.isArray(step) && /^[a-z]+$/.test(step[0]) && (step.length === 2 || step.length === 3);
  if (!Array.isArray(value) || !value.length || !value.every(isStep)) return null;
  const steps = value.slice(0, STEPS).map(([f, ...rest]) => {
    const result = rest.pop(), key = rest.length ? " " + brief(rest[0]) : "";
    const reads = ["r", "read", "poll"].includes(f);
    if (result === null && !(reads && ok)) return f + key;
    return reads ? `${f}${key} → ${brief(result)}` : `${f}${key} ${brief(result)}`;
  });
  return steps.join(", ") + (value.length > STEPS ? `, and ${value.length - STEPS} more` : "");
}

/** Text number `i` in words, and whether it is a transaction. Each is worked out once. */
function wordsOfText(run, i) {
  const known = run.words ??= new Map();
  if (!known.has(i)) {
    const text = textAt(run, i);
    let words = { text: clip(text, 60), whole: false };
    try {
      const value = JSON.parse(text), steps = transaction(value, false);
      words = { text: steps ?? brief(value), whole: steps !== null, done: transaction(value, true) };
    } catch { /* It was too long to be kept whole. */ }
    known.set(i, words);
  }
  return known.get(i);
}

function valueWords(run, tag, value) {
  if (tag === TEXT) return wordsOfText(run, run.keyCount + value).text;
  return tag === PAIR ? `[${run.pairs[value]} ${run.pairs[value + 1]}]` : valueText(run, tag, value);
}

const isTransaction = (run, tag, value) => tag === TEXT && wordsOfText(run, run.keyCount + value).whole;

/** What an operation did: `write 12`, `read → 12`. */
function label(run, op) {
  const tag = run.resTag[op], f = run.functions[run.f[op]], ok = run.outcome[op] === 0;
  const [resultTag, result] = tag === SAME ? [run.argTag[op], run.arg[op]] : [tag, run.res[op]];
  if (run.meta.own) {
    const plain = (tag, value) => clip(valueText(run, tag, value), 60);
    const argument = run.argTag[op] === NULL ? "" : ` ${plain(run.argTag[op], run.arg[op])}`;
    return f + argument + ([NONE, SAME, NULL].includes(tag) ? "" : ` → ${plain(tag, result)}`);
  }
  if (ok && isTransaction(run, resultTag, result)) return wordsOfText(run, run.keyCount + result).done;
  if (isTransaction(run, run.argTag[op], run.arg[op])) return valueWords(run, run.argTag[op], run.arg[op]);
  let text = f;
  if (f === "cas" && run.argTag[op] === PAIR) text += ` ${run.pairs[run.arg[op]]} to ${run.pairs[run.arg[op] + 1]}`;
  else if (f === "cas") text += " " + valueWords(run, run.argTag[op], run.arg[op]).replace(/^\[(\S+) (\S+)\]$/, "$1 to $2");
  else if (run.argTag[op] !== NULL) text += " " + valueWords(run, run.argTag[op], run.arg[op]);
  const empty = run.argTag[op] === NULL && ok && (tag === SAME || tag === NULL);
  if (empty) text += " → null";
  else if (tag !== NONE && tag !== SAME && tag !== NULL) text += " → " + valueWords(run, tag, run.res[op]);
  return text;
}
