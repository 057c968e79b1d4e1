/** The frame around every screen: where one is, for what time, whether it is live, and who one is. */

import { access } from './acl/access.js';
import { liveIndicator, outageBanner, serverWarning } from './cluster.js';
import { datacenterBanner, datacenterSwitch, datacentersScreen, selectedName } from './datacenters.js';
import { explain } from './explain.js';
import { HISTORY_WATCH, historyScreen } from './history.js';
import { host, zone } from './hosts.js';
import { keys, keysRead } from './kv/keys.js';
import { login, loginGate } from './login.js';
import { migrationBanner } from './migration.js';
import { node, nodes } from './nodes.js';
import { alarms, overview } from './overview.js';
import { datacenter, loginAddress, place, to } from './place.js';
import { routes } from './routes.js';
import { help, search, SCREENS } from './search.js';
import { datacenterNames, follow, hasAcls, hasToken, leaderMissing, link, self, watch } from './server.js';
import { serversScreen } from './servers.js';
import { service, services } from './services.js';
import { hideTip, sign, tape } from './signs.js';
import { dialogs, messages } from './talk.js';
import { full, past, SECOND } from './time.js';
import { upgradeBanner } from './upgrade.js';
import { afterDraw, draw, html, show } from './view.js';

/** What draws a screen, and the one in the menu that it belongs to. @type {Record<string, [() => unknown, string]>} */
const screens = {
  '': [overview, ''],
  services: [services, 'services'],
  service: [service, 'services'],
  explain: [explain, 'services'],
  nodes: [nodes, 'nodes'],
  node: [node, 'nodes'],
  host: [host, 'nodes'],
  zone: [zone, 'nodes'],
  routes: [routes, 'routes'],
  keys: [keys, 'keys'],
  history: [historyScreen, 'history'],
  access: [access, 'access'],
  servers: [serversScreen, 'servers'],
  datacenters: [datacentersScreen, 'datacenters'],
  login: [login, 'login'],
};

function person() {
  if (hasToken()) return html`<a class="person" href=${to(['login'])}>${self?.Description || 'logged in'}</a>`;
  return hasAcls() && html`<a class="person" href=${loginAddress()}>Log in</a>`;
}
function banners() {
  const t = past();
  const old = html`<div class="banner old" role="status"><p>You are viewing the state on <b>${full(t)}</b>. History is read-only.</p></div>`;
  return html`${datacenterBanner() || outageBanner()}${migrationBanner()}${upgradeBanner()}${t > 0 && old}`;
}
/** A fault in one screen leaves the others and the frame. */
function screen() {
  const known = Object.hasOwn(screens, place.screen) && screens[place.screen];
  if (!known) return html`<h1>Page not found</h1><p class="lead"><a href="#/">Back to the overview</a></p>`;
  try {
    return known[0]();
  } catch (e) {
    console.error(e);
    return html`<h1>This screen could not be displayed.</h1>
      <p class="lead">This is a bug in the console. Your services are not affected. <a href="#/">Back to the overview</a></p>`;
  }
}

let shown = '';
let title = '';
function settle() {
  const bad = alarms();
  const now = [!link.up && 'Disconnected', leaderMissing() && 'No leader', bad, datacenterNames().length > 1 && selectedName(), 'Rollcall'].filter(Boolean).join(' · ');
  if (now !== title) {
    title = now;
    document.title = now;
    /** @type {HTMLLinkElement} */ (document.querySelector('link[rel=icon]')).href = bad || leaderMissing() || !link.up ? 'icon-alarm.svg' : 'icon.svg';
  }
  document.documentElement.classList.toggle('in-past', past() > 0);
}
function page() {
  const here = screens[place.screen]?.[1];
  const pane = `${datacenter()}/${place.screen}/${['keys', 'access'].includes(place.screen) ? '' : place.args[0] || ''}`;
  if (pane !== shown) {
    shown = pane;
    afterDraw(() => {
      scrollTo(0, 0);
      hideTip();
    });
  }
  settle();
  const gate = loginGate();
  watch(gate ? 'x/overview' : place.screen === 'keys' ? keysRead() : place.screen === 'history' ? HISTORY_WATCH : 'x/overview');
  /** @param {Event} e */
  const skip = (e) => {
    e.preventDefault();
    document.getElementById('main')?.focus();
  };
  const warning = serverWarning();
  const serverAlarm = warning !== '' && html`${sign('critical', true)}<span class="unseen">${warning}: </span>`;
  const menu = SCREENS.filter(([s]) => s !== 'datacenters' || datacenterNames().length > 1).map(
    ([s, name]) => html`<a href=${to([s])} aria-current=${s === here ? 'page' : null}>${s === 'servers' && serverAlarm}${name}</a>`,
  );
  return html`<a class="skip" href="#main" @click=${skip}>Skip to content</a>
    <header class="top">
      <a class="brand" href=${to([''])} aria-label="Rollcall, overview"><svg class="logo" aria-hidden="true"><use href="#logo"></use></svg>rollcall</a>
      ${datacenterSwitch()}
      <nav aria-label="Screens">${menu}</nav>
      <span class="push"></span>
      <button type="button" class="find" @click=${search}><span>Search</span><kbd>/</kbd></button>
      ${liveIndicator()}${person()}
      <button type="button" class="plain keys" aria-label="Keyboard shortcuts and settings" @click=${help}><kbd>?</kbd></button>
    </header>
    ${!gate && tape()}${banners()}
    <main id="main" tabindex="-1">${[{ ...html`${gate || screen()}`, key: pane }]}</main>
    ${messages()}${dialogs()}`;
}

show(/** @type {Element} */ (document.getElementById('app')), page);
setInterval(() => document.hidden || draw(), SECOND);
void follow();
