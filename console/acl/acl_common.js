/** Parts that the pages of tokens, roles, policies and auth methods share. */

import { asked, go, to } from '../place.js';
import { read, request, stir, writeBlocked } from '../server.js';
import { button, confirmByName, firstItems, told, typed } from '../talk.js';
import { names } from '../time.js';
import { html } from '../view.js';

/** @typedef {'token' | 'role' | 'policy'} AclKind */

const UUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i;
export const CONFLICT = 409;
/** The value of ?tab for each kind. */
export const TABS = { token: '', policy: 'policies', role: 'roles', method: 'auth-methods' };

/** Reads a policy or a role. Consul's URLs use the ID, and the console's URLs use the name. @param {'policy' | 'role'} kind @param {string} nameOrId */
export function readByNameOrId(kind, nameOrId) {
  const byName = read(`acl/${kind}/name/${encodeURIComponent(nameOrId)}`);
  return byName.error && UUID.test(nameOrId) ? read(`acl/${kind}/${nameOrId}`) : byName;
}

/** Returns a button that requires acl:write. @param {string} label @param {() => unknown} click @param {unknown} [blocked] @param {string} [style] */
export const aclButton = (label, click, blocked, style) => button(label, click, writeBlocked('acl') || blocked, style);

/** @param {string} title @param {keyof TABS} kind */
export const detailHeader = (title, kind) =>
  html`<header><h2>${title}</h2>${button('Close', () => go(['access'], { tab: TABS[kind], q: asked('q') }), false, 'plain only-s')}</header>`;

/**
 * @param {string} label @param {string} value @param {(value: string) => void} change
 * @param {{ required?: boolean, autofocus?: boolean, placeholder?: string }} [options]
 */
export const textField = (label, value, change, { required, autofocus, placeholder } = {}) => html`<label class="field"><span>${label}</span>
  <input name=${label} required=${required} autofocus=${autofocus} placeholder=${placeholder}
    spellcheck="false" autocomplete="off" value=${value} @input=${typed(change)}></label>`;

/** Splits "dc1, dc2" into names. @param {string} text */
export const splitNames = (text) => text.split(/[\s,]+/).filter(Boolean);

/**
 * Returns the fields of `edited` that differ from `original`.
 * @param {Record<string, unknown>} original @param {Record<string, unknown>} edited
 */
export const changedFields = (original, edited) =>
  Object.fromEntries(Object.entries(edited).filter(([field, value]) => JSON.stringify(value) !== JSON.stringify(original[field])));

/**
 * Changes some fields of an object. The API replaces whole objects, so this function reads the object again and sends
 * all other fields back, including fields that the console does not know and fields that another client has just changed.
 *
 * If another client has changed one of `fields` since `base` was read, nothing is written: the status is CONFLICT, and the
 * body is the current object. A change between the two requests fails the check-and-set, and both are repeated.
 * @param {AclKind} kind @param {string} id @param {Record<string, unknown>} fields @param {any} base the object that was edited
 * @param {number} [attempts]
 * @returns {Promise<import('../server.js').Answer>}
 */
export async function updateFields(kind, id, fields, base, attempts = 3) {
  const path = `acl/${kind}/${encodeURIComponent(id)}`;
  const current = await request('GET', path, undefined, { current: true });
  if (current.status !== 200) return current;
  /** The API omits empty fields. @param {any} value */
  const comparable = (value) => JSON.stringify(value?.length === 0 ? null : (value ?? null));
  if (attempts > 0 && Object.keys(fields).every((field) => comparable(current.body[field]) === comparable(base[field]))) {
    const condition = current.body.Hash ? `?cas-hash=${encodeURIComponent(current.body.Hash)}` : '';
    const response = await request('PUT', path + condition, { ...current.body, ...fields });
    return response.status === CONFLICT ? updateFields(kind, id, fields, base, attempts - 1) : response;
  }
  return { ...current, status: CONFLICT, error: { Status: CONFLICT, Message: `Not saved: another client modified this ${kind}.` } };
}

/**
 * @param {AclKind} kind @param {string} id @param {string} name @param {string} consequence
 * @param {{ blocked?: unknown, local?: boolean, deleted?: () => void }} [options] local: the object exists in one datacenter only
 */
export function deleteButton(kind, id, name, consequence, { blocked, local, deleted } = {}) {
  const act = async () => {
    const response = await request('DELETE', `acl/${kind}/${encodeURIComponent(id)}`);
    if (told(response, `Deleted ${kind} ${name}.`)) {
      deleted?.();
      go(['access'], { tab: TABS[kind] });
    }
    stir();
  };
  return aclButton('Delete…', () => confirmByName({ title: `Delete ${name}`, text: consequence, name, verb: 'Delete', act, replicated: !local }), blocked);
}

/** Returns "web (dc1 and dc2)" for a service identity, a node identity or a templated policy. @param {any} identity */
export function describeIdentity({ ServiceName, NodeName, TemplateName, TemplateVariables, Datacenter, Datacenters = [] }) {
  const datacenters = names(Datacenter ? [Datacenter] : Datacenters);
  return [ServiceName, NodeName, TemplateName, TemplateVariables?.Name, datacenters && `(${datacenters})`].filter(Boolean).join(' ');
}

/** Returns the rows that describe the grants of a token or a role. @param {any} object @returns {[string, unknown][]} */
export function grantFacts(object) {
  /** @param {string} kind @param {any[]} [list] */
  const links = (kind, list) => list?.map(({ Name }, i) => html`${i > 0 && ', '}<a href=${to(['access'], { [kind]: Name })}>${Name}</a>`);
  /** @param {any[]} [list] */
  const identities = (list) => list?.map((identity) => html`<div>${describeIdentity(identity)}</div>`);
  return [
    ['Policies', links('policy', object.Policies)],
    ['Roles', links('role', object.Roles)],
    ['Service identities', identities(object.ServiceIdentities)],
    ['Node identities', identities(object.NodeIdentities)],
    ['Templated policies', identities(object.TemplatedPolicies)],
  ];
}

/** Renders links to the tokens that use an object. @param {string} id the ID of the object @param {any[]} tokens */
export function tokenLinks(id, tokens) {
  const { shown, note } = firstItems(`tokens ${id}`, tokens, 10, 'token');
  const links = shown.map((token, i) => html`${i > 0 && ', '}<a href=${to(['access', token.AccessorID])}>${token.Description || token.AccessorID}</a>`);
  return tokens.length ? html`${links}${note}` : 'none';
}
