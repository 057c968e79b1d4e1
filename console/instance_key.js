/** The value of ?i, which selects an instance of a service. An ID is unique only on its node, so the value is NODE/ID. */

/** Escapes the slashes of the node's name, so that the first slash ends it. @param {{ Node: string, ID: string }} instance */
export const instanceKey = ({ Node, ID }) => `${Node.replace(/[%/]/g, encodeURIComponent)}/${ID}`;

/** Returns the node and the ID of a key, or null if the text has no slash. @param {string} key */
export function parseInstanceKey(key) {
  const slash = key.indexOf('/');
  return slash < 0 ? null : { Node: key.slice(0, slash).replace(/%(25|2F)/g, decodeURIComponent), ID: key.slice(slash + 1) };
}
