/** The first screen. Without a click it says who needs somebody, since when, why, and who is hurt. */

import { asked, go, to } from './place.js';
import { read } from './server.js';
import { age, crowd, of, sign, strip } from './signs.js';
import { heads } from './table.js';
import { trouble } from './talk.js';
import { amount, clock, count, duration, iso, moment, ms, names, past, SECOND, sentence } from './time.js';
import { each, html, own } from './view.js';

/** @param {string} name */
const service = (name) => html`<a href=${to(['service', name])}>${name}</a>`;

/** A sentence that answers, and one that says where to begin. @param {any} o @returns {[string, unknown]} */
function headline({ Needs, NeedsTotal, Last }) {
  const bad = Needs.filter((/** @type {any} */ n) => n.State !== 'passing');
  if (!bad.length) {
    const last = !past() && Last?.Service && html`The most recent incident affected ${service(Last.Service)} and ended at ${clock(Last.Ended)}.`;
    return ['No unhealthy services', last];
  }
  /** @param {any} n */
  const after = (n) => bad.filter((/** @type {any} */ m) => m.Cause?.Service === n.Service).length;
  const root = bad.find(after);
  const all = Math.max(bad.length, NeedsTotal - Needs.length + bad.length || 0);
  const title = count(all, 'unhealthy service');
  const hurt = root && count(after(root), 'dependent service');
  return [
    title,
    root && html`${service(root.Service)} failed first${root.Since && `, at ${clock(root.Since)}`}; ${hurt} failed afterward.`,
  ];
}

/** @type {import('./table.js').Column[]} */
const columns = [
  { sort: 'Service', title: 'Service', cell: () => '' },
  { sort: 'Healthy', title: 'Healthy', number: true, cell: () => '' },
  { hide: 's', cell: () => '' },
  { sort: 'Since', title: 'Since', number: true, cell: () => '' },
  { sort: 'Why', title: 'Reason', cell: () => '' },
  { sort: 'Readers', title: 'Affected consumers', cell: () => '' },
];
/** As the server ranks them, causes before what they caused; by a column they are flat. @param {any[]} needs */
function sorted(needs) {
  const sort = asked('sort');
  if (!sort) return needs;
  const k = sort.replace('-', '');
  const way = sort[0] === '-' ? -1 : 1;
  /** @param {any} a @param {any} b */
  const by = (a, b) => way * (typeof a[k] === 'number' ? a[k] - b[k] : String(a[k]).localeCompare(String(b[k])));
  return needs.map((n) => ({ ...n, Cause: null })).sort(by);
}

/** @param {any} n */
function need(n) {
  const readers = n.Readers || 0;
  const hurt = readers
    ? names((n.ReaderNames || []).slice(0, readers > 3 ? 2 : 3), readers)
    : html`<span class="dim">no lookups seen</span>`;
  const routes = n.Routes > 0 && html`<span class="dim">, ${count(n.Routes, 'route').replace(' ', '\u00a0')}</span>`;
  /** @param {MouseEvent} e */
  const open = (e) => void (/** @type {Element} */ (e.target).closest('a') || go(['service', n.Service]));
  return html`<tr class=${n.Cause?.Service ? 'after' : ''} @click=${open}>
    <td><div class="who">${sign(n.State)}<a data-row href=${to(['service', n.Service])}>${n.Service}</a></div></td>
    <td class="number">${of(n.Healthy, n.Total)}</td>
    <td class="not-s">${strip(n.Marks || '', 64)}</td>
    <td class="number since">${age(n.Since, { both: true })}</td>
    <td class="why"><span class="few-lines" data-tip=${n.Why}>${n.Why}</span>${n.Notes && html` <a href=${to(['keys', n.Notes])}>Runbook</a>`}</td>
    <td class="hurt">${hurt}${routes}</td>
  </tr>`;
}
/** @param {any[]} needs @param {number} total */
const needed = (needs, total = 0) => html`<table class="needs" aria-label="Unhealthy services">
    <colgroup><col class="w-name"><col class="w-of"><col class="w-strip not-s"><col class="w-since"><col><col class="w-hurt"></colgroup>
    ${heads(columns)}
    <tbody>${each(sorted(needs), (n) => n.Service, need)}</tbody>
  </table>
  ${total > needs.length && html`<p class="hint">and ${count(total - needs.length, 'more service')}: <a href=${to(['services'], { state: 'bad' })}>show all</a></p>`}
  <p class="hint not-s"><kbd>J</kbd> <kbd>K</kbd> select, <kbd>Enter</kbd> open, <kbd>E</kbd> explain</p>`;

// ---- what just happened ----

/** The state "away" stands for a deregistered instance as well as for an unreachable node. @param {any} e */
const deregistered = (e) => e.To === 'away' && e.Why?.startsWith('deregistered');
/** @param {any} e */
function told(e) {
  const by = e.By && ` by ${e.By}`;
  const why = e.Why && html`<span class="dim">: ${e.Why}</span>`;
  if (e.Kind === 'note') return html`${e.Go ? html`<a href=${to(e.Go)}>${sentence(e.Text)}</a>` : sentence(e.Text)}${e.By && ` (${e.By})`}${why}`;
  const what = e.Service ? service(e.Service) : html`Node <a href=${to(['node', e.Node])}>${e.Node}</a>`;
  if (e.Kind === 'flaps' && e.Count === 2) {
    return html`${what} ${e.From === 'warning' ? 'had a warning' : 'failed'} for ${duration(ms(e.Time) - ms(e.First))}${why}`;
  }
  if (e.Kind === 'flaps') return html`${what} is flapping, ${count(e.Count, 'status change')}${why}`;
  const many = e.Service && e.Count > 1;
  const subject = e.Service ? html`${count(e.Count, 'instance')} of ${what}` : what;
  const is = many ? 'are' : 'is';
  if (e.Kind === 'version' || deregistered(e)) return html`${subject}: ${e.Why}`;
  if (e.To === 'maintenance') return html`${subject} put into maintenance${by}${why}`;
  if (e.To === 'passing') return html`${subject} ${e.From === 'maintenance' ? 'left maintenance' : `${is} passing${e.From ? ' again' : ''}`}`;
  if (e.To === 'away') return html`${subject} ${is} unreachable${why}`;
  return html`${subject} ${e.To === 'warning' ? `${many ? 'have' : 'has'} a warning` : 'failed'}${why}`;
}
/** The newest changes. They hold still while the pointer is on them. @param {number} limit @param {string} [name] of a service */
export function events(limit, name) {
  const me = own('events', () => ({ held: /** @type {any[] | null} */ (null) }));
  const { data, error } = read(`x/events?limit=${limit}${name ? `&service=${encodeURIComponent(name)}` : ''}`);
  const all = Array.isArray(data) ? data : [];
  const fresh = me.held ? all.findIndex((e) => e.Time === me.held?.[0]?.Time) : 0;
  /** @param {any} e */
  const row = (e) => {
    const isNew = e.Kind === 'health' && moment() - ms(e.Time) < 2500;
    const there = to([''], { at: iso(ms(e.Time) + SECOND - 1) });
    const state = e.To && !/^(version|note)/.test(e.Kind) && !deregistered(e) ? sign(e.To) : html`<span class="sign"></span>`;
    return html`<li class=${isNew ? 'new' : ''}>
      <a class="when" href=${there} data-tip="View the state at this time">${clock(e.Time)}</a>${state}<span class="few-lines">${told(e)}</span>
    </li>`;
  };
  return html`<div class="events" @pointerenter=${() => (me.held = all)} @pointerleave=${() => (me.held = null)}>
    ${fresh > 0 && html`<div class="fresh">${count(fresh, 'newer event')}</div>`}
    ${error && trouble(error)}
    <ol>${each(me.held || all, (e) => `${e.Time} ${e.Instance || e.Service || e.Text}`, row)}</ol>
    ${data && !all.length && html`<p class="none">No events in history.</p>`}
  </div>`;
}

// ---- servers and gateways ----

/** @param {string} t as Go writes it: "12.5ms", "0s" */
const contact = (t) => (t || '').replace(/\.\d+/, '').replace(/^(\d+)(\D+)$/, '$1 $2') || '–';
/** The registry's own servers, for who may see them. @param {string} [more] where their screen is */
export function servers(more) {
  const { data, error } = read('operator/autopilot/health', { now: true });
  if (!data?.Servers) return error && error.Status !== 403 ? trouble(error) : null;
  /** @param {any} s */
  const row = (s) => html`<tr>
    <td>${sign(s.Healthy ? 'passing' : 'critical')} ${s.Name}${s.Leader && html` <span class="dim">leader</span>`}</td>
    <td class="number">${s.Leader ? html`<span class="dim">–</span>` : contact(s.LastContact)}</td>
    <td class="number">${age(s.StableSince)}</td>
  </tr>`;
  return html`<table aria-label="Servers">
    <colgroup><col><col class="w-has"><col class="w-team"></colgroup>
    <thead><tr>
      <th scope="col">${more ? html`<a href=${more}>Servers</a>` : 'Servers'}</th>
      <th scope="col" class="number">Last contact</th><th scope="col" class="number">Stable for</th>
    </tr></thead>
    <tbody>${each(data.Servers, (s) => s.ID || s.Name, row)}</tbody>
  </table>`;
}
const LATE = 10 * SECOND;
function gateways() {
  const { data } = read('x/gateways');
  if (!Array.isArray(data) || !data.length) return null;
  const late = data.filter((g) => g.Error || moment() - ms(g.Synced) > LATE);
  const rest = data.length - late.length;
  /** @param {any} g */
  const row = (g) => html`<tr>
    <td>${sign('warning')} <a href=${to(['routes'])}>${g.Name}</a> <span class="dim">${g.Kind}</span>
      <div class="under">${g.Error}</div></td>
    <td class="number">${age(g.Synced)} old</td>
  </tr>`;
  return html`<table aria-label="Gateways">
    <colgroup><col><col class="w-has"></colgroup>
    <thead><tr><th scope="col">Gateways</th><th scope="col" class="number">Configuration</th></tr></thead>
    <tbody>${each(late, (g) => g.Name, row)}${
      rest > 0 && html`<tr><td>${sign('passing')} ${count(rest, late.length ? 'other gateway' : 'gateway')}</td><td class="number">up to date</td></tr>`
    }</tbody>
  </table>`;
}

// ---- the screen ----

const FIRST = () =>
  [
    `curl -X PUT ${location.origin}/v1/agent/service/register -d '{`,
    '  "Name": "web", "Port": 8080,',
    `  "Check": {"HTTP": "http://127.0.0.1:8080/", "Interval": "2s"}}'`,
  ].join('\n');
const nothing = () => html`<div class="start">
  <h1>No services are registered.</h1>
  <p class="lead">Register a service from a terminal. It appears here within a second.</p>
  <pre>${FIRST()}</pre>
  ${servers(to(['servers']))}
</div>`;

/** @param {any} f */
function figures(f) {
  const told = [
    f?.WriteP99Ms > 0 && `Write latency (p99): ${f.WriteP99Ms.toFixed(1)} ms.`,
    f?.ChangeToGatewayP99Ms > 0 && `Gateway notification latency (p99): ${f.ChangeToGatewayP99Ms.toFixed(1)} ms.`,
    f?.ChecksPerSecond >= 1 && `Checks per second: ${amount(Math.round(f.ChecksPerSecond))}.`,
  ].filter(Boolean);
  return told.length > 0 && html`<p class="figures dim">${told.join(' ')}</p>`;
}

export function overview() {
  const { data: o, error } = read('x/overview');
  if (!o) return error ? html`<h1>The overview is unavailable.</h1>${trouble(error)}` : html`<h1 class="waits"> </h1>`;
  const alone = o.Services === 1 && o.Roll?.[0]?.[0] === 'consul'; // the server itself
  if (!o.Services || alone) return error ? html`<h1>No services are visible to your token.</h1>${trouble(error)}` : nothing();
  const needs = o.Needs || [];
  const tidy = (!needs.length && !past() && o.Tidy) || [];
  const [title, more] = headline({ ...o, Needs: needs });
  return html`<div class="over">
    <div>
      <div class="head"><h1>${title}</h1>${more && html`<p class="lead">${more}</p>`}</div>
      ${needs.length > 0 && needed(needs, o.NeedsTotal)}
      <section>
        <h2><a href=${to(['services'])}>All services</a> <span class="dim">${count(o.Services, 'service')} by severity, ${count(o.Instances, 'instance')}</span></h2>
        ${crowd(o.Roll || [], o.Services, (name) => go(['service', name]))}
      </section>
      <section class="pair">${servers(to(['servers']))}${gateways()}</section>
      ${
        tidy.length > 0 &&
        html`<section><h2>Recommendations</h2><ul class="tidy">${tidy.map(
          (/** @type {any} */ t) => html`<li><a href=${to(t.Go, t.Query)}>${t.Text}</a></li>`,
        )}</ul></section>`
      }
      ${figures(o.Figures)}
    </div>
    <aside><h2>${past() ? 'Preceding' : 'Recent'} events</h2>${events(26)}</aside>
  </div>`;
}
/** How many services need somebody, for the title of the window. */
export const alarms = () => /** @type {any} */ (read('x/overview', { now: true }).data)?.NeedsTotal || 0;
