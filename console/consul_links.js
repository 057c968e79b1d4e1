/** Translates the URLs of Consul's UI, which appear in runbooks and alerts, into screens of this console. */

import { instanceKey } from './instance_key.js';

/** @typedef {{ path: string[], query?: Record<string, string> }} Target */

/** The query parameter that selects one object in each ACL list. @type {Map<string, string>} */
const ACL_PARAMETERS = new Map([
  ['policies', 'policy'],
  ['roles', 'role'],
  ['auth-methods', 'method'],
]);

/** @param {string[]} parts the path after "acls" @returns {Target} */
function aclTarget([list, id]) {
  const parameter = ACL_PARAMETERS.get(list);
  if (!parameter) return id === 'create' ? { path: ['access'], query: { create: '1' } } : { path: ['access', id || ''] };
  const [name, value] = id === 'create' && parameter !== 'method' ? ['create', '1'] : [parameter, id];
  return { path: ['access'], query: { tab: list, ...(value && { [name]: value }) } };
}

/** @param {string[]} parts the path after "kv" @returns {Target} */
function keyTarget(parts) {
  const last = parts.at(-1);
  if (last === 'edit') return { path: ['keys', ...parts.slice(0, -1)] };
  // Every other path names a folder, with or without the final slash.
  const folder = last === 'create' || last === '' ? parts.slice(0, -1) : parts;
  return { path: ['keys', ...folder, ...(folder.length ? [''] : [])], query: last === 'create' ? { create: '1' } : {} };
}

/** @param {string[]} parts the path after "services" @returns {Target} */
function serviceTarget([name, tab, node, id]) {
  if (!name) return { path: ['services'] };
  return { path: ['service', name], query: tab === 'instances' && id ? { i: instanceKey({ Node: node, ID: id }) } : {} };
}

/**
 * Returns the screen and its arguments for a path such as dc1/services/web/instances, and adds the screen's
 * parameters to `query`.
 * @param {string[]} parts the decoded path segments, starting with the datacenter
 * @param {URLSearchParams} query
 * @returns {string[]}
 */
export function fromConsul([, section, ...rest], query) {
  /** @type {Record<string, () => Target>} */
  const sections = {
    services: () => serviceTarget(rest),
    nodes: () => ({ path: rest[0] ? ['node', rest[0]] : ['nodes'] }),
    kv: () => keyTarget(rest),
    acls: () => aclTarget(rest),
    overview: () => ({ path: ['servers'] }),
  };
  const target = Object.hasOwn(sections, section) ? sections[section]() : { path: [''] };
  const filter = query.get('filter');
  if (filter) query.set(section === 'kv' ? 'find' : 'q', filter);
  query.delete('filter');
  query.delete('sort'); // Consul's sort keys, such as Name:asc, are not column names here.
  for (const [name, value] of Object.entries(target.query || {})) query.set(name, value);
  return section === 'acls' ? target.path.filter(Boolean) : target.path;
}
