/** The routes that gateways serve: which one takes a request, who has it, and what is in conflict. */

import { asked, set, to } from './place.js';
import { read } from './server.js';
import { age, of, sign, strip } from './signs.js';
import { describeSplit, splitList, splitOf } from './splits.js';
import { table } from './table.js';
import { firstItems, mayBeHidden, typed } from './talk.js';
import { count, names } from './time.js';
import { html } from './view.js';

const ISSUES_MAX = 10;
/** The verdict searches this many routes of one service for its gateways. */
const SERVICE_ROUTES_MAX = 1000;
const FAILURE_RESPONSE = 'Gateways return 503 (502 in nginx).';

/** "POST https://shop.example/v1/payments", as people paste it. @param {string} text */
function parse(text) {
  const [, method = 'GET', host = '', path = ''] =
    text.trim().match(/^(?:([A-Za-z]+)\s+)?(?:https?:\/\/)?([^/\s]*)(\/[^?#\s]*)?/) || [];
  return { method: method.toUpperCase(), host, path: path || (host && '/') };
}
/** Returns a route's path as the CLI prints it: "/files/*" for a prefix and "~/v[12]" for a regular expression. @param {any} route */
export const routePath = (route) => `${route.Match === 'regex' ? '~' : ''}${route.Path}${route.Match === 'prefix' ? '*' : ''}`;
/** @param {any} r */
const pattern = (r) => html`<span class="path">${r.Hosts?.length > 0 && html`<span class="dim">${r.Hosts.join(', ')}</span> `}${routePath(r)
  .split(/(\{[^}]*\}|\*)/)
  .map((part, i) => (i % 2 ? html`<i>${part}</i>` : part))}</span>`;
/** @param {any} r @param {any[]} all */
const without = (r, all) => all.filter((g) => !(r.Gateways || []).includes(g.Name)).map((g) => g.Name);
/** @param {string[]} late the gateways that lack the route */
const appliedText = (late) => (late.length ? `Not applied on ${names(late.slice(0, 8), late.length)}` : 'Applied on all gateways');
/** @param {any} r @param {any[]} all */
function spread(r, all) {
  if (!all.length) return html`<span class="dim">–</span>`;
  const late = without(r, all);
  const states = '1'.repeat(late.length) + '0'.repeat(all.length - late.length);
  return html`<span class="has" data-tip=${appliedText(late)}>${strip(states, 40)} ${of(all.length - late.length, all.length)}</span>`;
}
/** @param {any} r */
const owner = (r) => html`<a href=${to(['service', r.Service])}>${r.Service}</a>`;

/** @returns {{ Service: string, Where: string, Error: string }[]} */
function routeErrors() {
  const { data } = read('routes/errors');
  return Array.isArray(data) ? data : [];
}
/** Returns the reason why a route waits for the claim of another service, or undefined. @param {any} route */
const waitingReason = (route) => routeErrors().find((e) => e.Service === route.Service && e.Where === `waiting route ${route.ID}`)?.Error;
/** Returns the label of a route that waits or is disabled. @param {any} route */
export function unservedLabel(route) {
  const reason = (route.Enabled === false || route.Closed) && waitingReason(route);
  if (reason) return html` <b class="bad" data-tip=${reason}>waiting</b>`;
  return route.Enabled === false && !route.Closed && html` <span class="dim">disabled</span>`;
}

/** Describes the instances of a route to which a split applies. @param {import('./splits.js').Split} split @param {number} serving */
function splitVerdict(split, serving) {
  if (!split.Splits.length) return html`<b class="bad">The traffic split is invalid, so gateways keep their last configuration.</b>`;
  const requested = `the traffic split (${describeSplit(split.Splits)})`;
  if (!serving) return html`<b class="bad">No healthy instance has a share of ${requested}. ${FAILURE_RESPONSE}</b>`;
  return `With ${requested}, ${count(serving, 'instance receives', 'instances receive')} requests.`;
}
/** Says which gateways have applied a route. Only x/list/routes has that information. @param {any} route @param {any[]} all */
function gatewayVerdict(route, all) {
  const { data } = read(all.length > 0 && `x/list/routes?service=${encodeURIComponent(route.Service)}&limit=${SERVICE_ROUTES_MAX}`);
  const row = data?.Rows?.find((/** @type {any} */ candidate) => candidate.ID === route.ID);
  return row && `${appliedText(without(row, all))}.`;
}
/** @param {ReturnType<typeof parse>} u @param {any} m @param {any[]} all */
function verdict(u, m, all) {
  const r = m.Route;
  const asks = html`<b>${u.method} ${u.host}${u.path}</b>`;
  if (!r) {
    return html`<div class="verdict"><p>${sign('warning')} No route matches ${asks}. Gateways return 404. ${m.Reason}</p>${(m.Nearly || []).map(
      (/** @type {any} */ n) => html`<p class="dim">${pattern(n)} of ${owner(n)} does not match: ${waitingReason(n) || n.Because}.</p>`,
    )}${mayBeHidden('some routes')}</div>`;
  }
  if (r.Closed) {
    return html`<div class="verdict"><p>${sign('critical')} Gateways deny ${asks}. The route ${pattern(r)} of ${owner(r)} is closed${
      waitingReason(r) ? `: ${waitingReason(r)}` : ', because its restriction cannot be applied'}.</p>
      <p class="dim">${gatewayVerdict(r, all)}</p></div>`;
  }
  const able = m.Instances.length;
  const healthy = able
    ? m.Reason
      ? `${m.Reason} ${count(able, 'instance receives', 'instances receive')} requests.`
      : `${count(able, 'healthy instance receives', 'healthy instances receive')} requests.`
    : html`<b class="bad">${m.Reason || `The ${r.Subset ? `subset ${r.Subset}` : 'service'} has no healthy instances.`} ${FAILURE_RESPONSE}</b>`;
  const split = !r.Subset && !m.Reason && splitOf(r.Service);
  const login = r.Auth && r.Auth !== 'none' && `The route requires authentication${r.Scopes?.length ? ` (scopes: ${r.Scopes.join(', ')})` : ''}. `;
  const next = m.Next?.[0];
  return html`<div class="verdict">
    <p>${sign(!able ? 'critical' : m.Reason ? 'warning' : 'passing')} ${asks} is sent to ${owner(r)} by the route ${pattern(r)}. ${split ? splitVerdict(split, able) : healthy}</p>
    <p class="dim">${login}${gatewayVerdict(r, all)}${next && html` Next match: ${pattern(next)} of ${owner(next)}.`}</p>
  </div>`;
}
/** @param {any[]} all */
function which(all) {
  const text = asked('url');
  const u = parse(text);
  const { data, error } = read(u.path && `routes/match?${new URLSearchParams(u)}`);
  return html`<section class="which">
    <div><label for="url">Test a request</label>
      <input id="url" spellcheck="false" autocomplete="off" placeholder="POST https://shop.example/v1/payments" value=${text}
        @input=${typed((v) => set({ url: v }))}></div>
    ${u.path && (data ? verdict(u, data, all) : error && html`<p class="verdict">${error.Message}</p>`)}
  </section>`;
}
/** What is wrong with routes, each in a sentence. @param {any[]} all */
function issues(all) {
  const conflicts = read('routes/conflicts').data;
  /** @param {any} c */
  const conflict = (c) => html`${pattern(c.Serves)} is published by ${owner(c.Serves)} and by ${owner(c.Hidden[0])}. <b>${c.Serves.Service}</b> receives all requests because of its name. Remove one of the routes, or pin the other.`;
  const lines = [
    ...(Array.isArray(conflicts) ? conflicts.filter((c) => c.Serves && !c.Reason && c.Hidden?.length) : []).map(conflict),
    ...routeErrors().map((e) => html`${e.Service && html`${owner(e)}: `}${e.Where} cannot be used: ${e.Error}`),
    ...all.filter((g) => g.Error).map((g) => html`Gateway <b>${g.Name}</b> (configuration ${age(g.Synced)} old) ${g.Error}`),
  ];
  const { shown, note } = firstItems('route issues', lines, ISSUES_MAX, 'problem');
  return lines.length > 0 && html`<section class="issues">${shown.map((l) => html`<p>${sign('warning')}<span>${l}</span></p>`)}${note}</section>`;
}

export function routes() {
  const known = read('x/gateways').data;
  const all = Array.isArray(known) ? known : [];
  return html`<div class="head"><h1>Routes</h1></div>${which(all)}${issues(all)}${splitList()}${table({
    url: 'x/list/routes',
    what: 'route',
    find: 'Filter by path, service or “conflict”',
    key: (r) => `${r.Service} ${r.ID} ${routePath(r)}`,
    empty: 'No routes are published.',
    columns: [
      { sort: 'Order', title: 'Order', width: 'w-last', number: true, hide: 's', cell: (r) => html`<span class="dim">${r.Order}</span>` },
      {
        sort: 'Methods',
        title: 'Method',
        width: 'w-method',
        hide: 's',
        cell: (r) => (r.Methods || []).join(' ') || html`<span class="dim">any</span>`,
      },
      {
        sort: 'Path',
        title: 'Path',
        cell: (r) => html`${pattern(r)}${unservedLabel(r)}${r.Conflict && html` ${sign('warning')}`}`,
        more: (r) => `${(r.Methods || []).join(' ')} ${r.Service}`,
      },
      { sort: 'Service', title: 'Service', width: 'w-group', hide: 's', cell: (r) => html`${sign(r.State)} ${owner(r)}` },
      // Both numbers are those of the service.
      { sort: 'Healthy', title: 'Healthy', width: 'w-of', number: true, cell: (r) => of(r.Healthy, r.Total) },
      {
        sort: 'Auth',
        title: 'Auth',
        width: 'w-method',
        hide: 'm',
        cell: (r) => (r.Closed ? html`<b class="bad">closed</b>` : !r.Auth || r.Auth === 'none' ? html`<span class="dim">none</span>` : r.Auth),
      },
      { title: 'Gateways', width: 'w-has', hide: 's', number: true, cell: (r) => spread(r, all) },
      { sort: 'Changed', title: 'Modified', width: 'w-age', number: true, hide: 'm', cell: (r) => age(r.Changed) },
    ],
  })}`;
}
