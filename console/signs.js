/**
 * What the page draws with: signs, bars, lanes, the tape and ages.
 *
 * Height is severity, colour repeats it, and healthy has no colour. So everything can be read in black and white.
 */

import { place, set, wishes } from './place.js';
import { read, request } from './server.js';
import { amount, clock, count, duration, full, iso, marks, minute, MINUTE, moment, ms, past, SECOND, span } from './time.js';
import { draw, html, own, svg } from './view.js';

export const STATES = ['passing', 'warning', 'critical', 'maintenance', 'away'];
/** @type {Record<string, string>} */
export const WORDS = {
  passing: 'passing',
  warning: 'warning',
  critical: 'critical',
  maintenance: 'maintenance',
  away: 'node unreachable',
};

/** @param {string} state @param {boolean} [silent] beside a word that says the same */
export function sign(state, silent = false) {
  const known = WORDS[state] ? state : 'passing';
  return silent
    ? html`<svg class="sign ${known}" aria-hidden="true"><use href=${`#${known}`}></use></svg>`
    : html`<svg class="sign ${known}" role="img" aria-label=${WORDS[known]}><use href=${`#${known}`}></use></svg>`;
}

// ---- tips: one for the page, for pointer and keyboard ----

const tip = () => /** @type {HTMLElement} */ (document.getElementById('tip'));
/** @param {string} text @param {{ left: number, top: number, width?: number, height?: number }} at */
export function showTip(text, { left, top, width = 0, height = 14 }) {
  const t = tip();
  t.textContent = text;
  t.hidden = false;
  const x = Math.min(innerWidth - t.offsetWidth - 8, left + width / 2 - t.offsetWidth / 2);
  const above = top - t.offsetHeight - 8;
  t.style.translate = `${Math.max(8, x)}px ${above > 4 ? above : top + height + 8}px`;
}
export const hideTip = () => {
  tip().hidden = true;
};
for (const name of ['pointerover', 'focusin'])
  document.addEventListener(name, (e) => {
    const target = /** @type {Element} */ (e.target);
    const it = /** @type {HTMLElement | null} */ (target.closest?.('[data-tip]'));
    if (it?.dataset.tip) showTip(it.dataset.tip, it.getBoundingClientRect());
    else if (!target.closest?.('.shows-tip')) hideTip();
  });
document.addEventListener('scroll', hideTip, { capture: true, passive: true });

// ---- bars: one for each instance, service or gateway ----

const HEIGHTS = [8, 11, 14, 11, 14];
/** One path for each state. @param {string} states digits @param {number} pitch @param {number} width @param {number} perRow @param {number} rowHeight */
function bars(states, pitch, width, perRow, rowHeight) {
  const paths = STATES.map(() => '');
  [...states].forEach((digit, i) => {
    const height = HEIGHTS[+digit];
    const y = Math.floor(i / perRow) * rowHeight + 14;
    paths[+digit] += `M${((i % perRow) * pitch).toFixed(1)} ${y}v-${height}h${width}v${height}z`;
  });
  return paths.map((d, i) => d && svg`<path class="bar ${STATES[i]}" d=${d}></path>`);
}
/** The states of some things, in little room. @param {string} states @param {number} [room] px */
export function strip(states, room = 104) {
  const fits = room / 2;
  const thin = states.length / fits;
  const shown = thin > 1 ? Array.from({ length: fits }, (_, i) => states[Math.floor(i * thin)]).join('') : states;
  const pitch = Math.max(2, Math.min(5, Math.floor(room / Math.max(1, shown.length))));
  return html`<svg class="strip" width=${room} height="14" viewBox="0 0 ${room} 14" aria-hidden="true">
    ${bars(shown, pitch, pitch === 5 ? 3 : pitch - 1.4, Infinity, 14)}
  </svg>`;
}

/**
 * All services, worst first, a bar each: the pointer reads them, arrow keys walk, Enter opens.
 * @param {[string, number, number, number][]} rows name, state, healthy, all
 * @param {number} total @param {(name: string) => void} open
 */
export function crowd(rows, total, open) {
  const me = own('crowd', () => ({ width: 0, at: -1 }));
  const pitch = total > 1000 ? 4 : 6;
  const perRow = Math.max(1, Math.floor((me.width || 900) / pitch));
  const lines = Math.min(total > 1000 ? 4 : 99, Math.ceil(rows.length / perRow));
  const shown = rows.slice(0, perRow * lines);
  const at = Math.min(me.at, shown.length - 1);
  /** @param {number} i */
  const says = (i) => `${shown[i][0]}: ${shown[i][2]} of ${count(shown[i][3], 'instance')} healthy`;
  /** @param {Event} e @param {number} i */
  const point = (e, i) => {
    if (i === me.at) return false;
    me.at = i;
    const box = /** @type {Element} */ (e.currentTarget).getBoundingClientRect();
    if (i < 0) hideTip();
    else showTip(says(i), { left: box.left + (i % perRow) * pitch, top: box.top + Math.floor(i / perRow) * 20, height: 16 });
    return true;
  };
  /** @param {PointerEvent} e */
  const under = (e) => {
    const box = /** @type {Element} */ (e.currentTarget).getBoundingClientRect();
    const column = Math.floor((e.clientX - box.left) / pitch);
    const i = Math.floor((e.clientY - box.top) / 20) * perRow + column;
    return column < perRow && i >= 0 && i < shown.length ? i : -1;
  };
  /** @param {KeyboardEvent} e */
  const key = (e) => {
    if (e.key === 'Enter' && at >= 0) open(shown[at][0]);
    /** @type {Record<string, number>} */
    const steps = { ArrowRight: 1, ArrowLeft: -1, ArrowDown: perRow, ArrowUp: -perRow, Home: -Infinity, End: Infinity };
    const step = steps[e.key];
    if (!step) return false;
    e.preventDefault();
    return point(e, Math.max(0, Math.min(shown.length - 1, at + step)));
  };
  /** @param {HTMLElement} box */
  const measure = (box) => {
    const o = new ResizeObserver(() => {
      if (me.width === box.clientWidth) return;
      me.width = box.clientWidth;
      draw();
    });
    o.observe(box);
    return () => o.disconnect();
  };
  const rest = total - shown.length;
  return html`<div class="crowd shows-tip" tabindex="0" role="application" use=${measure}
      aria-label="All services by severity. Use the arrow keys to select a service and Enter to open it."
      @pointermove=${(/** @type {PointerEvent} */ e) => point(e, under(e))}
      @pointerleave=${(/** @type {Event} */ e) => point(e, -1)}
      @blur=${(/** @type {Event} */ e) => point(e, -1)}
      @keydown=${key}
      @click=${(/** @type {PointerEvent} */ e) => {
        const i = under(e);
        if (i >= 0) open(shown[i][0]);
      }}>
      <svg width=${perRow * pitch} height=${Math.max(16, lines * 20 - 4)} aria-hidden="true">
        ${
          at >= 0 &&
          svg`<rect class="here" x=${(at % perRow) * pitch - 1.5} y=${Math.floor(at / perRow) * 20 - 2} width=${pitch} height="19"></rect>`
        }
        ${bars(shown.map((r) => r[1]).join(''), pitch, pitch === 6 ? 2.5 : 2, perRow, 20)}
      </svg>
      <span class="unseen" aria-live="polite">${at >= 0 && says(at)}</span>
    </div>
    ${rest > 0 && html`<p class="hint">and ${count(rest, 'more service')}${shown[shown.length - 1]?.[1] === 0 && ', all healthy'}</p>`}`;
}

// ---- lanes: the past of one thing ----

/** @typedef {[number, number, string, string?][]} Past time, state, why, by whom */
const LANE = [2, 9, 14, 9, 14];
/** Where the pointer went down, while it drags. */
/** @type {{ x: number, t: number } | null} */
let drag = null;
/** @param {string} selector @param {Record<string, string | number>} attributes */
const everywhere = (selector, attributes) => {
  for (const node of document.querySelectorAll(selector))
    for (const [k, v] of Object.entries(attributes)) node.setAttribute(k, String(v));
};
/** @param {PointerEvent} e */
function pointed(e) {
  const box = /** @type {Element} */ (e.currentTarget).getBoundingClientRect();
  const x = Math.max(0, Math.min(1, (e.clientX - box.left) / box.width));
  return { x, t: span().t(x), px: 1 / box.width, at: { left: e.clientX, top: box.top } };
}
/** What was so at a time; short troubles are found from three pixels away. @param {Past} h @param {number} t @param {number} near */
function entryAt(h, t, near) {
  let k = -1;
  h.forEach((e, i) => {
    if (e[0] <= t || (e[1] > 0 && e[0] <= near)) k = i;
  });
  return k > 0 && !h[k][1] && h[k - 1][1] && h[k][0] > 2 * t - near ? k - 1 : k;
}
/** @param {Past} h @param {number} t @param {number} near */
function tells(h, t, near) {
  const k = entryAt(h, t, near);
  if (k < 0) return `${clock(t)}  no history`;
  const [time, state, why, by] = h[k];
  const word = WORDS[STATES[state]];
  const said = [why, by && `(${by})`].filter(Boolean).join(' ');
  const changed = k > 0 && time >= span().from;
  const line = changed
    ? `${clock(time)}  ${WORDS[STATES[h[k - 1][1]]]} → ${word}`
    : `${clock(t)}  ${word} since ${clock(time)}`;
  return (changed || state) && said ? `${line}\n${said}` : line;
}
/** A quiet line, with a block wherever something was wrong. Point to read, drag to zoom. @param {Past} h */
export function lane(h) {
  const s = span();
  const end = Math.min(s.to, moment());
  const paths = STATES.map(() => '');
  h.forEach(([time, state], i) => {
    const a = s.x(time) * 1000;
    const until = h[i + 1] ? h[i + 1][0] : end;
    const wide = Math.max((s.x(until) - s.x(time)) * 1000, state && until > s.from && time < s.to ? 2.4 : 0);
    if (wide > 0) paths[state] += `M${a.toFixed(1)} 14v-${LANE[state]}h${wide.toFixed(1)}V14z`;
  });
  /** @param {PointerEvent} e */
  const move = (e) => {
    const p = pointed(e);
    everywhere('.lane .cursor', { d: `M${(p.x * 1000).toFixed(1)} 0V14` });
    if (drag) {
      everywhere('.lane .drag', { x: Math.min(drag.x, p.x) * 1000, width: Math.abs(p.x - drag.x) * 1000 });
      showTip(`${clock(Math.min(drag.t, p.t))} to ${clock(Math.max(drag.t, p.t))}`, p.at);
    } else showTip(tells(h, p.t, span().t(Math.min(1, p.x + 3 * p.px))), p.at);
    return false;
  };
  /** @param {PointerEvent} e */
  const down = (e) => {
    if (e.button || e.pointerType !== 'mouse') return false;
    e.preventDefault();
    /** @type {Element} */ (e.currentTarget).setPointerCapture(e.pointerId);
    drag = pointed(e);
    return false;
  };
  /** @param {PointerEvent} e */
  const up = (e) => {
    const p = pointed(e);
    const from = drag;
    drag = null;
    everywhere('.lane .drag', { width: 0 });
    if (!from || Math.abs(p.x - from.x) < 6 * p.px) return false;
    const [a, b] = [from.t, p.t].sort((x, y) => x - y);
    set({ span: `${iso(a)}~${iso(Math.max(b, a + MINUTE))}` });
    return true;
  };
  const leave = () => {
    everywhere('.lane .cursor', { d: '' });
    hideTip();
    return false;
  };
  return html`<svg class="lane shows-tip" viewBox="0 0 1000 14" preserveAspectRatio="none" aria-hidden="true"
    @pointermove=${move} @pointerdown=${down} @pointerup=${up} @pointerleave=${leave}
    @click=${(/** @type {Event} */ e) => {
      e.stopPropagation();
      return false;
    }}>
    ${paths.map((d, i) => d && svg`<path class="bar ${STATES[i]}" d=${d}></path>`)}
    <path class="cursor" d=""></path><rect class="drag" y="0" height="14" width="0"></rect>
  </svg>`;
}
/** The clock above the lanes. */
export const axis = () => html`<svg class="axis" width="100%" height="20" aria-hidden="true">
    ${marks(span(), innerWidth < 1700 ? 4 : 7)
      .filter((m) => m.x > 0.05 && m.x < 0.95)
      .filter((m, i, all) => i === all.length - 1 || all[i + 1].x - m.x > (innerWidth < 1700 ? 0.26 : 0.16))
      .map((m) => svg`<text x="${m.x * 100}%" y="14">${minute(m.t)}</text>`)}
    ${span().share > 0 && svg`<line class="scale-change" x1="${span().share * 100}%" x2="${span().share * 100}%" y1="16" y2="25"></line>`}
  </svg><span class="unseen">Health history</span>`;

// ---- the tape: one clock for the whole page. It shows when something was wrong, and takes every screen there ----

/** @typedef {{ from: number, to: number, failing: number[], warning: number[] }} Part */
/** @param {import('./time.js').Span} s @returns {Part[]} */
function parts(s) {
  const asks = s.share
    ? [
        [s.from, s.fold, 320],
        [s.fold, s.to, 180],
      ]
    : [[s.from, s.to, 500]];
  return asks.flatMap(([a, b, n]) => {
    const { data: d, error } = read(`x/tape?from=${iso(a)}&to=${iso(b)}&n=${n}`, { now: true, still: true });
    if (error || !d?.Critical) return []; // A token without permission receives only zeros.
    return [{ from: ms(d.From) || a, to: ms(d.To) || b, failing: d.Critical, warning: d.Warning || [] }];
  });
}
/** @param {import('./time.js').Span} s @param {Part} p @param {number[]} values @param {(n: number) => number} height */
function blocks(s, p, values, height) {
  const a = s.x(p.from) * 1000;
  const wide = (s.x(p.to) * 1000 - a) / values.length;
  let d = '';
  for (let i = 0; i < values.length; i++) {
    if (values[i]) d += `M${(a + i * wide).toFixed(1)} 22v-${height(values[i]).toFixed(1)}h${Math.max(2, wide).toFixed(1)}V22z`;
  }
  return d;
}
/** @param {Part[]} data @param {number} t */
function says(data, t) {
  const p = data.find((x) => t >= x.from && t <= x.to);
  const i = p ? Math.min(p.failing.length - 1, Math.floor(((t - p.from) / (p.to - p.from)) * p.failing.length)) : 0;
  const failing = p?.failing[i] || 0;
  const warning = p?.warning[i] || 0;
  const both = [failing && `${count(failing, 'instance')} failing`, warning && `${count(warning, 'instance')} with a warning`];
  return both.filter(Boolean).join(', ') || (p ? 'all healthy' : 'no history available');
}

let timer = 0;
/** Shows the page as it was at @t; from now on it is live. @param {number} t */
function move(t) {
  clearTimeout(timer);
  timer = setTimeout(() => set({ at: t >= Date.now() - 5 * SECOND ? '' : iso(t) }), 60);
}
/** To the next change, or the one before; of the service that is open. @param {1 | -1} way */
export async function jump(way) {
  if (way > 0 && !past()) return;
  const service = ['service', 'explain'].includes(place.screen) && `&service=${encodeURIComponent(place.args[0])}`;
  const a = await request('GET', `x/change?dir=${way}&from=${iso(moment())}${service || ''}`);
  const t = ms(a.body?.Time);
  if (t) set({ at: t + SECOND > Date.now() ? '' : iso(t + SECOND - 1) });
  else if (way > 0) set({ at: '' });
}

/** Explains the colors of the timeline, and labels the part that has a larger scale. @param {import('./time.js').Span} s */
function timelineLegend(s) {
  const zoom = Math.round((1 - s.share) / (s.to - s.fold) / (s.share / (s.fold - s.from)));
  return html`<div class="timeline-legend">
    <span><span class="not-s">Instances: </span><i class="swatch critical"></i>failing <i class="swatch warning"></i>warning</span>
    ${s.share > 0 && html`<span class="enlarged">Last hour<span class="not-s">, enlarged ${zoom}×</span></span>`}
  </div>`;
}

export function tape() {
  const s = span();
  const at = past();
  const data = parts(s);
  /** @param {PointerEvent} e */
  const point = (e) => {
    const box = /** @type {Element} */ (e.currentTarget).getBoundingClientRect();
    const t = s.t(Math.max(0, Math.min(1, (e.clientX - box.left) / box.width)));
    showTip(`${clock(t, Date.now())}\n${says(data, t)}`, { left: e.clientX, top: box.top, height: box.height });
    return false;
  };
  const leave = () => {
    hideTip();
    return false;
  };
  /** @param {KeyboardEvent} e */
  const key = (e) => {
    /** @type {Record<string, number>} */
    const steps = { ArrowLeft: -1, ArrowDown: -1, ArrowRight: 1, ArrowUp: 1, PageDown: -60, PageUp: 60 };
    const step = steps[e.key];
    if (!step) return false;
    e.preventDefault();
    const t = moment() + step * MINUTE;
    set({ at: t >= Date.now() - 5 * SECOND ? '' : iso(t) });
    return false;
  };
  /** @param {string} name */
  const choice = (name) => html`<button type="button" aria-pressed=${s.name === name}
    @click=${() => set({ span: name === '24h' ? '' : name })}>${name.replace('h', ' h')}</button>`;
  const zoomed = html`<button type="button" aria-pressed="true" data-tip="Reset to 24 hours"
    @click=${() => set({ span: '' })}>${duration(s.to - s.from)} ×</button>`;
  const value = String(at ? Math.round(s.x(at) * 1000) : 1000);
  return html`<div class="tape">
    <div class="spans" role="group" aria-label="Time range">${['1h', '6h', '24h'].map(choice)}${!s.name && zoomed}</div>
    <button type="button" class="plain step" aria-label="Previous change" data-tip="Previous change  [" @click=${() => jump(-1)}>‹</button>
    <div class="reel shows-tip" @pointermove=${point} @pointerleave=${leave}>
      ${timelineLegend(s)}
      <svg width="100%" height="36" aria-hidden="true">
        ${s.share > 0 && svg`<rect class="near" x="${s.share * 100}%" width="${(1 - s.share) * 100}%" y="0" height="23"></rect>`}
        <svg viewBox="0 0 1000 22" preserveAspectRatio="none" width="100%" height="22">
          <path class="bar warning" d=${data.map((p) => blocks(s, p, p.warning, () => 2.5)).join('')}></path>
          <path class="bar critical" d=${data.map((p) => blocks(s, p, p.failing, (n) => Math.min(21, 4 + Math.log2(n) * 2.4))).join('')}></path>
        </svg>
        <line class="base" x1="0" x2="100%" y1="22.5" y2="22.5"></line>
        ${s.share > 0 && svg`<line class="scale-change" x1="${s.share * 100}%" x2="${s.share * 100}%" y1="-14" y2="23"></line>`}
        ${marks(s, 13).map((m, i) => svg`<text class=${i % 2 ? 'odd' : ''} x="${m.x * 100}%" y="34">${minute(m.t)}</text>`)}
        ${at >= s.from && svg`<line class="needle" x1="${s.x(at) * 100}%" x2="${s.x(at) * 100}%" y1="0" y2="25"></line>`}
      </svg>
      <input type="range" min="0" max="1000" value=${value} aria-label="Point in time" aria-valuetext=${at ? full(at) : 'now'}
        @keydown=${key} @input=${(/** @type {any} */ e) => move(s.t(e.target.value / 1000))}>
    </div>
    <button type="button" class="plain step" aria-label="Next change" data-tip="Next change  ]" disabled=${!at} @click=${() => jump(1)}>›</button>
    ${
      at
        ? html`<button type="button" class="back" @click=${() => set({ at: '' })}>Back to now <kbd>N</kbd></button>`
        : html`<div class="clock">${clock(Date.now())}</div>`
    }
  </div>`;
}

// ---- times and amounts ----

/**
 * How long ago, with the date at hover and focus; the key t turns all ages of the page into clock times.
 * @param {import('./time.js').When} when @param {{ both?: boolean, never?: string }} [how]
 */
export function age(when, { both = false, never = '–' } = {}) {
  const t = ms(when);
  if (!t) return html`<span class="dim">${never}</span>`;
  const gap = moment() - t;
  const text = duration(Math.abs(gap));
  const note = `${full(t)}\n${gap < 0 ? `in ${text}` : `${text} ${past() ? 'before' : 'ago'}`}`;
  return html`<time datetime=${iso(t)} data-tip=${note}>${both || wishes.clock ? clock(t) : text}${
    both && html` <span class="dim">${text}</span>`
  }</time>`;
}
/** @param {number} a @param {number} b */
export const of = (a, b) => html`<span class="of">${amount(a)} <i>of</i> ${amount(b)}</span>`;
