/** Shows the permissions of a token, role or policy. The server's authorizer computes them: this file interprets no rule. */

import { asked, set, to } from '../place.js';
import { UNNAMED_RESOURCES } from './rules.js';
import { read } from '../server.js';
import { sign } from '../signs.js';
import { choose, copy, facts, trouble, typed } from '../talk.js';
import { names } from '../time.js';
import { html } from '../view.js';

const ACCESS_LABELS = { write: 'Write access', list: 'List access', read: 'Read access', deny: 'Denied' };
/** @type {Record<string, string>} */
const RESOURCE_LABELS = {
  acl: 'ACLs',
  operator: 'cluster operations',
  keyring: 'cluster encryption key',
  mesh: 'mesh',
  peering: 'peering',
  query: 'prepared queries',
  identity: 'identities',
};
const TESTABLE_RESOURCES = ['key', 'service', 'node', 'session', 'event', 'query', 'agent', 'operator', 'keyring', 'acl'];

/** Returns "all keys" or "services web, db…". @param {string} resource @param {any[]} rules */
function describeRules(resource, rules) {
  const label = RESOURCE_LABELS[resource] || `${resource}s`;
  if (UNNAMED_RESOURCES.includes(resource)) return html`<div>${label}</div>`;
  // A longer rule can be an exception to a rule of another level, so it is listed even beside "all".
  const specific = rules.filter((rule) => rule.Name || !rule.Prefix).map((rule) => (rule.Prefix ? `${rule.Name}…` : rule.Name || '""'));
  return html`${specific.length < rules.length && html`<div>all ${label}</div>`}${specific.length > 0 && html`<div>${label} ${specific.join(', ')}</div>`}`;
}

/** @param {any} source @param {string} datacenter */
function inactiveSource({ Kind, Name, Argument, Role, Datacenters }, datacenter) {
  const subject = [Kind.replace('-', ' '), Name, Argument, Role && `of the role ${Role}`].filter(Boolean).join(' ');
  const reason = Datacenters.length ? `: it is limited to ${names(Datacenters)}` : '';
  return `The ${subject} has no effect in ${datacenter}${reason}.`;
}

/**
 * Renders a response of x/permissions.
 * @param {any} summary @param {boolean} [withDefault] whether to state the default policy, which applies to tokens
 */
export function permissionSummary(summary, withDefault = false) {
  const rules = summary.Rules.filter((/** @type {any} */ rule) => rule.Effective);
  /** @type {[string, unknown][]} */
  const rows = Object.entries(ACCESS_LABELS).map(([access, label]) => {
    const ofLevel = rules.filter((/** @type {any} */ rule) => rule.Access === access);
    const resources = [...new Set(ofLevel.map((/** @type {any} */ rule) => rule.Resource))];
    const lines = resources.map((resource) => describeRules(resource, ofLevel.filter((/** @type {any} */ rule) => rule.Resource === resource)));
    return [label, lines.length > 0 && lines];
  });
  const grantsNothing = summary.Expired || summary.Error;
  if (withDefault && !grantsNothing) rows.push(['Default policy', summary.Default === 'allow' ? 'allow, except for ACLs' : 'deny']);
  const warnings = [
    summary.Expired && 'The token has expired and grants no permissions.',
    summary.Error && `A policy is invalid, so no permissions are granted: ${summary.Error}`,
    summary.Truncated && 'There are too many rules to list them all.',
    ...summary.Sources.filter((/** @type {any} */ source) => !source.Applies).map((/** @type {any} */ source) => inactiveSource(source, summary.Datacenter)),
  ];
  return html`<section class="permissions"><h3>Permissions in ${summary.Datacenter}</h3>
    ${facts(rows, 'may') || html`<p class="dim">No rules apply.</p>`}
    ${warnings.map((warning) => warning && html`<p>${sign('warning', true)}${warning}</p>`)}
  </section>`;
}

/** Reads and renders the permissions of a stored object. @param {'accessor' | 'role' | 'policy'} kind @param {string} id */
export function permissionsOf(kind, id) {
  const { data, error } = read(`x/permissions?${kind}=${encodeURIComponent(id)}`);
  return data ? permissionSummary(data, kind === 'accessor') : trouble(error);
}

/** @param {any} result a response of x/access */
function verdict({ Allowed, Rule, Policy, PolicyID, Needs }) {
  const source = PolicyID === undefined && Policy ? html`<a href=${to(['access'], { policy: Policy })}>${Policy}</a>` : Policy;
  return html`<div class="verdict">
    <p>${sign(Allowed ? 'passing' : 'critical', true)} <b>${Allowed ? 'Allowed' : 'Denied'}</b>${Rule ? html` by ${source}:` : ' by the default policy: no rule matches.'}</p>
    ${Rule && html`<pre>${Rule}</pre>`}
    ${Needs && html`<p>Narrowest rule that grants this access:</p><pre>${copy(Needs)}</pre>`}
  </div>`;
}

/** Renders the form that tests one permission of a token. Its fields are URL parameters. @param {string} accessor */
export function permissionTest(accessor) {
  const resource = asked('res') || 'key';
  const access = asked('may') || 'write';
  const named = !UNNAMED_RESOURCES.includes(resource);
  const name = named ? asked('name') : '';
  const { data, error } = read((name || !named) && `x/access?${new URLSearchParams({ accessor, resource, access, name })}`);
  const suggestions = read(named && `x/complete?${new URLSearchParams({ resource, q: name })}`).data;
  const nameField = html`<input list="names" spellcheck="false" autocomplete="off" aria-label="Resource name" placeholder="Resource name"
    value=${name} @input=${typed((value) => set({ name: value }))}>`;
  return html`<div class="question-box">
    <p>Test a permission: ${choose('Access level', access, ['read', 'write'], (may) => set({ may }))} ${choose('Resource type', resource, TESTABLE_RESOURCES, (res) => set({ res }))}</p>
    ${named && nameField}
    <datalist id="names">${(Array.isArray(suggestions) ? suggestions : []).map((value) => html`<option value=${value}></option>`)}</datalist>
    ${data ? verdict(data) : error && html`<p class="dim">${error.Message}</p>`}
  </div>`;
}
