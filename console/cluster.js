/** The health of the cluster as the page shows it: the indicator in the header, the banner and the rows of the server tables. */

import { to } from './place.js';
import { cluster, datacenterFailure, dataCurrentAt, failedReads, leaderMissing, link, read, responseAgeMs } from './server.js';
import { sign } from './signs.js';
import { clock, count, duration, names, past, SECOND } from './time.js';
import { html } from './view.js';

/** Data of this age is stale even if the cluster status reports a leader. */
const STALE_MS = 5 * SECOND;
/** A server reports ten years if it has had no leader since it started. */
const UNKNOWN_AGE_MS = 87600 * 3600 * SECOND;

/** @param {import('./server.js').Member} member */
const nameOf = (member) => member.Name || member.Address;
/** Returns the names of the servers that this server cannot reach. */
const unreachableServers = () => (cluster?.Servers || []).filter((member) => !member.Reachable).map(nameOf);
/** Returns the header's warning about the servers, or an empty string. */
export function serverWarning() {
  const unreachable = unreachableServers().length;
  if (unreachable > 0) return count(unreachable, 'unreachable server');
  return cluster?.MissingVoters ? count(cluster.MissingVoters, 'missing voter') : '';
}

/** Returns the age of the data on the page in milliseconds: 0 if the data is live, and Infinity if its age is unknown. */
function dataAgeMs() {
  const failed = failedReads()?.ageMs || 0;
  const reported = responseAgeMs();
  if (leaderMissing()) return Math.max(1, Date.now() - dataCurrentAt, failed < UNKNOWN_AGE_MS ? failed : 0);
  if (reported >= UNKNOWN_AGE_MS) return Infinity;
  return Math.max(failed, link.up ? 0 : Date.now() - link.heard || 1, reported >= STALE_MS ? reported : 0);
}

/** Returns the indicator in the header. It says "live" only while the server has contact with a leader. */
export function liveIndicator() {
  if (past()) return html`<span class="live">paused</span>`;
  if (datacenterFailure) return html`<span class="live off">${sign('warning', true)}unavailable</span>`;
  const age = dataAgeMs();
  if (age) return html`<span class="live off">${sign('warning', true)}${age === Infinity ? 'stale' : `${duration(age)} old`}</span>`;
  if (cluster?.Contact === 'waiting') return html`<span class="live off">${sign('warning', true)}no leader</span>`;
  if (failedReads()) return html`<span class="live off">${sign('warning', true)}incomplete</span>`;
  if (!cluster) return html`<span class="live"></span>`;
  const phase = Math.floor(Date.now() / SECOND) % 2 ? 'low' : '';
  return html`<span class="live" data-tip="Changes appear within a second"><svg class="pulse ${phase}" viewBox="0 0 8 8"
    aria-hidden="true"><circle cx="4" cy="4" r="3"></circle></svg>live</span>`;
}

/** @param {number} age */
function describeAge(age) {
  if (age === Infinity) return 'The data is from before the server was last started, and may be out of date.';
  return `The data is from ${clock(Date.now() - age, Date.now())}, ${duration(age)} ago.`;
}
/** Returns the sentence that states the age of the data, or '' if the page has no old data. */
export const describeDataAge = () => (dataAgeMs() ? describeAge(dataAgeMs()) : '');
/** Ends a server's message with a period. @param {string} message */
const asSentence = (message) => message && `${message.replace(/\.$/, '')}. `;
/**
 * Only the cause is an alert. A screen reader would otherwise repeat the banner whenever the age changes.
 * @param {string} cause @param {unknown} details
 */
const banner = (cause, details) =>
  html`<div class="banner warns outage">${sign('warning', true)}<p><b role="alert">${cause}</b> ${details}</p></div>`;

/** Returns the banner that explains why the data is stale or incomplete, or null if it is live. */
export function outageBanner() {
  const age = dataAgeMs();
  const failed = failedReads();
  if (!link.up) return banner('The server is not responding.', `${asSentence(link.cause)}${describeAge(age)} The console reconnects automatically.`);
  if (failed && !leaderMissing()) {
    return banner(`Some data could not be ${age ? 'refreshed' : 'loaded'}.`, `${asSentence(failed.cause)}${describeDataAge()} The console retries automatically.`);
  }
  if (!age) return null;
  if (!cluster || !leaderMissing()) {
    return banner('Some data came from a server without a leader.', describeAge(age));
  }
  const self = cluster.Servers.find((member) => member.Self);
  const unreachable = unreachableServers();
  const missing = unreachable.length > 0 && `This server${self ? ` (${nameOf(self)})` : ''} cannot reach ${names(unreachable)}. `;
  return banner(
    `${cluster.Reason}.`,
    html`${missing}${describeAge(age)} The console is read-only until a leader is available. <a href=${to(['servers'])}>View servers</a>`,
  );
}

/**
 * One server. `health` is its entry in /v1/operator/autopilot/health, which requires operator:read.
 * @typedef {import('./server.js').Member & { label: string, state: string, status: string, leader: boolean, health?: any }} ServerRow
 */

/** Returns the icon and the label of a server's status. @param {import('./server.js').Member} member @param {any} health */
function statusOf(member, health) {
  if (!member.Reachable) return { state: 'critical', status: 'Unreachable' };
  // Autopilot calls every server unhealthy while there is no leader.
  if (leaderMissing()) return { state: 'warning', status: 'No leader' };
  if (!health) return { state: 'passing', status: 'Reachable' };
  return health.Healthy ? { state: 'passing', status: 'Healthy' } : { state: 'warning', status: 'Unhealthy' };
}
/** Marks a status as old. An old status is never passing. @param {{ state: string, status: string }} known */
const lastKnown = ({ state, status }) => ({
  state: state === 'passing' ? 'warning' : state,
  status: status === 'No leader' ? 'Had no leader' : `Was ${status.toLowerCase()}`,
});
/** Returns the servers as this server sees them, with the autopilot health or the error that prevents reading it. */
export function serverRows() {
  const { data: health, error } = read('operator/autopilot/health', { now: true });
  /** @param {any} server */
  const asMember = ({ Name, Address, Voter, SerfStatus }) => ({ Name, Address, Voter, Self: false, Reachable: SerfStatus === 'alive' });
  // During an upgrade, a load balancer can send the request for the cluster status to a server that lacks that endpoint.
  /** @type {import('./server.js').Member[]} */
  const members = cluster?.Servers || health?.Servers?.map(asMember) || [];
  /** @type {ServerRow[]} */
  const rows = members.map((member) => {
    const entry = health?.Servers?.find((/** @type {any} */ server) => server.Address === member.Address);
    const leader = Boolean(entry?.Leader) && member.Reachable && !leaderMissing();
    const known = statusOf(member, entry);
    const status = link.up && !datacenterFailure ? known : lastKnown(known);
    return { ...member, ...status, label: nameOf(member), leader, health: entry };
  });
  return { rows: rows.sort((a, b) => a.label.localeCompare(b.label)), health, error };
}
/** Returns the name of a server with its icon and its roles. @param {ServerRow} row */
export function serverName(row) {
  const roles = [row.leader && 'leader', row.Self && 'this server'].filter(Boolean).join(', ');
  return html`${sign(row.state, true)} <b>${row.label}</b>${roles && html` <span class="dim">${roles}</span>`}`;
}
/** @param {ServerRow} row */
export const serverStatus = (row) => html`<span class=${row.Reachable ? '' : 'bad'}>${row.status}</span>`;
/** Returns the time since this server last heard from another, such as "12 ms". @param {ServerRow} row */
export function lastContact({ Self, Reachable, health }) {
  if (Self || !health) return html`<span class="dim">–</span>`;
  if (!Reachable && health.LastContact === '0s') return html`<span class="dim">unknown</span>`;
  // The value is a Go duration, such as "12.5ms" or "1m3.2s".
  return health.LastContact.replace(/\.\d+/, '').replace(/(\d+)(\D+)/g, '$1 $2 ').replace(/ m /, ' min ').trim();
}
