/** Logging in: by the secret of a token, or by a token of another issuer (JWT). And out again. */

import { go } from './place.js';
import { hasToken, request, self, useToken } from './server.js';
import { say, submit, tokenForm, typed } from './talk.js';
import { age } from './signs.js';
import { draw, html, own } from './view.js';

let byLogin = false; // this token was made for this page, and ends with it

export async function logOut() {
  if (byLogin) await request('POST', 'acl/logout');
  byLogin = false;
  await useToken('');
  say('You are logged out.');
}

function byIssuer() {
  const me = own('issuer', () => ({ method: '', jwt: '', says: '' }));
  const send = async () => {
    const a = await request('POST', 'acl/login', { AuthMethod: me.method.trim(), BearerToken: me.jwt.trim() });
    const e = a.status === 200 ? await useToken(a.body.SecretID) : a.error;
    me.says = e?.Message || '';
    if (!e) {
      byLogin = true;
      me.jwt = '';
      go(['']);
    }
    draw();
  };
  return html`<form @submit=${submit(send)}>
    <label class="field"><span>Auth method</span><input required spellcheck="false" value=${me.method} @input=${typed((v) => (me.method = v))}></label>
    <label class="field"><span>JWT</span>
      <textarea required rows="5" spellcheck="false" autocomplete="off" value=${me.jwt} @input=${typed((v) => (me.jwt = v))}></textarea></label>
    ${me.says && html`<p class="bad" role="alert">${me.says}</p>`}
    <button class="main">Log in</button>
  </form>`;
}

export function login() {
  if (hasToken()) {
    return html`<div class="start"><h1>You are logged in as ${self?.Description || self?.AccessorID}.</h1>
      <p class="lead">${self?.ExpirationTime && html`Token expiration: ${age(self.ExpirationTime, { both: true })}. `}The token is kept in memory only. Reloading the page logs you out.</p>
      <div class="acts"><button type="button" class="main" @click=${logOut}>Log out</button></div></div>`;
  }
  return html`<div class="start"><h1>Log in</h1>
    <section><h2>ACL token</h2>${tokenForm()}</section>
    <section><h2>External JWT</h2>${byIssuer()}</section></div>`;
}
