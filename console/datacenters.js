/** Several datacenters: the switch in the header, the overview of all of them, and the banner of an unreachable one. */

import { describeDataAge } from './cluster.js';
import { serviceCounts } from './overview.js';
import { datacenter, go, to } from './place.js';
import { datacenterFailure, datacenterNames, hasAcls, link, read } from './server.js';
import { of, sign } from './signs.js';
import { choose } from './talk.js';
import { amount, count, SECOND } from './time.js';
import { each, html } from './view.js';

/** Returns the name of the selected datacenter. */
export const selectedName = () => datacenter() || datacenterNames()[0] || '';
/** Returns the value of `dc` in the address of a page. It is empty for the local datacenter. @param {string} name */
const parameterOf = (name) => (name === datacenterNames()[0] ? '' : name);

/** Returns the name of the datacenter, which is a menu if there are others. */
export function datacenterSwitch() {
  const known = datacenterNames();
  const options = [...new Set([...known, selectedName()])];
  if (options.length < 2) return html`<span class="site">${known[0]}</span>`;
  return html`<span class="switch">${choose('Datacenter', selectedName(), options, (name) => go([''], { dc: parameterOf(name) }))}</span>`;
}

/** Returns the banner for a selected datacenter that does not respond, or null. */
export function datacenterBanner() {
  if (!datacenterFailure) return null;
  return html`<div class="banner warns outage">${sign('warning', true)}<p><b role="alert">The datacenter ${datacenter()} is unavailable.</b>
    ${' '}${datacenterFailure}. ${describeDataAge()} <a href=${to(['datacenters'], { dc: '' })}>View datacenters</a></p></div>`;
}

/** @param {string} path @param {string} name */
const readIn = (path, name) => read(`${path}?dc=${encodeURIComponent(name)}`, { now: true, remote: true });
const unknown = () => html`<span class="dim">–</span>`;

/** Returns the median round-trip time to the servers of a datacenter. @param {string} name */
function roundTrip(name) {
  const all = read('coordinate/datacenters', { now: true }).data || [];
  const servers = all.find((/** @type {any} */ entry) => entry.Datacenter === name)?.Coordinates || [];
  const times = servers.map((/** @type {any} */ server) => server.Coord.Height * SECOND).sort((/** @type {number} */ a, /** @type {number} */ b) => a - b);
  return times.length ? `${times[Math.floor((times.length - 1) / 2)].toFixed(1)} ms` : unknown();
}

/** @param {string} name */
function aclReplication(name) {
  const state = readIn('acl/replication', name).data;
  if (!state) return unknown();
  if (!state.Enabled) return 'Primary';
  const failing = state.LastErrorMessage && state.LastError >= state.LastSuccess;
  if (failing) return html`<span class="bad">Failing: ${state.LastErrorMessage}</span>`;
  return state.Running ? `From ${state.SourceDatacenter}` : 'Not running';
}

/** Returns the icon and the label of a datacenter's status. @param {{ data?: any, error?: import('./server.js').Trouble }} cluster @param {any} overview */
function statusOf({ data, error }, overview) {
  if (error && link.up) return { state: 'critical', status: html`<span class="bad">Unreachable</span> <span class="dim">${error.Message.replace(/^.*?: datacenter \S+ /, '')}</span>` };
  if (!data || !link.up) return { state: 'away', status: unknown() };
  if (data.Contact === 'lost') return { state: 'critical', status: html`<span class="bad">No leader</span>` };
  const degraded = data.MissingVoters || data.Servers.some((/** @type {any} */ server) => !server.Reachable) || overview?.NeedsTotal > 0;
  if (degraded) return { state: 'warning', status: 'Needs attention' };
  return { state: 'passing', status: overview && !overview.MissingPermissions?.length ? 'Healthy' : 'Reachable' };
}

/** @param {string} name */
function row(name) {
  const cluster = readIn('status/cluster', name);
  const overview = readIn('x/overview', name).data;
  const visible = overview && overview.Access !== 'none';
  const { state, status } = statusOf(cluster, overview);
  const servers = cluster.data?.Servers;
  const isLocal = !parameterOf(name);
  const { unhealthy } = serviceCounts(overview);
  return html`<tr>
    <td>${sign(state, true)} <a data-row href=${to([''], { dc: parameterOf(name) })}><b>${name}</b></a>${isLocal && html` <span class="dim">local</span>`}</td>
    <td>${status}</td>
    <td class="number">${visible ? html`<span class=${unhealthy ? 'bad' : ''}>${amount(unhealthy)}</span>` : unknown()}</td>
    <td class="number not-s">${visible ? amount(overview.Services) : unknown()}</td>
    <td class="number not-s">${servers ? of(servers.filter((/** @type {any} */ server) => server.Reachable).length, Math.max(servers.length, servers.filter((/** @type {any} */ server) => server.Voter).length + (cluster.data.MissingVoters || 0))) : unknown()}</td>
    <td class="number not-m">${isLocal ? unknown() : roundTrip(name)}</td>
    ${hasAcls() && html`<td class="not-m">${aclReplication(name)}</td>`}
  </tr>`;
}

export function datacentersScreen() {
  const known = datacenterNames();
  const unreachable = known.filter((name) => readIn('status/cluster', name).error && link.up).length;
  const summary = unreachable
    ? html`<b class="bad">${known[0]} cannot reach ${count(unreachable, 'datacenter')}.</b>`
    : known.length > 0 && `${count(known.length, 'datacenter')}, in the order of their distance from ${known[0]}.`;
  return html`<div class="head"><h1>Datacenters</h1><p class="lead">${summary}</p></div>
    <table class="servers" aria-label="Datacenters">
      <thead><tr><th scope="col">Datacenter</th><th scope="col">Status</th><th scope="col" class="number">Unhealthy services</th>
        <th scope="col" class="number not-s">Services</th><th scope="col" class="number not-s">Reachable servers</th>
        <th scope="col" class="number not-m">Round trip</th>${hasAcls() && html`<th scope="col" class="not-m">ACL replication</th>`}</tr></thead>
      <tbody>${each(known, (name) => name, row)}</tbody>
    </table>`;
}
