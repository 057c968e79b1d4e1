/** Time: the moment that is shown, the span of the tape, and how times and amounts are written. */

import { asked } from './place.js';

export const SECOND = 1000;
export const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;

/** @typedef {string | number | Date | null | undefined} When */

/** Parses a time from the URL. Date.parse() alone would read 31 February as a day in March. @param {string} text */
const parseTime = (text) => {
  const day = /^\d{4}-\d\d-(\d\d)/.exec(text);
  return day && new Date(day[0]).getUTCDate() !== +day[1] ? NaN : Date.parse(text);
};
const LOCAL_TIME = /^(today|yesterday|(\d{4})-(\d\d?)-(\d\d?))?(?:[ T]*([01]?\d|2[0-3]):([0-5]?\d)(?::([0-5]?\d(?:\.\d+)?))?)?$/i;
/**
 * Parses "14:03", "yesterday 14:03" or "2026-01-31 14:03" in the user's time zone, because the server would assume UTC.
 * A time without a day is its most recent occurrence. Returns 0 for any other text.
 * @param {string} text
 */
export function parseLocalTime(text) {
  const [match, dayText, year, month, day, hours = 0, minutes = 0, seconds = 0] = LOCAL_TIME.exec(text.trim()) || [];
  const date = year ? new Date(+year, +month - 1, +day) : new Date();
  if (!match || (year && date.getMonth() !== +month - 1)) return 0;
  const timeOnDate = () => date.setHours(+hours, +minutes, 0, Math.round(+seconds * SECOND));
  if (dayText ? /yesterday/i.test(dayText) : timeOnDate() > Date.now()) date.setDate(date.getDate() - 1);
  return timeOnDate();
}
/** The chosen moment in the past; 0 is now. */
export const past = () => parseTime(asked('at')) || 0;
/** What the page shows as the present. */
export const moment = () => past() || Date.now();
/** As the server takes it. @param {number} t */
export const iso = (t) => new Date(t).toISOString().replace(/\.\d+/, '');
/** Go's zero time stands for "never". @param {When} t */
export const ms = (t) => {
  const n = typeof t === 'number' ? t : t ? +new Date(t) : 0;
  return n > 0 ? n : 0;
};

/**
 * The span that the tape and each lane show. `x` gives a time its place from 0 to 1, `t` is the way back.
 * In 24 hours the last one has a third of the room, as that is where one looks first: @fold is where it begins.
 * @typedef {{ from: number, to: number, fold: number, share: number, name: string, x: (t: number) => number, t: (x: number) => number }} Span
 * @returns {Span}
 */
export function span() {
  const wish = asked('span') || '24h';
  const [a, b] = wish.split('~').map(parseTime);
  const zoomed = b > a;
  const to = zoomed ? b : Math.ceil(Date.now() / (10 * SECOND)) * 10 * SECOND;
  const hours = { '1h': 1, '6h': 6 }[wish] || 24;
  const from = zoomed ? a : to - hours * HOUR;
  const folds = !zoomed && hours === 24;
  const fold = folds ? to - HOUR : from;
  const share = folds ? 0.64 : 0;
  /** @param {number} t */
  const x = (t) => {
    const far = share && (share * (t - from)) / (fold - from);
    return Math.min(1, Math.max(0, t < fold ? far : share + ((1 - share) * (t - fold)) / (to - fold)));
  };
  /** @param {number} v */
  const t = (v) =>
    v < share ? from + ((fold - from) * v) / share : fold + ((to - fold) * (v - share)) / (1 - share);
  return { from, to, fold, share, name: zoomed ? '' : `${hours}h`, x, t };
}

const STEPS = [1, 2, 5, 10, 15, 30, 60, 180, 360, 720].map((n) => n * MINUTE);
/** Round times on the axis of a span, at most about @most of them. @param {Span} s @param {number} most */
export function marks(s, most) {
  const zone = new Date(s.to).getTimezoneOffset() * MINUTE;
  /** @type {{ t: number, x: number }[]} */
  const out = [];
  for (const [a, b, room] of [
    [s.from, s.fold, most * s.share],
    [s.fold, s.to, most * (1 - s.share)],
  ]) {
    const step = STEPS.find((d) => (b - a) / d <= room) || DAY;
    for (let t = Math.ceil((a - zone) / step) * step + zone; t < b; t += step) out.push({ t, x: s.x(t) });
  }
  return out.filter((m) => m.x > 0.015 && m.x < 0.985 && (!s.share || m.t === s.fold || Math.abs(m.x - s.share) > 0.03));
}

/** @param {Intl.DateTimeFormatOptions} o */
const format = (o) => {
  const f = new Intl.DateTimeFormat('en-GB', o);
  return /** @param {number} t */ (t) => (Number.isFinite(t) ? f.format(t) : '');
};
/** @type {Intl.DateTimeFormatOptions} */
const minutes = { hour: '2-digit', minute: '2-digit' };
/** @type {Intl.DateTimeFormatOptions} */
const seconds = { ...minutes, second: '2-digit' };
/** @type {Intl.DateTimeFormatOptions} */
const date = { day: 'numeric', month: 'long', year: 'numeric' };
export const full = format({ weekday: 'long', ...date, ...seconds, timeZoneName: 'short' });
export const minute = format(minutes);
const second = format(seconds);
const weekday = format({ weekday: 'short', ...minutes });
const day = format({ day: 'numeric', month: 'short' });
const year = format({ ...date, month: 'short' });
/** A time as short as it is clear: the farther away, the coarser. @param {When} when @param {number} [from] */
export function clock(when, from = moment()) {
  const t = ms(when);
  const gap = from - t;
  if (Math.abs(gap) < 20 * HOUR) return second(t);
  if (gap > 0 && gap < 6 * DAY) return weekday(t);
  return Math.abs(gap) < 300 * DAY ? day(t) : year(t);
}
/** Returns "until 14:30", with the date if the end is not near. @param {When} end */
export function untilText(end) {
  const t = ms(end);
  if (!t) return 'until it is ended';
  return `until ${Math.abs(t - Date.now()) < 20 * HOUR ? '' : `${day(t)} `}${minute(t)}`;
}
/** @type {Record<string, number>} */
const UNITS = { s: SECOND, m: MINUTE, h: HOUR, d: DAY };
/** Converts a text such as "1h30m" or "2d" to milliseconds. Returns 0 if it is invalid. @param {string} text */
export function parseDuration(text) {
  const compact = text.replaceAll(' ', '');
  if (!/^(\d{1,6}(\.\d+)?[smhd])+$/.test(compact)) return 0;
  return Math.round([...compact.matchAll(/([\d.]+)(.)/g)].reduce((sum, [, number, unit]) => sum + +number * UNITS[unit], 0));
}
/** @param {number} t */
export function duration(t) {
  const s = Math.max(0, Math.round(t / SECOND));
  if (s < 100) return `${s} s`;
  if (s < 6000) return `${Math.round(s / 60)} min`;
  return s < 48 * 3600 ? `${Math.round(s / 3600)} h` : `${Math.round(s / 86400)} days`;
}

const numbers = new Intl.NumberFormat('en-GB');
/** @param {number} n */
export const amount = (n) => numbers.format(n || 0);
/** @param {number} n @param {string} one @param {string} [more] */
export const count = (n, one, more = `${one}s`) => `${amount(n)} ${n === 1 ? one : more}`;
/** "a, b and 7 more" @param {string[]} names @param {number} [all] */
export function names(names, all = names.length) {
  if (all > names.length) return `${names.join(', ')} and ${amount(all - names.length)} more`;
  return names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} and ${names[names.length - 1]}`;
}
/** Removes the zero units from a Go duration: "1m0s" becomes "1m". @param {string} s */
export const shortDuration = (s) => s.replace(/(?<=[hm])0[ms]/g, '');
/** Shortens a UUID inside an ID to its first eight digits, as Nomad does. @param {string} id */
export const shortId = (id) => id.replace(/([\da-f]{8})(-[\da-f]{4}){3}-[\da-f]{12}/gi, (uuid, start) => (uuid === id ? id : `${start}…`));
/** @param {string} s */
export const sentence = (s) => (s ? s[0].toUpperCase() + s.slice(1) : '');
