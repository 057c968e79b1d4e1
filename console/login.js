/** The login screen: log in with an ACL token or an external JWT, and log out. It replaces any screen that needs a login. */

import { asked, go, place } from './place.js';
import { datacenterFailure, hasAcls, hasToken, leaderMissing, link, loginEnded, loginOptions, read, request, self, useToken } from './server.js';
import { button, closeDialog, rememberField, say, submit, tokenForm, typed } from './talk.js';
import { age } from './signs.js';
import { draw, html, own } from './view.js';

/** Forgets the token and all drafts, and deletes the token if a JWT login created it. */
export async function logOut() {
  const deletion = loginOptions.temporary ? await request('POST', 'acl/logout') : null;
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
      if (place.screen === 'login' && !asked('next')) go(['']);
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

const overviewNow = () => read('x/overview', { now: true });
/** Returns true if the server has said that a request without a token can read nothing. */
function anonymousIsDenied() {
  const { data, error } = overviewNow();
  return data ? data.CanReadAnything === false : error?.Status === 403;
}

function loginForms() {
  // A dialog of the ended login would cover the forms.
  if (loginEnded) own('ended login', () => queueMicrotask(closeDialog));
  const isDenied = anonymousIsDenied();
  const isOptional = loginEnded && overviewNow().data && !isDenied;
  return html`<div class="start"><h1>Log in</h1>
    ${loginEnded ? html`<p class="lead" role="alert"><b class="bad">${loginEnded}</b> Log in again to continue.</p>` : isDenied && html`<p class="lead">This cluster requires a token.</p>`}
    ${isOptional && html`<div class="acts">${button('Continue without a token', () => useToken(''))}</div>`}
    <section><h2>ACL token</h2>${tokenForm()}</section>
    <section><h2>External JWT</h2>${jwtForm()}</section></div>`;
}

let isFirstLoad = true;
/**
 * Returns the content that replaces the requested screen, or null if that screen can be shown. The URL does not change, so
 * the requested screen appears after the login. The first screen waits until it is known whether it needs a login.
 */
export function loginGate() {
  // The cluster status needs no token, and explains an outage during which a login can be impossible.
  if (place.screen === 'servers' && (!loginEnded || leaderMissing())) return null;
  const { data, error } = overviewNow();
  isFirstLoad &&= !hasToken() && !data && !error && link.up && !datacenterFailure && hasAcls();
  if (isFirstLoad) return html``;
  return !hasToken() && (loginEnded || anonymousIsDenied()) ? loginForms() : null;
}

export function login() {
  if (hasToken()) {
    const next = asked('next');
    if (next.startsWith('#/')) queueMicrotask(() => location.replace(next));
    const name = self?.Description || self?.AccessorID;
    const storage = loginOptions.remember
      ? 'The browser stores the token until you log out or close the tab.'
      : 'The token is kept in memory only. Reloading the page logs you out.';
    return html`<div class="start"><h1>You are logged in${name && ` as ${name}`}.</h1>
      <p class="lead">${self?.ExpirationTime && html`Token expiration: ${age(self.ExpirationTime, { both: true })}. `}${storage}</p>
      <div class="acts"><button type="button" class="main" @click=${logOut}>Log out</button></div></div>`;
  }
  return loginForms();
}
