/** The login screen: log in with an ACL token or an external JWT, and log out. */

import { discardDrafts } from './drafts.js';
import { go } from './place.js';
import { hasToken, leaderMissing, loginOptions, request, self, useToken } from './server.js';
import { rememberField, say, submit, tokenForm, typed } from './talk.js';
import { age } from './signs.js';
import { draw, html, own } from './view.js';

/** Forgets the token and all drafts, and deletes the token if a JWT login created it. */
export async function logOut() {
  const deletion = loginOptions.temporary ? await request('POST', 'acl/logout') : null;
  discardDrafts();
  await useToken('');
  // 403 means that the token has already expired or been deleted.
  const remains = deletion && deletion.status !== 200 && deletion.status !== 403;
  say(`You are logged out.${remains ? ' The token could not be deleted, and stays valid until it expires.' : ''}`);
}

function jwtForm() {
  const form = own('jwt login', () => ({ method: '', jwt: '', remember: false, error: '' }));
  const send = async () => {
    const answer = await request('POST', 'acl/login', { AuthMethod: form.method.trim(), BearerToken: form.jwt.trim() });
    const options = { remember: form.remember, temporary: true };
    const error = answer.status === 200 ? await useToken(answer.body.SecretID, options) : answer.error;
    form.error = error?.Message || '';
    if (!error) {
      form.jwt = '';
      go(['']);
    }
    draw();
  };
  const blocked = leaderMissing();
  return html`<form @submit=${submit(send)}>
    ${blocked && html`<p class="dim">A JWT login creates a token, which requires a cluster leader. Log in with an existing token instead.</p>`}
    <label class="field"><span>Auth method</span><input required spellcheck="false" value=${form.method} @input=${typed((v) => (form.method = v))}></label>
    <label class="field"><span>JWT</span>
      <textarea required rows="5" spellcheck="false" autocomplete="off" value=${form.jwt} @input=${typed((v) => (form.jwt = v))}></textarea></label>
    ${form.error && html`<p class="bad" role="alert">${form.error}</p>`}
    <button class="main" disabled=${!!blocked} data-tip=${blocked}>Log in</button>
    ${rememberField(form)}
  </form>`;
}

export function login() {
  if (hasToken()) {
    const name = self?.Description || self?.AccessorID;
    const storage = loginOptions.remember
      ? 'The browser stores the token until you log out or close the tab.'
      : 'The token is kept in memory only. Reloading the page logs you out.';
    return html`<div class="start"><h1>You are logged in${name && ` as ${name}`}.</h1>
      <p class="lead">${self?.ExpirationTime && html`Token expiration: ${age(self.ExpirationTime, { both: true })}. `}${storage}</p>
      <div class="acts"><button type="button" class="main" @click=${logOut}>Log out</button></div></div>`;
  }
  return html`<div class="start"><h1>Log in</h1>
    <section><h2>ACL token</h2>${tokenForm()}</section>
    <section><h2>External JWT</h2>${jwtForm()}</section></div>`;
}
