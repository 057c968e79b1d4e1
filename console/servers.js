/** The Servers screen: the health of each server, changes of the membership, and snapshots. */

import { lastContact, serverName, serverRows, serverStatus } from './cluster.js';
import { migrationSection } from './migration.js';
import { datacenter } from './place.js';
import { cluster, datacenterFailure, leaderMissing, link, permissionMissing, request, stir, writeBlocked } from './server.js';
import { age } from './signs.js';
import { ask, button, cancel, closeDialog, confirmByName, copy, dialog, dialogGuard, download, say, submit, told, trouble, typed } from './talk.js';
import { amount, count, iso } from './time.js';
import { upgradeSection } from './upgrade.js';
import { each, html, own } from './view.js';

/** @typedef {import('./cluster.js').ServerRow} ServerRow */

/** @param {ServerRow} server */
const transferLeadership = ({ label, health }) =>
  confirmByName({
    title: `Transfer leadership to ${label}`,
    text: 'Writes pause for about a second during the transfer.',
    name: label,
    verb: 'Transfer leadership',
    act: async () => {
      told(await request('POST', `operator/raft/transfer-leader?id=${encodeURIComponent(health.ID)}`), `Transferred leadership to ${label}.`);
      stir();
    },
  });
/** Returns how many more voters can fail without a loss of quorum. It is negative without quorum. @param {ServerRow[]} servers */
function failureTolerance(servers) {
  const voters = servers.filter((server) => server.Voter);
  return voters.filter((server) => server.state === 'passing').length - (Math.floor(voters.length / 2) + 1);
}
/**
 * The request names the address, because the ID of a server that has not connected since this server started is unknown.
 * @param {ServerRow} server
 */
async function removeServer({ label, Address }) {
  const address = encodeURIComponent(Address);
  const impact = await request('PUT', `x/impact?server=${address}`, {});
  const { Refusal = '', Backups = [], Services = [] } = impact.status === 200 ? impact.body : {};
  const title = `Remove ${label}`;
  if (Refusal) return ask(() => dialog(title, html`<form><p class="bad">${Refusal}</p><footer>${cancel()}</footer></form>`));
  const warnings = [...Services.map((/** @type {any} */ service) => service.Warning), ...Backups];
  confirmByName({
    title,
    text: ['Remove a server only if it will not return.', impact.status === 200 ? 'The remaining servers keep quorum.' : '', ...warnings].join(' '),
    name: label,
    verb: 'Remove',
    act: async () => {
      told(await request('DELETE', `operator/raft/peer?address=${address}`), `Removed ${label} from the cluster.`);
      stir();
    },
  });
}
const join = () =>
  ask(() => {
    const me = own('join', () => ({ address: '' }));
    const send = async () => {
      closeDialog();
      told(await request('PUT', `agent/join/${encodeURIComponent(me.address)}`, undefined, { local: true }), `This server has joined ${me.address}.`);
      stir();
    };
    return dialog(
      'Join a cluster',
      html`<form @submit=${submit(send)}>
        <p>This server joins an existing cluster. It must not hold data of its own.</p>
        <label class="field"><span>Address of a cluster member</span>
          <input required autofocus value=${me.address} @input=${typed((v) => (me.address = v.trim()))} placeholder="10.0.0.11"></label>
        <footer>${cancel()}<button class="main">Join</button></footer>
      </form>`,
    );
  });

// ---- snapshots ----

async function save() {
  const current = !leaderMissing();
  const a = await request('GET', 'snapshot', undefined, { file: true, current });
  if (!told(a, current ? 'Snapshot saved.' : "Snapshot saved from this server's data. It may lack the latest changes.")) return;
  download(`rollcall-${iso(Date.now()).replaceAll(':', '')}.tgz`, a.body);
}
/** Renders the lists of a restore's dry run, as `rollcall snapshot restore -dry-run` prints them. @param {any} report */
function plannedChanges(report) {
  /** @param {any} token */
  const token = ({ Description, AccessorID }) => `${Description} (${AccessorID})`;
  /** @type {[string, any, (item: any) => string][]} */
  const groups = [
    ['Tokens to restore', report.TokensRestored, token],
    ['Tokens to remove', report.TokensRemoved, token],
    ['Revoked tokens that stay deleted', report.TokensLeftRevoked, token],
    ['Traffic splits to change', report.SplitsChanged, (s) => `${s.Service}: from ${s.Before || 'no split'} to ${s.After || 'no split'}`],
    ['Traffic splits to keep', report.SplitsKept, (s) => `${s.Service}: keeps ${s.Before || 'no split'} instead of ${s.After || 'no split'}`],
    ['Previews to change', report.PreviewsChanged, (p) => `${p.Service} at ${p.Host}: from ${p.Before || 'no preview'} to ${p.After || 'no preview'}`],
  ];
  const lists = groups.filter(([, group]) => group?.Count > 0).map(([title, { Count, Tokens, Splits, Previews }, describe]) => {
    const items = (Tokens ?? Splits ?? Previews).map(describe);
    if (Count > items.length) items.push(`and ${amount(Count - items.length)} more`);
    return html`<p><b>${title}: ${amount(Count)}</b></p><ul class="revert-keys">${items.map((/** @type {string} */ item) => html`<li>${item}</li>`)}</ul>`;
  });
  return lists.length ? lists : 'No token, traffic split or preview will change.';
}
/** @param {File} file */
async function restore(file) {
  say(`Verifying ${file.name}…`);
  const mayOpen = dialogGuard();
  const dryRun = await request('PUT', 'snapshot/dry-run', file);
  if (!mayOpen()) {
    say(`${file.name} was not restored, because you opened another dialog or datacenter. Select the file again.`);
    return;
  }
  confirmByName({
    title: 'Restore a snapshot',
    text: html`The keys, ACLs and prepared queries are replaced with the contents of <b>${file.name}</b> (${amount(Math.ceil(file.size / 1024))} KiB).
      Their later changes are lost. Registered instances, sessions and held locks are unchanged.
      Instances that only the snapshot has can return as critical, and its sessions return with their locks.
      <div class="preview">${dryRun.status === 200 ? plannedChanges(dryRun.body) : `The preview failed: ${dryRun.error?.Message}`}</div>`,
    name: 'restore',
    verb: 'Restore',
    act: async () => {
      told(await request('PUT', 'snapshot', file), 'Snapshot restored.');
      stir();
    },
  });
}
const snapshots = () => {
  /** @param {Event} e */
  const pick = (e) => {
    const field = /** @type {HTMLInputElement} */ (e.target);
    const file = field.files?.[0];
    field.value = '';
    if (file) void restore(file);
  };
  const blocked = writeBlocked('acl');
  return html`<section><h2>Snapshots</h2>
    <p class="dim">A snapshot is a backup of the cluster state in one file. Command line: ${copy(`rollcall snapshot save ${leaderMissing() ? '-stale ' : ''}backup.tgz`)}</p>
    <div class="acts">
      ${button('Save snapshot', save, permissionMissing('acl'))}
      <label class="button ${blocked ? 'off' : ''}" data-tip=${blocked}>Restore snapshot… <input type="file" class="unseen" disabled=${!!blocked} @change=${pick}></label>
    </div></section>`;
};

/** Returns the sentence that says how many failures the cluster tolerates. @param {ServerRow[]} servers */
function quorumSummary(servers) {
  if (!link.up || datacenterFailure) return html`<b class="bad">The state of the cluster is unknown.</b> The table shows the last known state.`;
  const voters = servers.filter((server) => server.Voter);
  if (leaderMissing()) {
    if (!voters.length) return 'This server is not a member of a cluster yet.';
    const reachable = voters.filter((server) => server.Reachable).length;
    const quorum = Math.floor(voters.length / 2) + 1;
    return html`<b class="bad">This server reaches ${reachable} of ${count(voters.length, 'voter')}, and a quorum requires ${quorum}.</b>${
      !cluster?.Quorum && ' Start the missing servers, or repair the network. If they are running, open the console on one of them.'
    }`;
  }
  if (servers.length === 1) return 'The cluster has a single server and cannot tolerate its failure.';
  const tolerance = failureTolerance(servers);
  if (tolerance > 0) return `The cluster keeps quorum if ${count(tolerance, 'server fails', 'servers fail')}.`;
  return html`<b class="bad">The cluster loses quorum if another server fails.</b>`;
}

export function serversScreen() {
  const { rows, error } = serverRows();
  if (!rows.length) return html`<div class="head"><h1>Servers</h1></div>${trouble(error)}`;
  const blocked = writeBlocked('operator');
  const unknown = html`<span class="dim">–</span>`;
  /** @param {ServerRow} server */
  const actions = (server) => {
    const notEligible = !(server.Voter && server.Reachable && server.health?.Healthy) && 'Only a healthy voter can become the leader';
    return html`${button('Make leader…', () => transferLeadership(server), blocked || notEligible, 'plain')}
      ${button('Remove…', () => removeServer(server), blocked, 'plain')}`;
  };
  /** @param {ServerRow} server */
  const row = (server) => html`<tr>
    <td>${serverName(server)}</td>
    <td>${serverStatus(server)}</td>
    <td class="not-s">${copy(server.Address)}</td>
    <td class="not-m">${server.Release || unknown} ${server.Revision}</td>
    <td class="not-s">${server.Voter ? 'yes' : html`<span class="dim">no</span>`}</td>
    <td class="number not-s">${lastContact(server)}</td>
    <td class="number not-m">${server.health?.LastIndex ? amount(server.health.LastIndex) : unknown}</td>
    <td class="number not-m">${age(server.health?.StableSince)}</td>
    <td class="number">${server.health && !server.leader && actions(server)}</td>
  </tr>`;
  const ownName = rows.find((server) => server.Self)?.Name;
  return html`<div class="head"><h1>Servers</h1><p class="lead">${quorumSummary(rows)}</p></div>
    <table class="servers" aria-label="Servers">
      <thead><tr><th scope="col">Server</th><th scope="col">Status</th><th scope="col" class="not-s">Address</th>
        <th scope="col" class="not-m">Release</th><th scope="col" class="not-s">Voter</th>
        <th scope="col" class="number not-s">Last contact</th><th scope="col" class="number not-m">Last log index</th>
        <th scope="col" class="number not-m">Status since</th><th scope="col"><span class="unseen">Actions</span></th></tr></thead>
      <tbody>${each(rows, (server) => server.Address, row)}</tbody>
    </table>
    ${trouble(error)}
    <div class="acts below">${!datacenter() && button('Join a cluster…', join, permissionMissing('agent', ownName))}</div>
    ${migrationSection()}${upgradeSection()}${snapshots()}`;
}
