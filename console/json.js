/** Parses the server's JSON without rounding 64-bit integers, such as the flags of a key. */

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/**
 * Works like JSON.parse, but returns an integer that a JavaScript number cannot hold as a string of its digits.
 * @param {string} text
 * @returns {any}
 */
export function parseJson(text) {
  if (!/[:,[]\s*-?\d{16}/.test(text)) return JSON.parse(text);
  /** @param {string} token */
  const quoteIfUnsafe = (token) => (/^-?\d+$/.test(token) && !Number.isSafeInteger(+token) ? `"${token}"` : token);
  return JSON.parse(text.replace(STRING_OR_NUMBER, quoteIfUnsafe));
}
