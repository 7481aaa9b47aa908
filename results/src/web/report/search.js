// Text search: operations that have every word of what was typed.

/** The words of a query: as it may be copied from the page, without the signs that only the page sets. */
function wordsOf(query) {
  const plain = query.toLowerCase().split(/\s+/).map(word => word.replace(/^["[…,]+|["\],:]+$/g, "")).filter(Boolean);
  const words = plain.filter(word => word !== "→" && word !== "to");
  return words.length ? words : plain;
}

/** For each text of the run a 1 if it has the word. Of digits, only whole numbers count: 65 is not in 165. */
const textsWith = (run, word) => textsMatching(run, new RegExp(/^\d+$/.test(word) ? `(?<![\\d.])${word}(?![\\d.])` : literal(word), "gi"));

const literal = word => word.replace(/[^\p{L}\p{N}]/gu, "\\$&");

/** Matches a step of a transaction, `["append",26,65]`, whose key matches this pattern. */
const stepOn = key => new RegExp(`\\["[a-z]+",(?:${key}),`, "g");

/** A test of whether a transaction has a step on this key. */
function touchesKey(run, key) {
  const { argTag, arg, resTag, res, keyCount } = run, names = [key, JSON.stringify(key)];
  const marked = textsMatching(run, stepOn(names.map(name => literal(name.replaceAll("<", "\\u003c"))).join("|")));
  return op => argTag[op] === TEXT && marked[keyCount + arg[op]] === 1 || resTag[op] === TEXT && marked[keyCount + res[op]] === 1;
}

/** For each text of the run a 1 if the global pattern matches in it. */
function textsMatching({ text, lineEnds }, pattern) {
  const marked = new Uint8Array(lineEnds.length);
  let line = 0;
  for (let hit = pattern.exec(text); hit; hit = pattern.exec(text)) {
    if (lineEnds[line] <= hit.index) line = lowerBound(lineEnds, line, lineEnds.length, hit.index + 1);
    if (line >= lineEnds.length) break;
    marked[line] = 1;
    pattern.lastIndex = lineEnds[line] + 1;
  }
  return marked;
}

/** A test of whether an operation has this word in its function, its values or its error. */
function hasWord(run, word) {
  const { f, argTag, arg, resTag, res, error, pairs, keyCount } = run, marked = textsWith(run, word);
  const named = Uint8Array.from(run.functions, name => name.toLowerCase().includes(word));
  const number = /^-?\d+$/.test(word) ? Number(word) : NaN, constant = { true: TRUE, false: FALSE, null: NULL }[word] ?? -1;
  const isIn = (tag, value) => tag === INT ? value === number : tag === TEXT ? marked[keyCount + value] === 1
    : tag === PAIR ? pairs[value] === number || pairs[value + 1] === number : tag === constant;
  return op => named[f[op]] === 1 || isIn(argTag[op], arg[op]) || isIn(resTag[op], res[op])
    || error[op] > 0 && marked[keyCount + error[op] - 1] === 1;
}
