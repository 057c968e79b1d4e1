/**
 * Draws the page: templates, lists by key, and state that lives as long as somebody draws it.
 *
 * The page is one function of what is known. After each event that a template listens to, and
 * whenever draw() is called, that function runs again, and only what differs reaches the document.
 * A value in a template becomes text, never markup, whatever it holds.
 *
 *     html`<a href=${to} @click=${f} use=${mounted}>${text}</a>`
 *
 * - An attribute with the value false, null or undefined is left out; `value` and `checked` set what
 *   the field holds; `@event` listens, and draws again unless the listener returns false; `use` gets
 *   the element once it is in the document, and may return what is to run when it has left.
 * - Between tags may stand text, a template, an array of them, or nothing (false, null, undefined).
 * - White space with a line break in it is dropped beside a tag or a value.
 */

/**
 * @typedef {{ parts: TemplateStringsArray, values: unknown[], svg: boolean, key?: unknown }} Piece
 * @typedef {{ node: number, value?: number, name?: string, text?: string[] }} Hole
 * @typedef {{ content: DocumentFragment, holes: Hole[] }} Pattern
 */

/** @param {TemplateStringsArray} parts @param {unknown[]} values @returns {Piece} */
export const html = (parts, ...values) => ({ parts, values, svg: false });
/** Inside of an <svg>. @param {TemplateStringsArray} parts @param {unknown[]} values @returns {Piece} */
export const svg = (parts, ...values) => ({ parts, values, svg: true });
/**
 * One template for each item; its part of the document follows the item when the order changes.
 * @template T
 * @param {Iterable<T>} items
 * @param {(item: T, i: number) => unknown} key
 * @param {(item: T, i: number) => Piece} piece
 */
export const each = (items, key, piece) => [...items].map((x, i) => ({ ...piece(x, i), key: key(x, i) }));

// ---- templates ----

/** Browsers that know of it let nobody else make markup of text: the server's policy says so. */
const { trustedTypes = { createPolicy: (/** @type {string} */ _, /** @type {any} */ p) => p } } = /** @type {any} */ (globalThis);
const policy = trustedTypes.createPolicy('view', { createHTML: (/** @type {string} */ s) => s });

/** @type {WeakMap<TemplateStringsArray, Pattern>} */
const patterns = new WeakMap();

/** Parses a template once. Where a value goes there is a comment, or `{{i}}` in an attribute. @param {Piece} piece */
function pattern({ parts, svg: inSvg }) {
  const known = patterns.get(parts);
  if (known) return known;
  let text = '';
  let inTag = false;
  parts.forEach((part, i) => {
    text += part;
    const open = part.lastIndexOf('<');
    const close = part.lastIndexOf('>');
    if (open !== close) inTag = open > close;
    if (i < parts.length - 1) text += inTag ? `{{${i}}}` : `<!--${i}-->`;
  });
  text = text.replace(/(^|>)\s*\n\s*/g, '$1').replace(/\s*\n\s*(<|$)/g, '$1').replace(/\s*\n\s*/g, ' ');
  const box = document.createElement('template');
  box.innerHTML = policy.createHTML(inSvg ? `<svg>${text}</svg>` : text);
  const { content } = box;
  if (inSvg) content.replaceChildren(...content.children[0].childNodes);
  /** @type {Hole[]} */
  const holes = [];
  walk(content, (node, i) => {
    if (node instanceof Comment) holes.unshift({ node: i, value: +node.data });
    for (const a of node instanceof Element ? [...node.attributes] : []) {
      if (!a.value.includes('{{')) continue;
      holes.push({ node: i, name: a.name, text: a.value.split(/\{\{(\d+)\}\}/) });
      /** @type {Element} */ (node).removeAttribute(a.name);
    }
  });
  const made = { content, holes };
  patterns.set(parts, made);
  return made;
}

/** @param {Node} root @param {(node: Node, i: number) => void} visit */
function walk(root, visit) {
  const w = document.createTreeWalker(root, NodeFilter.SHOW_ELEMENT | NodeFilter.SHOW_COMMENT);
  const found = [];
  while (w.nextNode()) found.push(w.currentNode);
  found.forEach(visit);
}

/** A template in the document. Children come before attributes, as a <select> needs its options first. */
class Drawn {
  /** @param {Piece} piece */
  constructor(piece) {
    const { content, holes } = pattern(piece);
    this.parts = piece.parts;
    this.content = document.importNode(content, true);
    /** @type {Node[]} */
    const nodes = [];
    walk(this.content, (n) => nodes.push(n));
    this.holes = holes.map((h) => {
      const node = nodes[h.node];
      if (h.text) return new Attribute(/** @type {Element} */ (node), h.name || '', h.text);
      return new Place(/** @type {Comment} */ (node), h.value || 0);
    });
    this.set(piece.values);
  }
  /** @param {unknown[]} values */
  set(values) {
    for (const h of this.holes) h.take(values);
  }
}

// ---- attributes ----

class Attribute {
  /** @param {Element} node @param {string} name @param {string[]} text */
  constructor(node, name, text) {
    this.node = node;
    this.name = name;
    this.text = text;
    /** @type {unknown} */
    this.last = undefined;
    if (name[0] === '@') node.addEventListener(name.slice(1), this);
  }
  /** @param {unknown[]} values */
  take(values) {
    const { text, name } = this;
    const alone = text.length === 3 && !text[0] && !text[2];
    const v = alone ? values[+text[1]] : text.map((t, i) => (i % 2 ? (values[+t] ?? '') : t)).join('');
    if (name === 'value' || name === 'checked') {
      const field = /** @type {any} */ (this.node);
      if (field[name] !== v) field[name] = v ?? '';
    } else if (name === 'use') {
      if (this.last === undefined) arrived.push([this.node, /** @type {Use} */ (v)]);
      this.last = true;
      return;
    } else if (v !== this.last && name[0] !== '@') {
      const off = v === null || v === undefined || (v === false && !name.startsWith('aria-'));
      if (off) this.node.removeAttribute(name);
      else this.node.setAttribute(name, v === true && !name.startsWith('aria-') ? '' : String(v));
    }
    this.last = v;
  }
  /** @param {Event} event */
  handleEvent(event) {
    if (typeof this.last === 'function' && this.last(event) !== false) draw();
  }
}

// ---- what stands between tags ----

class Place {
  /** @param {Comment} end @param {number} value */
  constructor(end, value) {
    this.end = end;
    this.value = value;
    this.start = document.createComment('');
    end.before(this.start);
    /** @type {Text | Drawn | Map<unknown, Place> | null} */
    this.holds = null;
  }
  /** @param {unknown[]} values */
  take(values) {
    this.set(values[this.value]);
  }
  clear() {
    while (this.start.nextSibling !== this.end) this.start.nextSibling?.remove();
    this.holds = null;
  }
  /** @param {unknown} v */
  set(v) {
    if (Array.isArray(v)) {
      this.list(v);
    } else if (v && typeof v === 'object' && 'parts' in v) {
      const piece = /** @type {Piece} */ (v);
      if (this.holds instanceof Drawn && this.holds.parts === piece.parts) {
        this.holds.set(piece.values);
        return;
      }
      this.clear();
      this.holds = new Drawn(piece);
      this.end.before(this.holds.content);
    } else if (v === null || v === undefined || v === '' || typeof v === 'boolean') {
      if (this.holds) this.clear();
    } else {
      const text = String(v);
      if (!(this.holds instanceof Text)) {
        this.clear();
        this.holds = document.createTextNode(text);
        this.end.before(this.holds);
      } else if (this.holds.data !== text) this.holds.data = text;
    }
  }
  /** Items keep their nodes by key; what is no longer there goes first, so that the rest seldom moves. @param {unknown[]} items */
  list(items) {
    if (!(this.holds instanceof Map)) {
      this.clear();
      this.holds = new Map();
    }
    const old = this.holds;
    /** @type {Map<unknown, Place>} */
    const now = new Map();
    const keys = items.map((x, i) => {
      let key = /** @type {any} */ (x)?.key ?? i;
      while (now.has(key)) key = `${key} ${i}`; // two rows with one name are still two rows
      now.set(key, /** @type {any} */ (null));
      return key;
    });
    for (const [key, place] of old) {
      if (now.has(key)) continue;
      place.clear();
      place.start.remove();
      place.end.remove();
    }
    /** @type {ChildNode} */
    let next = /** @type {ChildNode} */ (this.start.nextSibling);
    keys.forEach((key, i) => {
      let place = old.get(key);
      if (!place) {
        const end = document.createComment('');
        next.before(end);
        place = new Place(end, 0);
      } else if (place.start === next) next = /** @type {ChildNode} */ (place.end.nextSibling);
      else {
        const range = document.createRange();
        range.setStartBefore(place.start);
        range.setEndAfter(place.end);
        next.before(range.extractContents());
      }
      now.set(key, place);
      place.set(items[i]);
    });
    this.holds = now;
  }
}

// ---- drawing ----

/** @typedef {(node: any) => void | (() => void)} Use */
/** @type {[Element, Use][]} */
const arrived = [];
/** @type {Map<Element, () => void>} */
const leaving = new Map();
/** @type {Map<string, { value: any, round: number }>} */
const owned = new Map();
/** @type {(() => void)[]} */
const afterwards = [];
let round = 0;
let due = false;
/** @type {Place | undefined} */
let page;
/** @type {() => unknown} */
let make = () => '';

/** Draws what @make returns into @root, from now on. @param {Element} root @param {() => unknown} f */
export function show(root, f) {
  const end = document.createComment('');
  root.replaceChildren(end);
  page = new Place(end, 0);
  make = f;
  drawNow();
}
/** Draws again before the next frame, once however often it is asked. */
export function draw() {
  if (!due) requestAnimationFrame(drawNow);
  due = true;
}
/** Draws at once, for what takes the next key. */
export function drawNow() {
  due = false;
  round++;
  const focus = /** @type {HTMLElement | null} */ (document.activeElement);
  page?.set(make());
  if (focus !== document.activeElement && focus?.isConnected) focus.focus({ preventScroll: true });
  for (const [key, o] of owned) if (o.round !== round) owned.delete(key);
  for (const [node, end] of leaving)
    if (!node.isConnected) {
      leaving.delete(node);
      end();
    }
  for (const [node, use] of arrived.splice(0)) {
    const end = use?.(node);
    if (end) leaving.set(node, end);
  }
  for (const f of afterwards.splice(0)) f();
}
/** Runs once what is being drawn now is in the document. @param {() => void} f */
export const afterDraw = (f) => void afterwards.push(f);
/** The number of this drawing. */
export const drawing = () => round;
/**
 * State of a part of the page: made when it is first drawn, gone when a drawing does without it.
 * @template T
 * @param {string} key
 * @param {() => T} first
 * @returns {T}
 */
export function own(key, first) {
  const o = owned.get(key) || { value: first(), round };
  owned.set(key, o);
  o.round = round;
  return o.value;
}
/** Discards the state of all forms. */
export const discardOwned = () => owned.clear();
