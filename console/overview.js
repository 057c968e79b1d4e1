/** The first screen. Without a click it says who needs somebody, since when, why, and who is hurt. */

import { lastContact, serverName, serverRows, serverStatus } from './cluster.js';
import { events } from './events.js';
import { asked, datacenter, go, serverUrl, to } from './place.js';
import { hasAcls, read } from './server.js';
import { age, crowd, of, sign, STATES, strip } from './signs.js';
import { problemCount, problems } from './status.js';
import { heads } from './table.js';
import { accessNote, lookupScope, trouble } from './talk.js';
import { amount, clock, count, names, past } from './time.js';
import { each, html } from './view.js';

/** @param {string} name */
const service = (name) => html`<a href=${to(['service', name])}>${name}</a>`;

/**
 * Counts the listed services with a failing instance, and those that only have a warning or flap. The list has the worst
 * services, so the omitted ones are no worse than any listed one.
 * @param {any} o a response of x/overview, or undefined
 */
export function serviceCounts(o) {
  const { Needs = [], NeedsTotal = 0 } = o || {};
  const withState = (/** @type {string} */ state) => Needs.filter((/** @type {any} */ n) => n.State === state).length;
  const warnings = withState('warning') && withState('warning') + NeedsTotal - Needs.length;
  return { unhealthy: NeedsTotal - withState('passing') - warnings, warnings };
}

/** A sentence that answers, and one that says where to begin. @param {any} o @returns {[string, unknown]} */
function headline({ Needs, NeedsTotal, Last, UnhealthyNodesTotal }) {
  const bad = Needs.filter((/** @type {any} */ n) => n.State !== 'passing');
  if (!bad.length) {
    const last = !past() && Last?.Service && html`The most recent incident affected ${service(Last.Service)} and ended at ${clock(Last.Ended)}.`;
    const others = problemCount() ? `, ${count(problemCount(), 'problem')}` : '';
    return [`No unhealthy services${UnhealthyNodesTotal ? `, ${count(UnhealthyNodesTotal, 'unhealthy node')}` : ''}${others}`, last];
  }
  /** Counts the direct and indirect dependents that no zone or host explains. @param {any} n @returns {number} */
  const after = (n) => bad
    .filter((/** @type {any} */ m) => m.Cause?.Service === n.Service)
    .reduce((/** @type {number} */ sum, /** @type {any} */ m) => sum + (m.Group ? 0 : 1) + after(m), 0);
  const root = bad.find(after);
  const { unhealthy, warnings } = serviceCounts({ Needs, NeedsTotal });
  const title = [unhealthy && count(unhealthy, 'unhealthy service'), warnings && `${count(warnings, 'service')} with a warning`].filter(Boolean).join(', ');
  const hurt = root && count(after(root), 'dependent service');
  if (!root) return [title, null];
  // A dependent can lose an instance before its dependency does.
  const isFirst = !bad.some((/** @type {any} */ m) => m.Cause?.Service === root.Service && Date.parse(m.Since) < Date.parse(root.Since));
  if (!isFirst) return [title, html`${service(root.Service)} failed at ${clock(root.Since)}, and is the likely cause for ${hurt}.`];
  return [title, html`${service(root.Service)} failed first${root.Since && `, at ${clock(root.Since)}`}; ${hurt} failed afterward.`];
}

/** Names the services that are red under "All services", but are not listed during their grace period. @param {any} o */
function gracePeriodNote({ Needs = [], NeedsTotal, Roll = [] }) {
  const listed = new Set(Needs.map((/** @type {any} */ n) => n.Service));
  const waiting = /** @type {[string, number][]} */ (Roll)
    .filter(([name, state]) => ['critical', 'away'].includes(STATES[state]) && !listed.has(name))
    .map(([name]) => name);
  return NeedsTotal === Needs.length && waiting.length > 0 && html`<p class="hint grace-period">Not listed yet: ${
    names(waiting.slice(0, 3), waiting.length)}. A service that still has healthy instances is listed after 30 seconds of failure.</p>`;
}

/** @type {import('./table.js').Column[]} */
const columns = [
  { sort: 'Service', title: 'Service', cell: () => '' },
  { sort: 'Healthy', title: 'Healthy', number: true, cell: () => '' },
  { hide: 's', cell: () => '' },
  { sort: 'Since', title: 'Since', number: true, cell: () => '' },
  { sort: 'Why', title: 'Reason', cell: () => '' },
  { sort: 'Readers', title: 'Affected consumers', cell: () => '' },
];
/** As the server ranks them, causes before what they caused; by a column they are flat. @param {any[]} needs */
function sorted(needs) {
  const sort = asked('sort');
  if (!sort) return needs;
  const k = sort.replace('-', '');
  const way = sort[0] === '-' ? -1 : 1;
  /** @param {any} a @param {any} b */
  const by = (a, b) => way * (typeof a[k] === 'number' ? a[k] - b[k] : String(a[k]).localeCompare(String(b[k])));
  return needs.map((n) => ({ ...n, Cause: null })).sort(by);
}

/** @param {any} n @param {import('./talk.js').Lookups} [lookups] */
function need(n, lookups) {
  const readers = n.Readers || 0;
  const hurt = readers
    ? names((n.ReaderNames || []).slice(0, readers > 3 ? 2 : 3), readers)
    : html`<span class="dim">${lookups?.Available === false ? 'unknown' : 'no lookups seen'}</span>`;
  const routes = n.Routes > 0 && html`<span class="dim">, ${count(n.Routes, 'route').replace(' ', '\u00a0')}</span>`;
  /** @param {MouseEvent} e */
  const open = (e) => void (/** @type {Element} */ (e.target).closest('a') || go(['service', n.Service]));
  return html`<tr class=${n.Cause?.Service ? 'after' : ''} @click=${open}>
    <td><div class="who">${sign(n.State)}<a data-row href=${to(['service', n.Service])}>${n.Service}</a></div></td>
    <td class="number">${of(n.Healthy, n.Total)}</td>
    <td class="not-s">${strip(n.Marks || '', 64)}</td>
    <td class="number since">${age(n.Since, { both: true })}</td>
    <td class="why"><span class="few-lines" data-tip=${n.Why}>${n.Why}</span>${n.Notes && html` <a href=${to(['keys', n.Notes])}>Runbook</a>`}</td>
    <td class="hurt">${hurt}${routes}</td>
  </tr>`;
}
/**
 * Renders the services that no zone or host explains, below their failed dependencies. Such a dependency is included even
 * if it belongs to a group.
 * @param {any[]} needs each cause precedes its dependents @param {import('./talk.js').Lookups} [lookups]
 */
function ungrouped(needs, lookups) {
  const causes = new Set();
  /** @type {any[]} */
  const rows = [];
  for (const n of [...needs].reverse()) {
    if (n.Group && !causes.has(n.Service)) continue;
    causes.add(n.Cause?.Service);
    rows.unshift(n);
  }
  return rows.length > 0 && html`<table class="needs" aria-label="Unhealthy services">
    <colgroup><col class="w-name"><col class="w-of"><col class="w-strip not-s"><col class="w-since"><col><col class="w-hurt"></colgroup>
    ${heads(columns)}
    <tbody>${each(sorted(rows), (n) => n.Service, (n) => need(n, lookups))}</tbody>
  </table>`;
}
/** @param {any[]} needs @param {number} total @param {import('./talk.js').Lookups} [lookups] */
const needed = (needs, total = 0, lookups) => html`${ungrouped(needs, lookups)}
  ${lookupScope(lookups)}
  ${total > needs.length && html`<p class="hint">and ${count(total - needs.length, 'more service')}: <a href=${to(['services'], { state: 'bad' })}>show all</a></p>`}
  <p class="hint not-s"><kbd>J</kbd> <kbd>K</kbd> select, <kbd>Enter</kbd> open, <kbd>E</kbd> explain</p>`;

const NODES_MAX = 10;
const GROUP_SERVICES_MAX = 6;
/** @type {Record<string, (name: string) => unknown>} */
const TITLES = {
  zone: (name) => html`Zone <a href=${to(['zone', name])}>${name}</a>`,
  node: (name) => html`Node <a href=${to(['node', name])}>${name}</a>`,
  address: (name) => html`Host <a href=${to(['host', name])}>${name}</a>`,
};

/** @typedef {{ kind: string, name: string, services: any[], nodes: any[] }} Group */

/** @param {any[]} services @param {any[]} nodes */
function groupsOf(services, nodes) {
  /** @type {Map<string, Group>} */
  const groups = new Map();
  /** @param {string} kind @param {string} name */
  const groupFor = (kind, name) => {
    const group = groups.get(`${kind} ${name}`) || { kind, name, services: [], nodes: [] };
    groups.set(`${kind} ${name}`, group);
    return group;
  };
  for (const service of services) if (service.Group) groupFor(service.Group.Kind, service.Group.Name).services.push(service);
  for (const node of nodes) (groups.get(`zone ${node.Zone}`) || groupFor('node', node.Node)).nodes.push(node);
  return [...groups.values()].sort((a, b) => b.services.length - a.services.length);
}

/** @param {any} service */
const serviceItem = (service) => html`<li><a data-row href=${to(['service', service.Service])}>${service.Service}</a>${' '}
  <span class=${service.Healthy ? 'dim' : 'bad'}>${amount(service.Healthy)}/${amount(service.Total)}</span></li>`;

/** Renders the services with the smallest healthy share, and the number of the others. @param {any[]} services */
function serviceItems(services) {
  const shown = [...services].sort((a, b) => a.Healthy / a.Total - b.Healthy / b.Total).slice(0, GROUP_SERVICES_MAX);
  const rest = services.length - shown.length;
  return html`<ul class="chips">${each(shown, (service) => service.Service, serviceItem)}${
    rest > 0 && html`<li><a href=${to(['services'], { state: 'bad' })}>and ${count(rest, 'more service')}</a></li>`}</ul>`;
}

/** @param {Group} group @param {boolean} isPartial the list of services is cut @param {boolean} isFiltered ACLs can hide instances */
function groupRow(group, isPartial, isFiltered) {
  const { kind, services, nodes } = group;
  const [first] = (nodes.length ? [...nodes] : [...services]).sort((a, b) => (a.Since || '').localeCompare(b.Since || ''));
  const unavailable = services.filter((service) => !service.Healthy).length;
  const nodeNames = kind === 'zone' && nodes.length > 0 && `${names(nodes.slice(0, 3).map((node) => node.Node), nodes.length)}: `;
  const impact = services.length > 0 && html`<p class="dim">Affects ${isPartial && 'at least '}${count(services.length, 'service')}${
    unavailable > 0 && html`, <b class="bad">${amount(unavailable)} without a healthy instance</b>`}:</p>
    ${serviceItems(services)}`;
  // Only the check of a node proves a failure regardless of the hidden instances.
  const isUncertain = isFiltered && (kind === 'zone' || !nodes.length);
  const scope = isUncertain && html`<p class="dim">This row covers only the instances that your token can read. The rest of the ${
    kind === 'zone' ? 'zone' : 'host'} may be healthy.</p>`;
  return html`<tr>
    <td><div class="who">${sign(services.length ? 'critical' : first.State)}<b>${TITLES[kind](group.name)}${isUncertain && ' (visible instances)'}</b></div></td>
    <td class="number since not-s">${age(first.Since, { both: true })}</td>
    <td><span class="few-lines" data-tip=${first.Why}>${nodeNames}${first.Why}</span>${scope}${impact}</td>
  </tr>`;
}

/** @param {any} o */
function failureGroups(o) {
  const { Needs: services = [], UnhealthyNodes: nodes = [] } = o;
  const shown = groupsOf(services, nodes).filter((group, i) => group.services.length > 0 || i < NODES_MAX);
  const hidden = o.UnhealthyNodesTotal - shown.reduce((sum, group) => sum + group.nodes.length, 0);
  return shown.length > 0 && html`<div class="failure-groups">
    <table aria-label="Unhealthy hosts and zones">
      <colgroup><col class="w-group"><col class="w-since not-s"><col></colgroup>
      <thead><tr><th scope="col">Host or zone</th><th scope="col" class="number not-s">Since</th><th scope="col">Reason</th></tr></thead>
      <tbody>${each(shown, (group) => `${group.kind} ${group.name}`, (group) => groupRow(group, services.length < o.NeedsTotal, o.Access === 'partial'))}</tbody>
    </table>
    ${hidden > 0 && html`<p class="hint">and ${count(hidden, 'more node')}: <a href=${to(['nodes'], { state: 'bad' })}>show all</a></p>`}
  </div>`;
}

// ---- servers and gateways ----

function servers() {
  const { rows } = serverRows();
  /** @param {import('./cluster.js').ServerRow} server */
  const row = (server) => html`<tr>
    <td>${serverName(server)}</td><td>${serverStatus(server)}</td><td class="number">${lastContact(server)}</td>
  </tr>`;
  return html`<table aria-label="Servers">
    <colgroup><col><col class="w-has"><col class="w-team"></colgroup>
    <thead><tr>
      <th scope="col"><a href=${to(['servers'])}>Servers</a></th><th scope="col">Status</th><th scope="col" class="number">Last contact</th>
    </tr></thead>
    <tbody>${each(rows, (server) => server.Address, row)}</tbody>
  </table>`;
}
function gateways() {
  const { data } = read('x/gateways');
  if (!Array.isArray(data) || !data.length) return null;
  const late = data.filter((g) => g.State !== 'current');
  const rest = data.length - late.length;
  /** @param {any} g */
  const row = (g) => html`<tr>
    <td>${sign('warning')} <a href=${to(['routes'])}>${g.Name}</a> <span class="dim">${g.Kind}</span>
      <div class="under">${g.Error}</div></td>
    <td class="number">${g.State}</td>
  </tr>`;
  return html`<table aria-label="Gateways">
    <colgroup><col><col class="w-has"></colgroup>
    <thead><tr><th scope="col">Gateways</th><th scope="col" class="number">Configuration</th></tr></thead>
    <tbody>${each(late, (g) => g.Name, row)}${
      rest > 0 && html`<tr><td>${sign('passing')} ${count(rest, late.length ? 'other gateway' : 'gateway')}</td><td class="number">up to date</td></tr>`
    }</tbody>
  </table>`;
}

// ---- the screen ----

const example = () => html`<p class="lead">Register a service from a terminal.</p>
  <pre>curl -X PUT ${hasAcls() && '-H "X-Consul-Token: TOKEN" '}${serverUrl}/v1/agent/service/register -d '{
  "Name": "web", "Port": 8080,
  "Check": {"HTTP": "http://127.0.0.1:8080/", "Interval": "2s"}}'</pre>`;
const nothing = () => html`<div class="start">
  <h1>No services are registered.</h1>
  ${problems()}
  ${!datacenter() && example()}
  ${servers()}
</div>`;

/** @param {any} f */
function figures(f) {
  const told = [
    f?.WriteP99Ms > 0 && `Write latency (p99): ${f.WriteP99Ms.toFixed(1)} ms.`,
    f?.ChangeToGatewayP99Ms > 0 && `Gateway notification latency (p99): ${f.ChangeToGatewayP99Ms.toFixed(1)} ms.`,
    f?.ChecksPerSecond >= 1 && `Checks per second: ${amount(Math.round(f.ChecksPerSecond))}.`,
  ].filter(Boolean);
  return told.length > 0 && html`<p class="figures dim">${told.join(' ')}</p>`;
}

export function overview() {
  const { data: o, error } = read('x/overview');
  if (!o) return error ? html`<h1>The overview is unavailable.</h1>${trouble(error)}${problems()}` : html`<h1 class="waits"> </h1>`;
  if (error || o.Access === 'none') {
    const readsKeys = read('kv/?keys&separator=/').data?.length > 0;
    const advice = readsKeys ? html`<p class="lead">You can read keys in <a href=${to(['keys'])}>Key/Value</a>.</p>${accessNote(o)}` : trouble(error) || accessNote(o);
    return html`<h1>You cannot read any service.</h1>${advice}${problems()}`;
  }
  const onlyServers = !o.Services || (o.Services === 1 && o.Roll?.[0]?.[0] === 'consul');
  const limited = accessNote(o);
  if (onlyServers && !limited && !o.NeedsTotal && !o.UnhealthyNodesTotal) return nothing();
  const needs = o.Needs || [];
  const tidy = (!needs.length && !past() && o.Tidy) || [];
  const [title, more] = headline({ ...o, Needs: needs });
  return html`<div class="over">
    <div>
      <div class="head"><h1>${title}</h1>${more && html`<p class="lead">${more}</p>`}${limited}</div>
      ${problems()}
      ${problemCount() > 0 && needs.length > 0 && html`<h2>${serviceCounts(o).unhealthy ? 'Unhealthy services' : 'Services with a warning'}</h2>`}
      ${failureGroups(o)}
      ${needs.length > 0 && needed(needs, o.NeedsTotal, o.Lookups)}
      ${gracePeriodNote(o)}
      <section>
        <h2><a href=${to(['services'])}>All services</a> <span class="dim">${count(o.Services, 'service')} by severity, ${count(o.Instances, 'instance')}</span></h2>
        ${crowd(o.Roll || [], o.Services, (name) => go(['service', name]))}
      </section>
      <section class="pair">${servers()}${gateways()}</section>
      ${
        tidy.length > 0 &&
        html`<section><h2>Recommendations</h2><ul class="tidy">${tidy.map(
          (/** @type {any} */ t) => html`<li><a href=${to(t.Go, t.Query)}>${t.Text}</a></li>`,
        )}</ul></section>`
      }
      ${figures(o.Figures)}
    </div>
    <aside><h2>${past() ? 'Preceding' : 'Recent'} events</h2>${events(26)}</aside>
  </div>`;
}
/** Returns the count of listed services for the title of the window, or ''. */
export function alarms() {
  const { unhealthy, warnings } = serviceCounts(read('x/overview', { now: true }).data);
  if (unhealthy) return `${unhealthy} unhealthy`;
  return warnings ? `${warnings} with a warning` : '';
}
