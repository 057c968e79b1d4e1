/** The actions that undo an event of the History screen. Each one shows the server's preview before it changes anything. */

import { endMaintenance, restoreInstances, resumeMaintenance } from './acts.js';
import { revertKeys } from './kv/key_revert.js';
import { clusterBlocked } from './server.js';
import { button } from './talk.js';
import { ms } from './time.js';

/** Returns the index or the time just before an event. A merged event has only the index of its newest change. @param {any} event */
const justBefore = ({ Index, First, Time }) => (!First || First === Time ? String(Index - 1) : new Date(ms(First) - 1).toISOString());

/** The preview reports a missing permission. Checking it here would cost one request for each row. @param {string} label @param {() => void} open */
const action = (label, open) => button(label, open, clusterBlocked(), 'plain');

/** @param {any} event */
function revertButton(event) {
  const key = event.Go?.[1];
  if (!key) return null; // The keys have no common folder.
  const isFolder = event.Text.slice(event.Text.indexOf(' ') + 1) !== key;
  const note = `This reverts ${isFolder ? 'all keys in the folder' : 'the key'} to the state before the event, and so also reverts later changes.`;
  return action('Revert…', () => revertKeys(key, justBefore(event), { recurse: isFolder, note }));
}

/** Returns the button that undoes an event, or null if the API cannot undo it. @param {any} event */
export function undoButton(event) {
  if (event.Type === 'key') return revertButton(event);
  if (!event.Service) return null;
  const aim = { service: event.Service, ...(event.Count === 1 && { ids: [event.Instance], node: event.Node }) };
  if (event.Type === 'deregistered') return action('Restore…', () => restoreInstances(aim, justBefore(event)));
  if (event.Type !== 'health') return null;
  if (event.To === 'maintenance') return action('End…', () => endMaintenance(aim));
  return event.From === 'maintenance' ? action('Resume…', () => resumeMaintenance(aim, justBefore(event))) : null;
}
