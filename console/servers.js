/** The registry's own servers: who leads, who is behind, and what one does with them and their data. */

import { read, request, stir, writeBlocked } from './server.js';
import { age, sign } from './signs.js';
import { ask, button, cancel, closeDialog, confirmByName, copy, dialog, submit, told, trouble, typed } from './talk.js';
import { amount, count, iso } from './time.js';
import { each, html, own } from './view.js';

/** @param {any} s */
const lead = (s) =>
  confirmByName({
    title: `Transfer leadership to ${s.Name}`,
    text: 'Writes pause for about a second during the transfer.',
    name: s.Name,
    verb: 'Transfer leadership',
    act: async () => {
      told(await request('POST', `operator/raft/transfer-leader?id=${encodeURIComponent(s.ID)}`), `Transferred leadership to ${s.Name}.`);
      stir();
    },
  });
/** @param {any} s @param {any} health */
const remove = (s, health) =>
  confirmByName({
    title: `Remove ${s.Name}`,
    text: `Remove a server only if it will not return. ${health.FailureTolerance > 0 || !s.Healthy ? 'The remaining servers keep quorum.' : 'The cluster may lose quorum without this server.'}`,
    name: s.Name,
    verb: 'Remove',
    act: async () => {
      told(await request('DELETE', `operator/raft/peer?id=${encodeURIComponent(s.ID)}`), `Removed ${s.Name} from the cluster.`);
      stir();
    },
  });
const join = () =>
  ask(() => {
    const me = own('join', () => ({ address: '' }));
    const send = async () => {
      closeDialog();
      told(await request('PUT', `agent/join/${encodeURIComponent(me.address)}`), `This server has joined ${me.address}.`);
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
  const a = await request('GET', 'snapshot', undefined, { file: true });
  if (!told(a, 'Snapshot saved.')) return;
  const link = document.createElement('a');
  link.href = URL.createObjectURL(a.body);
  link.download = `rollcall-${iso(Date.now()).replaceAll(':', '')}.tgz`;
  link.click();
  setTimeout(URL.revokeObjectURL, 60000, link.href);
}
/** @param {File} file */
const restore = (file) =>
  confirmByName({
    title: 'Restore a snapshot',
    text: html`All services, keys, sessions and tokens are replaced with the contents of <b>${file.name}</b> (${amount(Math.ceil(file.size / 1024))} KiB). Changes made after the snapshot are lost.`,
    name: 'restore',
    verb: 'Restore',
    act: async () => {
      told(await request('PUT', 'snapshot', file), 'Snapshot restored.');
      stir();
    },
  });
const snapshots = () => {
  /** @param {Event} e */
  const pick = (e) => {
    const field = /** @type {HTMLInputElement} */ (e.target);
    const file = field.files?.[0];
    field.value = '';
    if (file) restore(file);
  };
  const blocked = writeBlocked('acl');
  return html`<section><h2>Snapshots</h2>
    <p class="dim">A snapshot is a backup of the cluster state in one file. Command line: ${copy('rollcall snapshot save backup.tgz')}</p>
    <div class="acts">
      ${button('Save snapshot', save, blocked)}
      <label class="button ${blocked ? 'off' : ''}" data-tip=${blocked}>Restore snapshot… <input type="file" class="unseen" disabled=${!!blocked} @change=${pick}></label>
    </div></section>`;
};

export function serversScreen() {
  const { data: h, error } = read('operator/autopilot/health', { now: true });
  const head = html`<div class="head"><h1>Servers</h1>${
    h?.Servers &&
    html`<p class="lead">${
      h.Servers.length === 1
        ? 'The cluster has a single server and cannot tolerate its failure.'
        : h.FailureTolerance > 0
          ? `The cluster keeps quorum if ${count(h.FailureTolerance, 'server fails', 'servers fail')}.`
          : html`<b class="bad">The cluster loses quorum if another server fails.</b>`
    }</p>`
  }</div>`;
  if (!h?.Servers) return html`${head}${trouble(error)}`;
  const blocked = writeBlocked('operator');
  const node = read('agent/self', { now: true, still: true }).data?.Config?.NodeName;
  /** @param {any} s */
  const row = (s) => html`<tr>
    <td>${sign(s.Healthy ? 'passing' : 'critical')} <b>${s.Name}</b>${s.Leader && html` <span class="dim">leader</span>`}</td>
    <td class="not-s">${copy(s.Address)}</td>
    <td class="not-m">${s.Version}</td>
    <td class="not-s">${s.Voter ? 'yes' : html`<span class="dim">no</span>`}</td>
    <td class="number not-m">${amount(s.LastIndex)}</td>
    <td class="number">${age(s.StableSince)}</td>
    <td class="number">${
      !s.Leader &&
      html`${button('Make leader…', () => lead(s), blocked || !s.Healthy || !s.Voter, 'plain')}
      ${button('Remove…', () => remove(s, h), blocked, 'plain')}`
    }</td>
  </tr>`;
  return html`${head}
    <table aria-label="Servers">
      <thead><tr><th scope="col">Server</th><th scope="col" class="not-s">Address</th><th scope="col" class="not-m">Version</th>
        <th scope="col" class="not-s">Voter</th><th scope="col" class="number not-m">Last log index</th><th scope="col" class="number">Stable for</th>
        <th scope="col"><span class="unseen">Actions</span></th></tr></thead>
      <tbody>${each(h.Servers, (s) => s.ID, row)}</tbody>
    </table>
    <div class="acts below">${button('Join a cluster…', join, writeBlocked('agent', node))}</div>
    ${snapshots()}`;
}
