/** The form that creates or edits a token or a role. Both have policies, identities and templated policies. */

import { changedFields, CONFLICT, describeIdentity, splitNames, textField, updateFields } from './acl_common.js';
import { selectedName } from '../datacenters.js';
import { read, request, stir, writeBlocked } from '../server.js';
import { sign } from '../signs.js';
import { cancel, choose, submit, typed } from '../talk.js';
import { parseDuration, SECOND } from '../time.js';
import { draw, html, own } from '../view.js';

/**
 * One list of the form. `entry` holds the inputs for the next item, and `build` converts them into an item, or returns
 * a falsy value while they are empty.
 * @typedef {{ name: string, datacenters: string, template: string }} Entry
 * @typedef {{ field: string, label: string, build: (entry: Entry) => unknown, suggestions?: (typed: string) => string[],
 *             datacenters?: string, templates?: boolean }} GrantList
 */

/** @param {string} path @returns {any[]} */
function readList(path) {
  const { data } = read(path, { now: true });
  return Array.isArray(data) ? data : [];
}
/** @param {string} resource */
const completions = (resource) => (/** @type {string} */ prefix) => readList(`x/complete?${new URLSearchParams({ resource, q: prefix })}`);
/** @param {Entry} entry */
const datacenterLimit = ({ datacenters }) => splitNames(datacenters).length > 0 && { Datacenters: splitNames(datacenters) };

/** @param {'token' | 'role'} kind @returns {GrantList[]} */
function grantLists(kind) {
  const localDatacenter = selectedName();
  /** @param {string} field @returns {GrantList} */
  const links = (field) => ({
    field,
    label: field,
    build: ({ name }) => name && { Name: name },
    suggestions: () => readList(`acl/${field.toLowerCase()}`).map(({ Name }) => Name),
  });
  return [
    links('Policies'),
    ...(kind === 'token' ? [links('Roles')] : []),
    {
      field: 'ServiceIdentities',
      label: 'Service identities',
      build: (entry) => entry.name && { ServiceName: entry.name, ...datacenterLimit(entry) },
      suggestions: completions('service'),
      datacenters: 'All datacenters',
    },
    {
      field: 'NodeIdentities',
      label: 'Node identities',
      build: ({ name, datacenters }) => name && { NodeName: name, Datacenter: datacenters.trim() || localDatacenter },
      suggestions: completions('node'),
      datacenters: localDatacenter,
    },
    {
      field: 'TemplatedPolicies',
      label: 'Templated policies',
      build: (entry) =>
        (entry.template || entry.name) && {
          TemplateName: entry.template,
          ...(entry.name && { TemplateVariables: { Name: entry.name } }),
          ...datacenterLimit(entry),
        },
      datacenters: 'All datacenters',
      templates: true,
    },
  ];
}

/** @param {any} item */
const itemLabel = (item) => item.Name || describeIdentity(item);

/** Moves the pending inputs of a list into its items. @param {GrantList} list @param {Entry} entry @param {any} values */
function addEntry({ field, build }, entry, values) {
  const item = build({ ...entry, name: entry.name.trim() });
  if (item && !values[field].some((/** @type {any} */ other) => itemLabel(other) === itemLabel(item))) values[field] = [...values[field], item];
  Object.assign(entry, { name: '', datacenters: '', template: '' });
}

/** @param {GrantList} list @param {Entry} entry @param {any} values */
function listField(list, entry, values) {
  const { field, label } = list;
  const add = () => addEntry(list, entry, values);
  /** @param {KeyboardEvent} e */
  const addOnEnter = (e) => {
    if (e.key !== 'Enter' || /** @type {Element} */ (e.target).tagName !== 'INPUT') return false;
    e.preventDefault(); // Enter would submit the form.
    add();
    return true;
  };
  /** @param {any} item */
  const chip = (item) => html`<li>${itemLabel(item)} <button type="button" class="plain" aria-label="Remove ${itemLabel(item)}"
    @click=${() => (values[field] = values[field].filter((/** @type {any} */ other) => other !== item))}>×</button></li>`;
  const templates = list.templates && Object.keys(read('acl/templated-policies', { now: true, still: true }).data || {});
  const datacenters = html`<input class="datacenters" aria-label="${label}: datacenters" placeholder=${list.datacenters} spellcheck="false"
    autocomplete="off" value=${entry.datacenters} @input=${typed((text) => (entry.datacenters = text))}>`;
  return html`<fieldset class="grant-list" name=${field}><legend>${label}</legend>
    ${values[field].length > 0 && html`<ul class="chips">${values[field].map(chip)}</ul>`}
    <div class="grant-entry" @keydown=${addOnEnter}>
      ${templates && choose('Template', entry.template, [['', 'Template'], ...templates], (template) => (entry.template = template))}
      <input aria-label="${label}: name" placeholder="Name" list="suggested-${field}" spellcheck="false" autocomplete="off"
        value=${entry.name} @input=${typed((name) => (entry.name = name))}>
      ${list.datacenters !== undefined && datacenters}
      <button type="button" aria-label="Add to ${label.toLowerCase()}" @click=${add}>Add</button>
    </div>
    <datalist id="suggested-${field}">${list.suggestions?.(entry.name).map((name) => html`<option value=${name}></option>`)}</datalist>
  </fieldset>`;
}

/** Returns the fields that the form edits. @param {'token' | 'role'} kind @param {GrantList[]} lists @param {any} stored @returns {any} */
const formFields = (kind, lists, stored) => ({
  ...(kind === 'role' ? { Name: stored?.Name || '' } : { Local: !!stored?.Local, ExpirationTTL: '' }),
  Description: stored?.Description || '',
  ...Object.fromEntries(lists.map(({ field }) => [field, stored?.[field] || []])),
});

/** Returns the items of `list` that `other` lacks. A policy or role keeps its ID when it is renamed. @param {any[]} list @param {any[]} other */
const without = (list, other) => list.filter((a) => !other.some((b) => (a.ID && b.ID ? a.ID === b.ID : itemLabel(a) === itemLabel(b))));

/**
 * Applies the user's edits to the fields that another client has saved. In a list, only the user's additions and removals
 * apply, so that a revoked grant stays revoked. Returns a description of each change of the other client.
 * @param {GrantList[]} lists @param {any} original @param {any} current @param {any} values the inputs, which are updated
 */
function mergeEdits(lists, original, current, values) {
  return Object.keys(changedFields(original, current)).map((field) => {
    const [before, theirs, mine] = [original[field], current[field], values[field]];
    const list = lists.find((candidate) => candidate.field === field);
    if (!list) {
      if (mine === before) values[field] = theirs;
      return `${field}: changed to “${theirs}”`;
    }
    values[field] = [...without(theirs, without(before, mine)), ...without(without(mine, before), theirs)];
    const changes = [...without(before, theirs).map((item) => `removed ${itemLabel(item)}`), ...without(theirs, before).map((item) => `added ${itemLabel(item)}`)];
    return `${list.label}: ${changes.join(', ') || 'renamed or reordered'}`;
  });
}

/** @param {string} kind @param {string[]} changes */
const conflictBanner = (kind, changes) => html`<div class="banner warns conflict" role="alert">${sign('warning', true)}<div>
  <p><b>Not saved: another client modified this ${kind} while you were editing.</b></p>
  <ul>${changes.map((change) => html`<li>${change}</li>`)}</ul>
  <p>The form combines these changes with yours. Review it, and save again.</p>
</div></div>`;

/**
 * Renders the form.
 * @param {'token' | 'role'} kind @param {any} stored the object to edit, or null to create one
 * @param {(saved: any) => void} done receives the saved object
 */
export function aclForm(kind, stored, done) {
  const lists = grantLists(kind);
  const form = own(`edit ${kind}`, () => {
    const original = formFields(kind, lists, stored);
    const entries = lists.map(() => ({ name: '', datacenters: '', template: '' }));
    return { original, values: { ...original }, entries, error: '', conflict: /** @type {string[]} */ ([]) };
  });
  const { values } = form;
  const save = async () => {
    lists.forEach((list, i) => addEntry(list, form.entries[i], values)); // A name that was typed but not added is not lost.
    const fields = changedFields(form.original, values);
    if (fields.ExpirationTTL) {
      const ttl = parseDuration(values.ExpirationTTL);
      if (!ttl) {
        form.error = `The expiration TTL “${values.ExpirationTTL}” is invalid. Use a duration such as 30m, 8h or 7d.`;
        return;
      }
      fields.ExpirationTTL = `${ttl / SECOND}s`; // The API has no unit for days.
    }
    const response = await (stored ? updateFields(kind, stored.AccessorID || stored.ID, fields, form.original) : request('PUT', `acl/${kind}`, fields));
    Object.assign(form, { error: response.error?.Message || '', conflict: [] });
    if (response.status === CONFLICT && response.body) {
      const current = formFields(kind, lists, response.body);
      Object.assign(form, { conflict: mergeEdits(lists, form.original, current, values), original: current, error: '' });
    }
    if (response.status === 200) done(response.body);
    stir();
    draw();
  };
  const creationOptions = () => html`${textField('Expiration TTL', values.ExpirationTTL, (ttl) => (values.ExpirationTTL = ttl), {
      placeholder: 'For example 8h; empty for no expiration',
    })}
    <label class="check"><input type="checkbox" checked=${values.Local} @change=${(/** @type {any} */ e) => (values.Local = e.target.checked)}> Local token</label>`;
  const blocked = writeBlocked('acl');
  return html`<form class="acl-form" @submit=${submit(save)}>
    ${kind === 'role' && textField('Name', values.Name, (name) => (values.Name = name), { required: true, autofocus: true })}
    ${textField('Description', values.Description, (description) => (values.Description = description), { autofocus: kind === 'token' })}
    ${lists.map((list, i) => listField(list, form.entries[i], values))}
    ${kind === 'token' && !stored && creationOptions()}
    ${form.conflict.length > 0 && conflictBanner(kind, form.conflict)}
    ${form.error && html`<p class="bad" role="alert">${form.error}</p>`}
    <footer>${cancel()}<button class="main" disabled=${!!blocked} data-tip=${blocked}>${stored ? 'Save' : 'Create'}</button></footer>
  </form>`;
}
