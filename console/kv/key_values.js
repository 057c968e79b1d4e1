/** Converts between stored values and the text of the editor, and writes keys. */

import { compare } from '../diff.js';
import { request } from '../server.js';

/**
 * The stored version on which an edit is based. The index is 0 if the key does not exist. Flags above 2^53 are a string.
 * A text area has only LF line endings, so `endings` has the stored ending of each line.
 * @typedef {{ text: string, index: number, flags: number | string, endings: string[] }} Base
 */

/** @param {string} key */
export const keyPath = (key) => `kv/${encodeURIComponent(key)}`;
/** @param {string | null} base64 */
export const decodeBytes = (base64) => Uint8Array.from(atob(base64 || ''), (c) => c.charCodeAt(0));

/** Returns the text of a value, or null if it is not UTF-8. @param {string | null} base64 */
export function decodeText(base64) {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(decodeBytes(base64));
  } catch {
    return null;
  }
}

/** Returns true if a value is not UTF-8, or has a NUL byte. @param {string | null} base64 */
export const isBinary = (base64) => decodeText(base64)?.includes('\0') ?? true;

/** @param {any} entry @returns {Base} */
export function baseOf(entry) {
  const text = (entry && decodeText(entry.Value)) || '';
  return { text: text.replace(/\r\n?/g, '\n'), index: entry?.ModifyIndex || 0, flags: entry?.Flags || 0, endings: text.match(/\r\n?|\n/g) || [] };
}

/** @param {Base} base */
export const hasMixedEndings = ({ endings }) => endings.some((ending) => ending !== endings[0]);

/**
 * Returns the value to store for the editor's text. An unchanged line keeps its ending, and another line gets that of the
 * stored line that it replaces or follows.
 * @param {Base} base @param {string} text
 */
export function storedText(base, text) {
  let [ending = '\n'] = base.endings;
  if (!hasMixedEndings(base)) return text.replaceAll('\n', ending);
  /** @type {string[]} */
  const kept = [];
  /** The endings of the removed lines by their text. A large comparison reports unchanged lines as removed and added. @type {Map<string, string[]>} */
  const removed = new Map();
  let line = 0;
  let replaced = 0; // The next removed line that an added line replaces.
  for (const { op, text: content } of compare(base.text, text)) {
    if (op === '+') {
      const inPlace = replaced < line ? base.endings[replaced++] : undefined;
      ending = removed.get(content)?.shift() ?? inPlace ?? ending;
    } else ending = base.endings[line++] ?? ending;
    if (op === ' ') replaced = line;
    if (op !== '-') kept.push(ending);
    else if (!removed.get(content)?.push(ending)) removed.set(content, [ending]);
  }
  line = 0;
  return text.replace(/\n/g, () => kept[line++]);
}

/**
 * Writes a key if its ModifyIndex is still `index`. Otherwise the body of the response is false.
 * @param {string} key @param {string | Blob} value
 * @param {{ index: number, flags: number | string, note?: string }} options
 */
export function putKey(key, value, { index, flags, note }) {
  const query = new URLSearchParams({ cas: String(index), flags: String(flags), ...(note && { note }) });
  return request('PUT', `${keyPath(key)}?${query}`, value);
}
