/** Detects the format of a value, checks its syntax, and splits its lines into tokens for highlighting. */

import { yamlError } from './yaml.js';

/** @typedef {'text' | 'json' | 'yaml' | 'hcl'} Format */
/** @typedef {{ line: number, message: string }} SyntaxProblem */
/** @typedef {{ kind: string, text: string }} Token kind is a group name of TOKENS, or '' for other text */

/** Longer lines are not highlighted, which limits the number of elements on the page. */
const LINE_LENGTH_MAX = 2000;

/**
 * Returns the format that the key's extension names, or else the format that the value resembles.
 * @param {string} key @param {string} text @returns {Format}
 */
export function detectFormat(key, text) {
  if (/\.json$/i.test(key)) return 'json';
  if (/\.ya?ml$/i.test(key)) return 'yaml';
  if (/\.(hcl|tf|nomad)$/i.test(key)) return 'hcl';
  if (/\.(md|txt|ini|toml|conf|properties)$/i.test(key)) return 'text';
  const start = text.slice(0, LINE_LENGTH_MAX);
  if (/^\s*(\{\s*["}]|\[\s*["{[\]]|\[\s*-?[\d.]+\s*[,\]]\s*(?![a-z]))/i.test(start)) return 'json';
  const [first = '', second = ''] = start.split('\n').filter((line) => !/^\s*(#|$)/.test(line));
  const entry = /^\s*(["']?[\w./-]+["']?:|-)(\s|$)/;
  return /^---\s*$/.test(first) || (entry.test(first) && entry.test(second)) ? 'yaml' : 'text';
}

/** Returns the position and the cause of the first error in invalid JSON. @param {string} text @returns {[number, string]} */
function locateJsonError(text) {
  const tokens = /[ \t\r\n]*("[^"\\\n]*(?:\\.[^"\\\n]*)*"|[\w.+-]+|[^]|$)/y;
  /** The closing brackets of the open objects and arrays. @type {string[]} */
  const open = [];
  /** @param {string} token */
  const isScalar = (token) => {
    try {
      JSON.parse(token);
      return true;
    } catch {
      return false;
    }
  };
  let expected = 'value';
  let previous = '';
  for (;;) {
    const previousEnd = tokens.lastIndex;
    const token = tokens.exec(text)?.[1] ?? '';
    const position = token ? tokens.lastIndex - token.length : previousEnd;
    const close = open.at(-1);
    if (token[0] === '"' && !isScalar(token)) return [position, 'The string is not closed, or contains an invalid character or escape sequence.'];
    if (token === close && previous === ',') return [previousEnd, `Remove the comma before "${close}".`];
    if (token === close && (expected === 'separator' || previous === '{' || previous === '[')) {
      open.pop();
      expected = 'separator';
    } else if (expected === 'separator') {
      if (!close) return [position, 'Unexpected text after the value.'];
      if (token !== ',') return [position, `Expected "," or "${close}".`];
      expected = close === '}' ? 'name' : 'value';
    } else if (expected === 'name') {
      if (token[0] !== '"') return [position, 'Expected a property name in double quotes.'];
      expected = 'colon';
    } else if (expected === 'colon') {
      if (token !== ':') return [position, 'Expected ":" after the property name.'];
      expected = 'value';
    } else if (token === '{' || token === '[') {
      open.push(token === '{' ? '}' : ']');
      expected = token === '{' ? 'name' : 'value';
    } else if (isScalar(token)) expected = 'separator';
    else return [position, 'Expected a value.'];
    previous = token;
  }
}

/**
 * Returns the first syntax error of a JSON or YAML text, or null. An empty text has no error.
 * @param {string} text @param {Format} format @returns {SyntaxProblem | null}
 */
export function syntaxError(text, format) {
  if (format === 'yaml') return yamlError(text);
  if (format !== 'json' || !text.trim()) return null;
  try {
    JSON.parse(text);
    return null;
  } catch {
    // The messages of JSON.parse differ between browsers, and some have no position.
    const [position, message] = locateJsonError(text);
    return { line: text.slice(0, position).split('\n').length, message };
  }
}

const QUOTED = String.raw`"(?:[^"\\]|\\.)*"`;
const NUMBER = String.raw`-?\d+(?:\.\d+)?(?:[eE][+-]?\d+)?`;
const YAML_QUOTED = `${QUOTED}|'(?:[^']|'')*'`;
/** @param {string[]} alternatives */
const anyOf = (...alternatives) => new RegExp(alternatives.join('|'), 'g');
/** The last alternative of each pattern consumes ordinary words, so that no token starts inside a word. */
const TOKENS = {
  json: anyOf(`(?<name>${QUOTED}(?=\\s*:))`, `(?<string>${QUOTED})`, `(?<literal>(?:${NUMBER}|true|false|null)\\b)`, '\\w+'),
  hcl: anyOf('(?<comment>(?:#|//).*)', `(?<string>${QUOTED})`, `(?<literal>(?:${NUMBER}|true|false)\\b)`, '(?<name>[\\w-]+(?=\\s*[="{]))', '\\w+'),
  yaml: anyOf(
    '(?<comment>(?<!\\S)#.*|^(?:---|\\.\\.\\.)(?!\\S))',
    `(?<name>(?:${YAML_QUOTED}|[\\w$<./][^:#,[\\]{}]*)(?=:(?!\\S)))`,
    `(?<string>${YAML_QUOTED})`,
    `(?<literal>(?:${NUMBER}|true|false|null|~)(?=\\s*(?:$|[,\\]}])|\\s+#)|[&*!][^\\s,\\]}]+)`,
    '[^\\s,:[\\]{}-](?:[^\\s,[\\]{}]|\\s+(?=[^\\s#]))*',
  ),
};

/** Returns, for each line of a YAML text, whether it is the content of a block value ("|" or ">"). @param {string[]} lines */
function blockValueLines(lines) {
  let parent = Infinity;
  return lines.map((line) => {
    const indent = line.search(/\S/);
    if (indent < 0) return false;
    if (indent > parent) return true;
    const header = line.length <= LINE_LENGTH_MAX && /^( *(?:- +)*)(?:[^#\s][^#]*: +)?[|>][+\-\d]* *(?:#.*)?$/.exec(line);
    parent = !header ? Infinity : line.includes(':') ? header[1].length : indent;
    return false;
  });
}

/**
 * Returns a function that splits one line of a text into tokens. The tokens add up to the line.
 * @param {string[]} lines @param {Format} format
 * @returns {(index: number) => Token[]}
 */
export function tokenizer(lines, format) {
  const inBlock = format === 'yaml' ? blockValueLines(lines) : [];
  return (index) => {
    const line = lines[index];
    if (format === 'text' || line.length > LINE_LENGTH_MAX) return [{ kind: '', text: line }];
    if (inBlock[index]) return [{ kind: 'string', text: line }];
    const tokens = [];
    let end = 0;
    for (const match of line.matchAll(TOKENS[format])) {
      const kind = Object.entries(match.groups || {}).find(([, text]) => text)?.[0];
      if (!kind) continue;
      tokens.push({ kind: '', text: line.slice(end, match.index) }, { kind, text: match[0] });
      end = match.index + match[0].length;
    }
    return [...tokens, { kind: '', text: line.slice(end) }];
  };
}
