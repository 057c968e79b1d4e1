/** The list of ACL tokens and the details of one token, with the actions that create, clone, edit and delete it. */

import { aclButton, deleteButton, detailHeader, grantFacts, textField } from './acl_common.js';
import { aclForm } from './acl_form.js';
import { permissionsOf, permissionTest } from './permissions.js';
import { asked, go, to } from '../place.js';
import { read, request, self, stir, useToken } from '../server.js';
import { age, showTip } from '../signs.js';
import { ask, button, cancel, closeDialog, copy, dialog, facts, say, submit, trouble } from '../talk.js';
import { past } from '../time.js';
import { draw, html, own } from '../view.js';

const ANONYMOUS_ID = '00000000-0000-0000-0000-000000000002';
/** The server sends this in place of the secret ID to a token without acl:write. */
const HIDDEN_SECRET = '<hidden>';

/** @param {any} token */
const tokenName = (token) => token.Description || token.Name || token.AccessorID;

/** Opens the page of a new token, and shows its secret ID. @param {any} token */
function showCreated(token) {
  closeDialog();
  go(['access', token.AccessorID]);
  const content = html`<p>Clients authenticate with this secret ID.</p><pre>${copy(token.SecretID)}</pre>
    <footer><button type="button" class="main" autofocus @click=${closeDialog}>Done</button></footer>`;
  ask(() => dialog('Secret ID of the new token', content, { firm: true }));
}

export const createToken = () => ask(() => dialog('Create token', aclForm('token', null, showCreated), { kind: 'medium', firm: true }));

/** @param {any} token */
function editToken(token) {
  /** @param {any} saved */
  const done = (saved) => {
    closeDialog();
    say(`Saved token ${tokenName(saved)}.`);
  };
  ask(() => dialog(`Edit ${tokenName(token)}`, aclForm('token', token, done), { kind: 'medium', firm: true }));
}

/** @param {any} token */
function cloneToken(token) {
  const form = { description: `Clone of ${tokenName(token)}`, error: '' };
  const clone = async () => {
    const response = await request('PUT', `acl/token/${token.AccessorID}/clone`, { Description: form.description });
    form.error = response.error?.Message || '';
    if (response.status === 200) showCreated(response.body);
    stir();
    draw();
  };
  const content = () => html`<form @submit=${submit(clone)}>
    <p>The clone has the same permissions and expiration time, and a new secret ID.</p>
    ${textField('Description', form.description, (description) => (form.description = description), { autofocus: true })}
    ${form.error && html`<p class="bad" role="alert">${form.error}</p>`}
    <footer>${cancel()}<button class="main">Clone</button></footer>
  </form>`;
  ask(() => dialog(`Clone ${tokenName(token)}`, content()));
}

/** @param {any} token */
function confirmUse(token) {
  const use = async () => {
    closeDialog();
    const error = await useToken(token.SecretID);
    say(error ? error.Message : `You are logged in as ${tokenName(token)}.`);
  };
  const content = html`<p>The console will use this token in place of your current token.</p>
    <footer>${cancel()}${button('Use token', use, false, 'main')}</footer>`;
  ask(() => dialog(`Use ${tokenName(token)}`, content));
}

/** Returns the reason why the secret ID is not available, or ''. @param {any} token */
function secretUnavailable({ SecretID }) {
  if (past()) return 'Not shown for past times';
  if (SecretID === HIDDEN_SECRET) return 'Hidden: requires acl:write permission';
  return SecretID ? '' : 'Not available on this server';
}

/** Renders buttons that copy and reveal the secret ID. The page contains the secret only after "Show". @param {any} token */
function secretField(token) {
  const state = own(`secret ${token.AccessorID}`, () => ({ visible: false }));
  const reason = secretUnavailable(token);
  if (reason) return html`<span class="dim">${reason}</span>`;
  /** @param {MouseEvent} e */
  const copySecret = async (e) => {
    const position = /** @type {Element} */ (e.currentTarget).getBoundingClientRect();
    try {
      await navigator.clipboard.writeText(token.SecretID);
      showTip('Copied', position);
    } catch {
      state.visible = true;
      say('The browser does not allow copying from this page. Select the secret ID to copy it.');
    }
  };
  return html`${state.visible && html`<div>${copy(token.SecretID)}</div>`}
    <div class="secret-actions"><button type="button" @click=${copySecret}>Copy</button>
      ${button(state.visible ? 'Hide' : 'Show', () => void (state.visible = !state.visible))}</div>`;
}

/** @param {string} accessor */
export function tokenDetail(accessor) {
  const { data: token, error } = read(`acl/token/${encodeURIComponent(accessor)}`);
  if (!token) return html`${detailHeader(accessor, 'token')}${trouble(error)}`;
  const isOwn = token.AccessorID === self?.AccessorID;
  const isAnonymous = token.AccessorID === ANONYMOUS_ID;
  const undeletable = (isOwn && 'You are logged in with this token') || (isAnonymous && 'The anonymous token cannot be deleted');
  return html`${detailHeader(tokenName(token), 'token')}
    ${facts([
      ['Accessor ID', copy(token.AccessorID)],
      ['Secret ID', !isAnonymous && secretField(token)],
      ...grantFacts(token),
      ['Auth method', token.AuthMethod && html`<a href=${to(['access'], { method: token.AuthMethod })}>${token.AuthMethod}</a>`],
      ['Scope', token.Local ? 'local' : 'global'],
      ['Created', !isAnonymous && html`${age(token.CreateTime)} ago`],
      ['Expires in', token.ExpirationTime && age(token.ExpirationTime)],
    ])}
    <div class="acts">
      ${aclButton('Edit…', () => editToken(token))}
      ${aclButton('Clone…', () => cloneToken(token), token.AuthMethod && 'A token from an auth method cannot be cloned')}
      ${!isOwn && !isAnonymous && button('Use…', () => confirmUse(token), secretUnavailable(token))}
      ${deleteButton('token', token.AccessorID, tokenName(token), 'Requests with this token will be rejected.', { blocked: undeletable, local: token.Local })}
    </div>
    ${permissionsOf('accessor', token.AccessorID)}${permissionTest(token.AccessorID)}`;
}

/** @returns {import('../table.js').Table} */
export function tokenTable() {
  const keptParameters = Object.fromEntries(['res', 'may', 'name', 'sort', 'q', 'uses'].map((name) => [name, asked(name)]));
  return {
    url: `x/list/tokens${asked('uses') && `?policy=${encodeURIComponent(asked('uses'))}`}`,
    note: () => asked('uses') && html`Only tokens with the policy ${asked('uses')} are listed. <a href=${to(['access'])}>Show all tokens</a>`,
    what: 'token',
    find: 'Filter by description, ID or policy',
    key: (row) => row.AccessorID,
    href: (row) => to(['access', row.AccessorID], keptParameters),
    tools: aclButton('Create token…', createToken),
    columns: [
      {
        sort: 'Description',
        title: 'Token',
        width: 'w-group',
        cell: (row) => html`${tokenName(row)} ${row.AccessorID === self?.AccessorID && html`<span class="badge">your token</span>`}`,
        more: (row) => row.May,
      },
      { sort: 'AccessorID', title: 'Accessor ID', width: 'w-zone', hide: 'm', cell: (row) => html`<span class="dim">${row.AccessorID.slice(0, 8)}</span>` },
      { sort: 'May', title: 'Policies and roles', hide: 's', cell: (row) => row.May },
      { sort: 'LastUsed', title: 'Last used', width: 'w-age', number: true, cell: (row) => age(row.LastUsed) },
      { sort: 'Expires', title: 'Expires in', width: 'w-age', number: true, hide: 's', cell: (row) => age(row.Expires) },
    ],
  };
}
