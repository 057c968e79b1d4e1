/** Converts between stored values and the text of the editor, and writes keys. */

import { request } from '../server.js';

/**
 * The stored version on which an edit is based. The index is 0 if the key does not exist. Flags above 2^53 are a string.
 * @typedef {{ text: string, index: number, flags: number | string, crlf: boolean }} Base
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

/** A text area has only LF line endings, so `crlf` records that saving must convert them back. @param {any} entry @returns {Base} */
export function baseOf(entry) {
  const text = (entry && decodeText(entry.Value)) || '';
  const crlf = text.includes('\r\n') && !/[^\r]\n/.test(text);
  return { text: text.replace(/\r\n?/g, '\n'), index: entry?.ModifyIndex || 0, flags: entry?.Flags || 0, crlf };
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
