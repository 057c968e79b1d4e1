/** Lists sessions with the locks that they hold, and invalidates them. */

import { to } from './place.js';
import { read, request, stir, writeBlocked } from './server.js';
import { table } from './table.js';
import { button, confirmByName, copy, facts, oneLine, told } from './talk.js';
import { shortDuration } from './time.js';
import { html } from './view.js';

const NONE = html`<span class="dim">–</span>`;

/** @param {any} session */
function invalidateButton(session) {
  const name = session.Name || session.ID;
  const effect = session.Behavior === 'delete' ? 'The keys that this session has locked are deleted' : 'The locks of this session are released';
  const delay = shortDuration(session.LockDelay > 0 ? `${session.LockDelay / 1e9}s` : session.LockDelay || '0s'); // session/info has nanoseconds
  const confirm = () =>
    confirmByName({
      title: `Invalidate session ${name}`,
      text: `${effect} immediately.${delay === '0s' ? '' : ` No session can acquire them during the lock delay of ${delay}.`} The lock holder may not notice and may keep running.`,
      name,
      verb: 'Invalidate',
      act: async () => {
        told(await request('PUT', `session/destroy/${encodeURIComponent(session.ID)}`), 'Session invalidated.');
        stir();
      },
    });
  return button('Invalidate…', confirm, writeBlocked('session', session.Node), 'plain');
}

/** Renders the sessions of a node, or all sessions. A session has one row for each lock. @param {string} [node] */
export function sessionTable(node) {
  /** @type {import('./table.js').Column} */
  const nodeColumn = { sort: 'Node', title: 'Node', width: 'w-team', hide: 's', cell: (row) => html`<a href=${to(['node', row.Node])}>${oneLine(row.Node)}</a>` };
  return table({
    id: 'sessions.',
    url: `x/list/sessions?all${node ? `&node=${encodeURIComponent(node)}` : ''}`,
    what: 'session',
    unit: 'row',
    find: node ? '' : 'Filter by session, node or key',
    empty: 'No sessions.',
    key: (row) => `${row.ID} ${row.Key}`,
    columns: [
      {
        sort: 'Name',
        title: 'Session',
        cell: (row) => row.Name || NONE,
        more: (row) => oneLine(`${row.ID.slice(0, 8)}${node ? '' : ` on ${row.Node}`}`),
      },
      { sort: 'ID', title: 'ID', width: 'w-age', hide: 's', cell: (row) => copy(row.ID, row.ID.slice(0, 8)) },
      ...(node ? [] : [nodeColumn]),
      { sort: 'Key', title: 'Lock', cell: (row) => (row.Key ? html`<a href=${to(['keys', row.Key])}>${row.Key}</a>` : NONE) },
      { title: 'Checks', width: 'w-team', hide: 'l', cell: (row) => (row.Checks?.length ? oneLine(row.Checks.join(', ')) : NONE) },
      { title: 'Behavior', width: 'w-number', hide: 'm', cell: (row) => row.Behavior },
      { title: 'Lock delay', width: 'w-team', hide: 'm', number: true, cell: (row) => shortDuration(row.LockDelay || '') || NONE },
      { sort: 'TTL', title: 'TTL', width: 'w-last', hide: 's', number: true, cell: (row) => shortDuration(row.TTL || '') || NONE },
      { title: html`<span class="unseen">Actions</span>`, width: 'w-team', number: true, cell: invalidateButton },
    ],
  });
}

/** Renders the session that holds the lock of a key. @param {string} id */
export function lockHolder(id) {
  const session = read(`session/info/${encodeURIComponent(id)}`).data?.[0];
  return html`<h3>Lock session</h3>${facts([
    ['ID', copy(id)],
    ['Name', session?.Name],
    ['Node', session && html`<a href=${to(['node', session.Node])}>${session.Node}</a>`],
    ['TTL', session?.TTL],
    ['Behavior', session?.Behavior],
  ])}${session && invalidateButton(session)}`;
}
