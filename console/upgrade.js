/** An upgrade that is not finalized: the banner on every screen, and the section of the Servers screen. */

import { to } from './place.js';
import { cluster, read, request, stir, UPGRADE_PATH, writeBlocked } from './server.js';
import { button, confirmByName, copy, facts, told, trouble } from './talk.js';
import { amount } from './time.js';
import { html } from './view.js';

/** Returns the banner of an upgrade that is not finalized, or null. */
export function upgradeBanner() {
  if (!cluster?.UpgradePending) return null;
  return html`<div class="banner upgrade" role="status">
    <p>The upgrade is not finalized. New features are off. <a href=${to(['servers'])}>View upgrade</a></p></div>`;
}

const finalize = () =>
  confirmByName({
    title: 'Finalize the upgrade',
    text: 'This enables the features of the new release. Afterwards, no server or upgraded client agent can return to the previous release.',
    name: 'finalize',
    verb: 'Finalize',
    act: async () => {
      told(await request('POST', `${UPGRADE_PATH}/finalize`), 'The upgrade is finalized.');
      stir();
    },
  });

/** Returns the time until the automatic finalization, such as "In 71 h 59 min". @param {any} status */
function automaticFinalization({ AutoFinalize, BlockedBy }) {
  if (!AutoFinalize) return '';
  if (AutoFinalize === 'never') return 'Never';
  const delay = AutoFinalize.replace(/m\d+s$/, ' min').replace('h', ' h ').replace(/(\d)s$/, '$1 s');
  return `In ${delay}${BlockedBy ? ' or later' : ''}`;
}

/** @param {any} status */
function rollback({ RollbackPossible, RollbackTo, RollbackBlockedBy }) {
  if (RollbackBlockedBy) return `Blocked: ${RollbackBlockedBy}`;
  return RollbackPossible ? `Possible${RollbackTo ? `, to ${RollbackTo}` : ''}` : 'Not possible';
}

/** @param {any} status @returns {[string, unknown][]} */
function statusRows(status) {
  const agents = status.ClientAgents.map((/** @type {any} */ { Release, Count }) => `${amount(Count)} on ${Release || 'an unknown release'}`);
  return [
    ['Finalized', status.Finalized ? 'Yes' : 'No'],
    ['Rollback', rollback(status)],
    ['Feature version', `${status.ActiveFeatureVersion} active, ${status.SupportedFeatureVersion} supported`],
    ['Client agents', agents.join(', ')],
    ['Finalization blocked', status.BlockedBy],
    ['Automatic finalization', automaticFinalization(status)],
    ['Waiting features', status.WaitingFeatures.length > 0 && status.WaitingFeatures.map((/** @type {string} */ text) => html`<div>${text}</div>`)],
  ];
}

/** Returns the section of the Servers screen. The status requires operator:read. */
export function upgradeSection() {
  const { data, error } = read(UPGRADE_PATH, { now: true, still: true });
  if (!data && !cluster?.UpgradePending) return null;
  return html`<section id="upgrade"><h2>Upgrade</h2>
    ${data && facts(statusRows(data))}${trouble(error)}
    <p class="dim">Command line: ${copy('rollcall operator upgrade status')}</p>
    ${data?.AutoFinalize && html`<div class="acts">${button('Finalize…', finalize, writeBlocked('operator') || data.BlockedBy)}</div>`}</section>`;
}
