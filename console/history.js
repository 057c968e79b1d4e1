/** The History screen: the events that `rollcall history` lists, with filters, paging and undo. The URL has all inputs. */

import { eventColumns } from './events.js';
import { undoButton } from './history_undo.js';
import { asked, here, set, to } from './place.js';
import { read } from './server.js';
import { splitKey } from './splits.js';
import { fixedTable } from './table.js';
import { button, choose, mayBeHidden, submit, trouble, typed } from './talk.js';
import { count, full, iso, MINUTE, ms } from './time.js';
import { html, own } from './view.js';

/** A blocking query for this path returns after every change. */
export const HISTORY_WATCH = 'x/events?limit=1';
const PAGE_EVENTS = 100;
/** The server's largest limit. */
const EVENTS_MAX = 500;
/** The values of the API's ?type. @type {[string, string][]} */
const KINDS = [
  ['', 'All events'],
  ['health,flapping', 'Health and maintenance'],
  ['registered,updated,moved', 'Registrations'],
  ['deregistered', 'Deregistrations'],
  ['key', 'Key/Value'],
  ['acl', 'ACL'],
  ['leader,quorum,restore', 'Cluster'],
];
/** The API's parameters for a name. @type {[string, string][]} */
const OBJECTS = [
  ['service', 'Service'],
  ['instance', 'Instance ID'],
  ['node', 'Node'],
  ['key', 'Key prefix'],
];
const FILTERS = ['kind', 'object', 'name', 'by', 'from', 'to'];

const selectedObject = () => OBJECTS.find(([value]) => value === asked('object'))?.[0] || 'service';
const isFiltered = () => FILTERS.some((name) => name !== 'object' && asked(name));

/** @param {string} object one of OBJECTS @param {string} name @param {number} limit */
function readEventsOf(object, name, limit) {
  const filters = { type: asked('kind'), [object]: name, by: asked('by'), from: asked('from'), to: asked('before') || asked('to') };
  const query = new URLSearchParams([...Object.entries(filters).filter(([, value]) => value), ['limit', String(limit)]]);
  return read(`x/events?${query}`, { alone: true, still: !!asked('before') });
}
/** The events of a service include the changes of its traffic split, which is a key. @param {number} limit */
function readEvents(limit) {
  const name = asked('name');
  const result = readEventsOf(selectedObject(), name, limit);
  const splits = name && selectedObject() === 'service' && readEventsOf('key', splitKey(name), limit).data;
  if (!Array.isArray(result.data) || !Array.isArray(splits)) return result;
  return { ...result, data: [...result.data, ...splits].sort((a, b) => ms(b.Time) - ms(a.Time)).slice(0, limit) };
}

/**
 * Reads the page that ends at ?before. Pages are divided by time, so the events of one millisecond stay on one page.
 * `next` is the value of ?before for the older events, or 0 if there are none.
 * @param {number} [limit]
 * @returns {{ events?: any[], error?: import('./server.js').Trouble, filtered?: boolean, next?: number, note?: string, since?: number }}
 */
function readPage(limit = PAGE_EVENTS + 1) {
  const { data, error, filtered, headers } = readEvents(limit);
  if (!Array.isArray(data)) return { error };
  const scanEnd = ms(headers?.get('X-Rollcall-Cut'));
  const listEnd = data.length >= limit ? ms(data.at(-1).Time) : 0;
  const next = Math.max(scanEnd, listEnd);
  const events = data.filter((event) => ms(event.Time) > next);
  if (!events.length && listEnd > scanEnd) {
    if (limit < EVENTS_MAX) return readPage(EVENTS_MAX);
    return { events: data, filtered, next: next - 1, note: `More than ${EVENTS_MAX} events have this time. Filter by name to find the others.` };
  }
  const note = scanEnd > listEnd ? `The search stopped at ${full(scanEnd)}. Older events may match.` : '';
  return { events, error, filtered, next, note, since: next ? 0 : ms(headers?.get('X-Rollcall-Since')) };
}

/** A server without history refuses every read of an earlier state with this message. */
const isDisabled = () => read('x/events?limit=1&at=1', { now: true, still: true, alone: true }).error?.Message.includes('keeps no history');

/** Converts a time of the URL to the value of a datetime-local field, which is in the user's time zone. @param {string} time */
const localTime = (time) => (ms(time) ? iso(ms(time) - new Date(time).getTimezoneOffset() * MINUTE).slice(0, 19) : '');

/** The filters apply on submission, because each search can examine many changes. */
function filterForm() {
  const form = own(`history filters ${JSON.stringify(FILTERS.map(asked))}`, () => ({
    kind: asked('kind'),
    object: selectedObject(),
    name: asked('name'),
    by: asked('by'),
    from: localTime(asked('from')),
    to: localTime(asked('to')),
    expanded: ['by', 'from', 'to'].some(asked),
  }));
  const apply = () => {
    const [from, end] = [form.from, form.to].map((time) => ms(time) && iso(ms(time)));
    const name = form.name.trim();
    set({ kind: form.kind, object: name && form.object !== 'service' && form.object, name, by: form.by.trim(), from, to: end, before: '' }, true);
  };
  /** @param {string} kind */
  const chooseKind = (kind) => {
    form.kind = kind;
    apply();
  };
  /** @param {'from' | 'to'} field @param {string} label */
  const timeField = (field, label) => {
    // The browser normalizes the value, so writing it back in each drawing would interrupt typing.
    const fill = (/** @type {HTMLInputElement} */ input) => void (input.value = form[field]);
    const input = html`<input type="datetime-local" step="1" name=${field} use=${fill} @input=${typed((time) => (form[field] = time))}>`;
    return html`<label class="further"><span>${label}</span>${[{ ...input, key: asked(field) }]}</label>`;
  };
  return html`<form class="history-filters ${form.expanded ? 'expanded' : ''}" @submit=${submit(apply)}>
    <label><span>Kind</span>${choose('Kind', form.kind, KINDS, chooseKind)}</label>
    <div class="named"><span aria-hidden="true">Name</span>
      <div>${choose('Object type', form.object, OBJECTS, (object) => (form.object = object))}
        <input name="name" data-filter aria-label="Name" spellcheck="false" autocomplete="off" autocapitalize="off" value=${form.name}
          @input=${typed((name) => (form.name = name))}></div></div>
    <label class="further"><span>Caller</span><input name="by" placeholder="Token or address" spellcheck="false" autocomplete="off" autocapitalize="off"
      value=${form.by} @input=${typed((by) => (form.by = by))}></label>
    ${timeField('from', 'From')}${timeField('to', 'To')}
    <div class="acts"><button>Apply</button>${!form.expanded && button('More filters', () => void (form.expanded = true), false, 'only-s')}
      ${isFiltered() && html`<a class="button" href=${to(['history'])}>Clear</a>`}</div>
  </form>`;
}

/** @param {ReturnType<typeof readPage>} page */
function eventPage({ events, error, filtered, next, note, since }) {
  if (!events) return trouble(error);
  const columns = [...eventColumns(), { title: html`<span class="unseen">Actions</span>`, width: 'w-age', number: true, cell: undoButton }];
  /** @param {any} event */
  const key = (event) => `${event.Index} ${event.Summary}`;
  const empty = html`<p class="none">${isFiltered() || asked('before') ? 'No events match.' : 'No events in history.'}</p>`;
  /** @param {string} label @param {string} before */
  const pageLink = (label, before) => html`<a class="button" href=${here({ before })} @click=${() => scrollTo(0, 0)}>${label}</a>`;
  return html`${(filtered || error || !events.length) && mayBeHidden('some events')}${!events.length && trouble(error)}
    ${events.length ? fixedTable({ what: 'event', columns, key }, events) : !note && empty}
    ${note && html`<p class="hint cut">${note}</p>`}
    ${!!since && html`<p class="hint cut">History starts on ${full(since)}. Earlier changes are not retained.</p>`}
    <footer class="pages"><span class="dim" role="status">${events.length > 0 && count(events.length, 'event')}</span><span class="push"></span>
      ${asked('before') && pageLink('Newest events', '')}${!!next && pageLink('Older events', new Date(next).toISOString())}</footer>`;
}

export function historyScreen() {
  const disabled = html`<p class="lead">History is disabled on this server, so changes are not recorded. Set <code>history.max_size</code> to enable it.</p>`;
  return html`<div class="head"><h1>History</h1>${isDisabled() && disabled}</div>
    ${filterForm()}<div class="history-events">${eventPage(readPage())}</div>`;
}
