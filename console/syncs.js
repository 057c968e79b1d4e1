/** The warning about Kubernetes syncs that no longer update their instances. */

import { to } from './place.js';
import { sign } from './signs.js';
import { firstItems } from './talk.js';
import { clock, sentence } from './time.js';
import { each, html } from './view.js';

const SHOWN_MAX = 10;

/** @typedef {{ Cluster: string, Node: string, Reason: string, LastHeartbeat: string | null }} Sync */

/** @param {Sync} sync */
const warning = (sync) => html`<p class="cause">${sign('warning', true)} <b>The sync of Kubernetes cluster ${sync.Cluster} is outdated</b>,${' '}
  so the instances on <a href=${to(['node', sync.Node])}>${sync.Node}</a> may not match its pods.${' '}
  ${sentence(sync.Reason.replace(/\.$/, ''))}.${sync.LastHeartbeat && ` Last heartbeat: ${clock(sync.LastHeartbeat)}.`}</p>`;

/** Renders the member OutdatedSyncs of a response. @param {Sync[]} syncs */
export function outdatedSyncs(syncs) {
  const { shown, note } = firstItems('syncs', syncs, SHOWN_MAX, 'outdated sync');
  return syncs.length > 0 && html`<div class="outdated-syncs">${each(shown, (sync) => sync.Cluster, warning)}${note}</div>`;
}
