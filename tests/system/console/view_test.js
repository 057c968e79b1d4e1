// Tests of console/view.js. test_ui_files.py runs them in a browser and expects no faults.
// The file is one expression: a function that receives the module.
async ({ html, svg, each, show, draw, own, afterDraw }) => {
  const faults = [];
  const root = document.createElement('div');
  document.body.append(root);
  const same = (what, is, wants) => {
    if (JSON.stringify(is) !== JSON.stringify(wants)) faults.push(`${what}: ${JSON.stringify(is)} instead of ${JSON.stringify(wants)}`);
  };
  const drawn = () =>
    new Promise((done) => {
      afterDraw(done);
      draw();
    });
  const text = () => root.textContent;
  const find = (s) => root.querySelector(s);

  // ---- values ----
  let value = '<img src=x onerror=alert(1)> & "quotes"';
  show(root, () => html`<p title=${value}>${value}</p>`);
  same('a value is text', [text(), find('p').title, find('img')], [value, value, null]);
  const p = find('p');
  for (const [given, shown] of [[0, '0'], [null, ''], [undefined, ''], [false, ''], [true, ''], ['', ''], [['a', 1], 'a1'], [html`<b>x</b>`, 'x']]) {
    value = given;
    await drawn();
    same(`between tags: ${JSON.stringify(given)}`, text(), shown);
  }
  same('what stays is the same node', p === find('p'), true);

  // ---- attributes ----
  let on = true;
  show(root, () => html`<a class="a ${on ? 'b' : 'c'} d" hidden=${on} href=${on ? '#x' : null} aria-pressed=${on}></a>`);
  const look = () => ['class', 'hidden', 'href', 'aria-pressed'].map((n) => find('a').getAttribute(n));
  same('attributes', look(), ['a b d', '', '#x', 'true']);
  on = false;
  await drawn();
  same('attributes that are off', look(), ['a c d', null, null, 'false']);

  // ---- fields ----
  let typed = 'one';
  show(root, () => html`<input value=${typed}><select value=${typed}>${['none', 'one'].map((v) => html`<option value=${v}>${v}</option>`)}</select>`);
  same('a choice is made when its options are there', find('select').value, 'one');
  find('input').value = 'changed by hand';
  await drawn();
  same('a field holds what it is told', find('input').value, 'one');

  // ---- white space ----
  show(root, () => html`
    <b>a</b> ${'b'}
    <i>c</i>
    d
    e
  `);
  same('line breaks are no spaces beside a tag', text(), 'a bcd e');
  show(root, () => html`<p>${1} <b>2</b>${html` 3`}</p>`);
  same('other spaces stay', text(), '1 2 3');

  // ---- tables and drawings ----
  show(root, () => html`<table><tbody>${[1, 2].map((n) => html`<tr><td>${n}</td></tr>`)}</tbody></table><svg>${svg`<path d="M0 0"></path>`}</svg>`);
  same('rows stand in their table', root.querySelectorAll('tbody > tr > td').length, 2);
  same('a part of a drawing is one', find('path') instanceof SVGPathElement, true);

  // ---- lists by key ----
  let list = ['a', 'b', 'c', 'd'];
  show(root, () => html`<ul>${each(list, (x) => x, (x) => html`<li tabindex="0">${x}</li>`)}</ul>`);
  const before = Object.fromEntries([...root.querySelectorAll('li')].map((n) => [n.textContent, n]));
  before.c.focus();
  for (const order of ['dcba', 'cad', 'xcay', 'yaxc', 'c', '', 'abcd']) {
    list = [...order];
    await drawn();
    same(`the order ${order}`, text(), order);
    if (order === 'yaxc') same('what moves is the same node, and keeps the focus', [find('li:last-child') === before.c, document.activeElement === before.c], [true, true]);
  }
  list = ['a', 'a', 'b'];
  await drawn();
  same('two with one key are two', text(), 'aab');

  // ---- events, what arrives and what leaves ----
  const log = [];
  let there = true;
  const use = (node) => {
    log.push(node.isConnected ? 'arrives' : 'too early');
    return () => log.push('leaves');
  };
  show(root, () => html`${there && html`<button use=${use} @click=${() => (there = false)}>x</button>`}`);
  await drawn();
  find('button').click();
  await drawn();
  same('an event draws again', [text(), log], ['', ['arrives', 'leaves']]);

  // ---- state ----
  let shown = true;
  let made = 0;
  show(root, () => html`${shown && own('it', () => ({ n: ++made })).n}`);
  await drawn();
  same('state stays while it is drawn', [text(), made], ['1', 1]);
  shown = false;
  await drawn();
  shown = true;
  await drawn();
  same('and is gone when it is not', text(), '2');
  root.remove();
  return faults;
};
