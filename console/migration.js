/** A live migration from Consul: the banner on every screen, and the progress on the Servers screen. */

import { to } from './place.js';
import { cluster, MIGRATION_PATH, read } from './server.js';
import { age, of, sign } from './signs.js';
import { copy, facts, trouble } from './talk.js';
import { amount, names, SECOND } from './time.js';
import { html } from './view.js';

const NAMES_SHOWN_MAX = 10;
/** @type {Record<string, string>} */
const WRITERS = { consul: 'Go to Consul', rollcall: 'Go to Rollcall', paused: 'Paused' };

/** Returns the status, which requires operator:read. It is empty without a migration. */
const readStatus = () => read(cluster?.Migration && MIGRATION_PATH, { now: true, still: true });

/** @param {string} phase */
function describePhase(phase) {
  if (phase === 'taken-over') return 'Rollcall has taken over from Consul.';
  if (phase.startsWith('take-over')) return 'Rollcall is taking over from Consul. Writes pause for a few seconds.';
  if (phase.startsWith('hand-back')) return 'Rollcall is handing its data back to Consul. Writes pause for a few seconds.';
  return 'Rollcall follows Consul, which stores the keys, sessions and ACLs.';
}

/** Returns the banner of a migration, or null if there is none. */
export function migrationBanner() {
  if (!cluster?.Migration) return null;
  const error = readStatus().data?.Error;
  return html`<div class="banner migration ${error ? 'warns' : ''}" role="status">${error && sign('warning', true)}
    <p>${describePhase(cluster.Migration)} ${error && html`<b>${error}.</b> `}<a href=${to(['servers'])}>View progress</a></p></div>`;
}

/** @param {any} status @returns {[string, unknown][]} */
function statusRows({ Phase, Since, Consul, Writer, Failure, Mirror, Hosts }) {
  return [
    ['Phase', Phase],
    ['Phase began', age(Since)],
    ['Consul', Consul],
    ['Writes', WRITERS[Writer]],
    ['Lag', Mirror && `${(Mirror.LagMs / SECOND).toFixed(1)} s`],
    ['Differences', Mirror && amount(Mirror.Differences)],
    ['Hosts moved', of(Hosts.Moved, Hosts.Moved + Hosts.Remaining)],
    ['Being moved', names(Hosts.Moving)],
    ['Still on Consul', names(Hosts.RemainingNames.slice(0, NAMES_SHOWN_MAX), Hosts.Remaining)],
    [
      'Consul agents without services',
      names((Hosts.WithoutServicesNames ?? []).slice(0, NAMES_SHOWN_MAX), Hosts.WithoutServices),
    ],
    ['Last failure', Failure],
  ];
}

/** Returns the section of the Servers screen, or null if there is no migration. */
export function migrationSection() {
  if (!cluster?.Migration) return null;
  const { data, error } = readStatus();
  return html`<section id="migration"><h2>Migration from Consul</h2>
    ${data && facts(statusRows(data))}${trouble(error)}
    <p class="dim">Command line: ${copy('rollcall follow status')}</p></section>`;
}
