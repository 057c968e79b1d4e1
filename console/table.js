/**
 * Tables: sorted, filtered and cut by the server, a hundred rows at a time; only rows that can be seen are drawn.
 *
 * Sort and filter stand in the address, so a link shows the same table.
 */

import { asked, set } from './place.js';
import { read } from './server.js';
import { accessNote, trouble, typed } from './talk.js';
import { count } from './time.js';
import { draw, html, own } from './view.js';

const PAGE = 100;
const ALL = 120; // so many rows are drawn without looking at what can be seen

/**
 * @typedef {{ title?: unknown, sort?: string, width?: string, number?: boolean, hide?: 's' | 'm' | 'l', cell: (row: any) => unknown,
 *             more?: (row: any) => unknown, under?: (row: any) => unknown, isSet?: (row: any) => unknown }} Column
 * sort: the field to sort by. hide: below 900, 1200 or 1400 px. more: a second line, on small screens only.
 * under: a second line outside the row's link. isSet: a table of one page omits the column if no row has a value.
 * @typedef {{ url: string, columns: Column[], key: (row: any) => string, what: string, id?: string, href?: (row: any) => string,
 *             chosen?: string, empty?: string | ((data: any) => unknown), note?: (data: any) => unknown, tools?: unknown,
 *             find?: string, unit?: string, suggestsRules?: boolean, terms?: (filter: string) => string }} Table
 * id: where a screen has several tables, what their settings begin with. find: what one can filter by; without it there
 * is no filter. empty: the text for a list without rows. note: a remark above the rows. Both receive the response.
 * terms: converts the text of the filter for the server.
 * unit: the noun of the row count, if it differs from `what`.
 * suggestsRules: the table lists the whole catalog, so a token without access is shown the rules for all names.
 */

/** @param {Table} t @param {number} page */
function pageUrl({ url, id = '', terms = String }, page) {
  const q = new URLSearchParams();
  if (asked(`${id}sort`)) q.set('sort', asked(`${id}sort`));
  if (asked(`${id}q`)) q.set('q', terms(asked(`${id}q`)));
  q.set('offset', String(page * PAGE));
  q.set('limit', String(PAGE));
  return `${url}${url.includes('?') ? '&' : '?'}${q}`;
}
/** Returns the first row, once the response for the current filter has arrived. @param {Table} t */
export function firstRow(t) {
  const filterOf = (url = '') => new URLSearchParams(url.split('?')[1]).get('q');
  const { data, url } = read(pageUrl(t, 0));
  return filterOf(url) === filterOf(pageUrl(t, 0)) ? data?.Rows?.[0] : undefined;
}

/** Column titles that sort: first the useful way round, then the other, then as the server ranks. @param {Column[]} columns @param {string} [id] */
export function heads(columns, id = '') {
  const now = asked(`${id}sort`);
  /** @param {Column} c */
  const head = (c) => {
    const up = c.sort && now === c.sort;
    const down = now === `-${c.sort}`;
    const ways = c.number ? [`-${c.sort}`, c.sort, ''] : [c.sort, `-${c.sort}`, ''];
    const next = ways[(up || down ? ways.indexOf(now) : -1) + 1];
    const button = html`<button type="button" class="sort" @click=${() => set({ [`${id}sort`]: next })}>${c.title}<span
      aria-hidden="true">${up ? ' ↑' : down ? ' ↓' : ''}</span></button>`;
    return html`<th scope="col" class="${c.number ? 'number' : ''} ${c.hide ? `not-${c.hide}` : ''}"
      aria-sort=${c.sort ? (up ? 'ascending' : down ? 'descending' : 'none') : null}>${c.sort ? button : c.title}</th>`;
  };
  return html`<thead><tr>${columns.map(head)}</tr></thead>`;
}

/** Which rows can be seen, with some above and below; told by scrolling. @param {string} key */
const view = (key) => own(`view ${key}`, () => ({ from: 0, to: 60, height: 33 }));
/** @param {{ from: number, to: number, height: number }} v */
const watching = (v) => (/** @type {HTMLTableElement} */ table) => {
  const look = () => {
    const row = /** @type {HTMLElement | null} */ (table.querySelector('tbody tr[aria-rowindex]'));
    if (row) v.height = row.offsetHeight || v.height;
    const above = -table.tBodies[0].getBoundingClientRect().top / v.height;
    const from = Math.max(0, Math.floor(above / 10) * 10 - 20);
    const to = Math.max(from + 40, Math.ceil((above + innerHeight / v.height) / 10) * 10 + 20);
    if (from === v.from && to === v.to) return;
    Object.assign(v, { from, to });
    draw();
  };
  look();
  addEventListener('scroll', look, { passive: true });
  addEventListener('resize', look);
  return () => {
    removeEventListener('scroll', look);
    removeEventListener('resize', look);
  };
};

/** @param {MouseEvent} e */
function followRow(e) {
  const target = /** @type {Element} */ (e.target);
  const row = /** @type {Element} */ (e.currentTarget);
  if (!target.closest('a, button, input') && !String(getSelection())) {
    /** @type {HTMLElement | null} */ (row.querySelector('a[data-row]'))?.click();
  }
  return false;
}
/** @param {Omit<Table, 'url'>} t @param {any} row @param {number} i */
function rowOf(t, row, i) {
  const key = t.key(row);
  const on = t.chosen === key;
  /** @param {Column} c @param {number} n */
  const cell = (c, n) => {
    const text = c.cell(row);
    const link = n === 0 && t.href;
    return html`<td class="${c.number ? 'number' : ''} ${c.hide ? `not-${c.hide}` : ''}">${
      link ? html`<a data-row href=${link(row)} aria-current=${on ? 'true' : null}>${text}</a>` : text
    }${c.under?.(row)}${c.more && html`<div class="more">${c.more(row)}</div>`}</td>`;
  };
  return { ...html`<tr aria-rowindex=${i + 2} class=${on ? 'on' : ''} @click=${followRow}>${t.columns.map(cell)}</tr>`, key };
}
/** Room for rows that are not drawn. @param {string} key @param {number} height */
const gap = (key, height) => ({
  ...html`<tr class="gap" aria-hidden="true"><td height=${Math.max(0, height)}></td></tr>`,
  key,
});

/** @param {Table} t @param {number | undefined} total */
function tools(t, total) {
  const { id = '', what, unit = what } = t;
  const text = asked(`${id}q`);
  if (!t.find && !t.tools) return null;
  const field = html`<input type="search" class="filter" data-filter placeholder=${t.find} aria-label="Filter ${what}s"
    value=${text} @input=${typed((v) => set({ [`${id}q`]: v }))}>`;
  const found = total !== undefined && (text ? count(total, 'match', 'matches') : count(total, unit));
  return html`<div class="tools">${t.find && field}<span class="dim" role="status">${found}</span><span class="push"></span>${t.tools}</div>`;
}

/** @param {Column[]} columns */
const columnWidths = (columns) => html`<colgroup>${columns.map((c) => html`<col class="${c.width || ''} ${c.hide ? `not-${c.hide}` : ''}">`)}</colgroup>`;

/** Renders a table of rows that the caller has read. @param {Omit<Table, 'url'>} t @param {any[]} rows */
export const fixedTable = (t, rows) => html`<div class="list"><table aria-label="${t.what}s">
  ${columnWidths(t.columns)}${heads(t.columns)}<tbody>${rows.map((row, i) => rowOf(t, row, i))}</tbody>
</table></div>`;

/** Returns the denial of a list, with its rules. @param {string[]} permissions such as "node:read" */
const denialOf = (permissions) => ({
  Status: 403,
  Message: `You lack ${permissions.join(' and ')}, so no entries are shown.`,
  Needs: permissions.map((permission) => permission.replace(/(.*):(.*)/, '$1_prefix "" { policy = "$2" }')).join('\n'),
});

/** @param {Table} t */
export function table(t) {
  const { id = '' } = t;
  const v = view(id + t.url.replace(/\?.*/, ''));
  const first = read(pageUrl(t, 0));
  const total = first.data?.Total;
  const text = asked(`${id}q`);
  if (first.error && !first.data) return html`<div class="list">${tools(t, total)}${trouble(first.error)}</div>`;
  if (t.suggestsRules && first.data?.Access === 'none') {
    return html`<div class="list">${trouble(first.error || denialOf(first.data.MissingPermissions))}</div>`;
  }
  const hidden = accessNote(first.data);
  if (total === 0 && (first.data.Access === 'none' || first.error)) {
    // Only the main table of a screen, which has no ID, shows the missing rule and a login form.
    return html`<div class="list">${first.error && !id ? trouble(first.error) : hidden || trouble(first.error)}</div>`;
  }
  const note = first.data && t.note?.(first.data);
  const notes = (hidden || note) && html`<div class="list-note">${hidden}${note}</div>`;
  if (total === 0) {
    const empty = typeof t.empty === 'function' ? t.empty(first.data) : hidden ? `No visible ${t.what}s.` : t.empty;
    const none = text
      ? html`No results for “${text}”. <button type="button" class="plain" @click=${() => set({ [`${id}q`]: '' })}>Clear filter</button>`
      : empty || 'No entries.';
    return html`<div class="list">${tools(t, total)}${notes}<div class="none">${none}</div></div>`;
  }
  const n = total || 0;
  const columns = t.columns.filter((c) => !c.isSet || n > PAGE || first.data?.Rows.some(c.isSet));
  const from = n > ALL ? Math.min(v.from, Math.max(0, n - 40)) : 0;
  const end = n > ALL ? Math.min(n, v.to) : n;
  /** @type {any[]} */
  const rows = [gap('above', from * v.height)];
  for (let i = from; i < end; i++) {
    const row = read(pageUrl(t, Math.floor(i / PAGE))).data?.Rows?.[i % PAGE];
    const wait = html`<tr aria-rowindex=${i + 2} class="wait"><td>…</td></tr>`;
    rows.push(row ? rowOf({ ...t, columns }, row, i) : { ...wait, key: `wait ${i}` });
  }
  rows.push(gap('below', (n - end) * v.height));
  return html`<div class="list">
    ${tools(t, total)}${notes}
    <table aria-label="${t.what}s" aria-rowcount=${n + 1} use=${watching(v)}>
      ${columnWidths(columns)}
      ${heads(columns, id)}
      <tbody>${rows}</tbody>
    </table>
  </div>`;
}
