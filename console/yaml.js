/**
 * Finds the first syntax error in a YAML text.
 *
 * Applications read YAML 1.1 or 1.2, so a text that is valid in either version is accepted. The check stops without
 * an error at a construct that the versions tokenize differently. It builds no values, and therefore does not detect
 * duplicate keys or unknown tags.
 */

const DEPTH_MAX = 200;
const DOCUMENT_MARKER = /(?:---|\.\.\.)(?![^ \t\n])/y;
const SEQUENCE_ENTRY = /-(?![^ \t\n])/y;
const EXPLICIT_ENTRY = /[?:](?![^ \t\n])/y;
const COLON = /:(?![^ \t\n])/y;
const SPACES = /[ \t]*/y;
const LINE_END = /[ \t]*(?:#[^\n]*)?(?![^\n])/y;
const REST_OF_LINE = /[^\n]*/y;
const ESCAPE = /\\(?:[0abtnvfreN_LP "/\\\t\n]|x[\da-fA-F]{2}|u[\da-fA-F]{4}|U[\da-fA-F]{8})/y;
const ANCHOR_OR_ALIAS = /[&*][\w-]+(?=$|[ \t\n,\]}]|:(?![^ \t\n]))/y;
/** The characters that end an unquoted value, outside and inside brackets. */
const PLAIN_END = /\n|$|[ \t]#|:(?![^ \t\n])/g;
const FLOW_PLAIN_END = /[\n,[\]{}]|$|[ \t]#|:(?![^ \t\n,[\]{}])/g;

/** Ends the check. An empty message means that the rest of the text cannot be checked. */
class Stop extends Error {
  /** @param {string} message @param {number} position */
  constructor(message, position) {
    super(message);
    this.position = position;
  }
}

/** A recursive descent parser. `parent` is the indentation of the enclosing block collection, or -1. */
class Parser {
  /** @param {string} text */
  constructor(text) {
    this.text = text;
    this.position = 0;
    this.depth = 0;
    /** @type {Set<string>} */
    this.anchors = new Set();
  }

  get next() {
    return this.text.charAt(this.position);
  }
  /** @param {string} message @returns {never} */
  fail(message, position = this.position) {
    throw new Stop(message, position);
  }
  /** @returns {never} */
  giveUp() {
    throw new Stop('', this.position);
  }
  /** Returns the match of a sticky pattern at the current position, or undefined. @param {RegExp} pattern */
  peek(pattern) {
    pattern.lastIndex = this.position;
    return pattern.exec(this.text)?.[0];
  }
  /** @param {RegExp} pattern */
  at(pattern) {
    return this.peek(pattern) !== undefined;
  }
  /** Consumes and returns the match of a sticky pattern. @param {RegExp} pattern */
  skip(pattern) {
    const match = this.peek(pattern);
    this.position += match?.length ?? 0;
    return match;
  }
  /** Skips white space, line breaks and comments. */
  skipBlank() {
    while (this.skip(/[ \t\n]+|#[^\n]*/y));
  }
  /** Returns the part of the current line before the current position. */
  linePrefix() {
    return this.text.slice(this.position && this.text.lastIndexOf('\n', this.position - 1) + 1, this.position);
  }
  /** Returns the indentation of the current line, or -1 if other text precedes the current position. */
  indentation() {
    return /^( *)(?:\t[ \t]*)?$/.exec(this.linePrefix())?.[1].length ?? -1;
  }
  atLineStart() {
    return this.position === 0 || this.text[this.position - 1] === '\n';
  }
  atDocumentEnd() {
    return !this.next || (this.atLineStart() && this.at(DOCUMENT_MARKER));
  }
  atDirective() {
    return this.atLineStart() && this.next === '%';
  }
  /** @param {() => void} parse */
  nested(parse) {
    if (++this.depth > DEPTH_MAX) this.giveUp();
    parse();
    this.depth--;
  }

  stream() {
    for (this.skipBlank(); this.next; this.skipBlank()) {
      if (this.atDirective()) this.skip(REST_OF_LINE);
      else {
        if (this.atLineStart()) this.skip(DOCUMENT_MARKER);
        this.blockNode(-1, false, false);
        if (this.nextEntry(-1) >= 0) this.fail('This line does not belong to the preceding list, mapping or value.');
      }
    }
  }

  /**
   * Moves to the next line with content, and returns its indentation, or -1 at the end of the document.
   * @param {number} indent the indentation of the current collection, or -1
   */
  nextEntry(indent) {
    this.skipBlank();
    if (this.atDocumentEnd() || this.atDirective()) return -1;
    const found = this.indentation();
    if (found < 0) this.fail('Unexpected text after the value.');
    this.rejectTabs();
    if (indent >= 0 && found > indent) this.fail('The indentation does not match the preceding entries.');
    return found;
  }
  rejectTabs() {
    if (/^ *\t/.test(this.linePrefix())) this.fail('Indent with spaces, not tabs.');
  }

  /**
   * Parses a node, which may be empty.
   * @param {number} parent
   * @param {boolean} compact whether a collection may start on the current line, as in "- key: value"
   * @param {boolean} inMapping whether a list may have the same indentation as the parent
   */
  blockNode(parent, compact, inMapping) {
    this.skipBlank();
    if (this.atDocumentEnd() || this.atDirective()) return;
    const indent = this.indentation();
    if (indent >= 0 && indent <= parent) {
      if (indent === parent && inMapping && this.at(SEQUENCE_ENTRY)) this.sequence();
      else if (indent === parent && this.at(/[|>]/y)) this.blockScalar(parent);
      return;
    }
    const start = this.position;
    const isList = this.at(SEQUENCE_ENTRY);
    if (!isList && !this.at(EXPLICIT_ENTRY)) {
      if (this.properties(false) && this.at(LINE_END)) return this.nested(() => this.blockNode(parent, false, inMapping));
      if (this.at(/[|>]/y)) return this.blockScalar(parent);
      if (!this.keyOrValue(parent)) return;
      if (this.text.slice(start, this.position).includes('\n')) {
        this.fail('Unexpected ":". Check the indentation, and that the preceding key ends with ":".');
      }
    }
    if (indent < 0 && !compact) this.fail(`Unexpected "${this.next}". Quote the value, or start a new line.`);
    this.position = start;
    this.nested(() => (isList ? this.sequence() : this.mapping()));
  }
  /** Parses a scalar or a bracketed collection, and returns whether a colon follows. @param {number} parent */
  keyOrValue(parent) {
    if (!this.at(COLON)) this.flowNode(parent, false);
    this.skip(SPACES);
    return this.at(COLON);
  }
  sequence() {
    const indent = this.linePrefix().length;
    this.rejectTabs();
    do {
      this.position++;
      this.blockNode(indent, true, false);
    } while (this.nextEntry(indent) === indent && this.at(SEQUENCE_ENTRY));
  }
  mapping() {
    const indent = this.linePrefix().length;
    this.rejectTabs();
    do {
      const start = this.position;
      const explicit = this.at(EXPLICIT_ENTRY);
      if (this.at(SEQUENCE_ENTRY)) this.fail('Expected a key, but found a list entry.');
      if (!explicit) {
        this.properties(false);
        if (this.at(LINE_END) || !this.keyOrValue(indent) || this.text.slice(start, this.position).includes('\n')) {
          this.fail('Expected ":" and a space after the key.', start);
        }
      }
      this.position++;
      this.blockNode(indent, explicit, true);
    } while (this.nextEntry(indent) === indent);
  }
  /** @param {number} parent */
  blockScalar(parent) {
    const digit = this.skip(/[|>](?:[+-][1-9]?|[1-9][+-]?)?/y)?.match(/\d/);
    if (this.skip(LINE_END) === undefined) this.fail('The text of a block value must start on the next line.');
    let indent = digit ? parent + +digit[0] : -1;
    while (this.skip(/\n/y) && !this.atDocumentEnd()) {
      const spaces = this.peek(/ */y)?.length ?? 0;
      if (!this.at(/ *(?![^\n])/y)) {
        if (indent < 0) indent = Math.max(spaces, parent + 1);
        if (spaces < indent) return;
      }
      this.skip(REST_OF_LINE);
    }
  }

  /** Skips anchors and tags, and returns whether there were any. @param {boolean} inFlow */
  properties(inFlow) {
    const start = this.position;
    while (this.at(/[&!]/y)) {
      if (this.next === '&') this.anchors.add((this.skip(ANCHOR_OR_ALIAS) ?? this.giveUp()).slice(1));
      else if (/[,[\]{}]/.test(this.skip(/[^ \t\n]+/y) ?? '') && inFlow) this.giveUp();
      if (inFlow) this.skipBlank();
      else this.skip(SPACES);
    }
    return this.position > start;
  }
  /** @param {number} parent @param {boolean} inFlow */
  flowNode(parent, inFlow) {
    if (this.at(/[[{]/y)) this.nested(() => this.flowCollection());
    else if (this.at(/["']/y)) this.quoted();
    else if (this.next === '*') this.alias();
    else if (this.at(/[,\]}|>%@`]|-(?![^ \t\n])/y)) this.fail(`Quote a value that starts with "${this.next}".`);
    else this.plain(parent, inFlow);
  }
  alias() {
    const name = this.skip(ANCHOR_OR_ALIAS);
    if (!name && this.anchors.size) this.giveUp();
    if (!name || !this.anchors.has(name.slice(1))) this.fail('Unknown alias. Define its anchor, or quote a value that starts with "*".');
  }
  quoted() {
    const start = this.position++;
    const quote = this.text[start];
    const ordinary = quote === '"' ? /[^"\\\n]+|\n/y : /[^'\n]+|''|\n/y;
    while (!this.atDocumentEnd()) {
      if (this.skip(ordinary)) continue;
      if (this.next === quote) {
        this.position++;
        return;
      }
      if (!this.skip(ESCAPE)) this.fail('Unknown escape sequence. Write "\\\\" for a backslash.');
    }
    this.fail('The quotation mark is not closed.', start);
  }
  /** Parses an unquoted value, including its continuation lines. @param {number} parent @param {boolean} inFlow */
  plain(parent, inFlow) {
    const terminator = inFlow ? FLOW_PLAIN_END : PLAIN_END;
    for (;;) {
      terminator.lastIndex = this.position;
      const end = terminator.exec(this.text)?.index ?? this.text.length;
      this.position = end;
      if (this.next !== '\n') return;
      this.skip(/[ \t\n]+/y);
      if (this.atDocumentEnd() || this.at(/#/y) || (!inFlow && this.indentation() <= parent)) {
        this.position = end;
        return;
      }
    }
  }
  flowCollection() {
    const start = this.position++;
    const close = this.text[start] === '[' ? ']' : '}';
    const advance = () => {
      this.skipBlank();
      if (this.atDocumentEnd()) this.fail(`The "${this.text[start]}" is not closed.`, start);
    };
    /** @param {RegExp} absent matches where the node is omitted */
    const optionalNode = (absent) => {
      advance();
      this.properties(true);
      if (!this.at(absent)) this.flowNode(-1, true);
      advance();
    };
    for (advance(); this.next !== close; advance()) {
      if (this.next === ',') this.fail('Expected a value before ",".');
      if (this.at(/[?:][^ \t\n]/y)) this.giveUp();
      this.skip(/\?/y);
      optionalNode(/[:,\]}]/y);
      if (this.skip(/:/y)) optionalNode(/[,\]}]/y);
      if (!this.skip(/,/y) && this.next !== close) this.fail(`Expected "," or "${close}".`);
    }
    this.position++;
  }
}

/**
 * Returns the first syntax error, or null if none was found.
 * @param {string} source
 * @returns {{ line: number, message: string } | null}
 */
export function yamlError(source) {
  const text = source.replace(/^\uFEFF/, '').replace(/\r\n?/g, '\n');
  // Only YAML 1.1 treats the first three as line breaks, and only YAML 1.2 allows further byte order marks.
  if (/[\u0085\u2028\u2029\uFEFF]/.test(text)) return null;
  try {
    new Parser(text).stream();
    return null;
  } catch (e) {
    if (!(e instanceof Stop)) throw e;
    return e.message ? { line: text.slice(0, e.position).split('\n').length, message: e.message } : null;
  }
}
