'use strict';
// Whatever an implementation said reaches the document through textContent and setAttribute only.
(() => {
  const data = JSON.parse(document.getElementById('data').textContent);
  const $ = id => document.getElementById(id);
  const SVG = 'http://www.w3.org/2000/svg';
  const VERDICTS = ['fail', 'error', 'inconclusive', 'warning', 'known', 'skipped', 'pass'];
  const SETTLED = ['pass', 'skipped'];
  const GLYPH = { pass: '✓', fail: '✗', warning: '!', inconclusive: '?', error: '⚠', known: '○', skipped: '–' };
  const PROFILE_TONE = { conformant: 'pass', partial: 'warning', failed: 'fail', 'not tested': 'skipped' };
  const MANY = 60;

  /** An element with attributes and children; a child that is text stays text. */
  function el(name, attributes, ...children) {
    const it = document.createElement(name);
    for (const [key, value] of Object.entries(attributes || {})) {
      if (key === 'on') for (const [event, act] of Object.entries(value)) it.addEventListener(event, act);
      else if (value !== undefined && value !== null && value !== false) it.setAttribute(key, value === true ? '' : value);
    }
    it.append(...children.flat(Infinity).filter(child => child !== null && child !== undefined));
    return it;
  }
  function svg(name, attributes, text) {
    const it = document.createElementNS(SVG, name);
    for (const [key, value] of Object.entries(attributes)) it.setAttribute(key, value);
    if (text !== undefined) it.textContent = text;
    return it;
  }
  const number = value => value.toLocaleString('en');
  const capitalized = text => text[0].toUpperCase() + text.slice(1);
  const plural = (count, word) => `${number(count)} ${word}${count === 1 ? '' : 's'}`;
  const took = ms => ms >= 1000 ? `${(ms / 1000).toFixed(1)} s` : ms >= 1 ? `${Math.round(ms)} ms` : '< 1 ms';
  /** A requirement or a message, in which text between a pair of backticks becomes code. */
  const sentence = text => text.split(/`([^`]+)`/).map((part, index) => index % 2 ? el('code', {}, part) : part);

  // The colors follow the system unless the reader chooses a theme.
  const themes = ['auto', 'light', 'dark'];
  function setTheme(theme) {
    if (theme === 'auto') delete document.documentElement.dataset.theme;
    else document.documentElement.dataset.theme = theme;
    const name = capitalized(theme);
    $('theme').querySelector('span').textContent = name;
    $('theme').setAttribute('aria-label', `Color theme: ${theme === 'auto' ? 'system default' : theme}`);
    try { localStorage.setItem('conformance-theme', theme); } catch { /* a page from a file may have no storage */ }
  }
  let theme = 'auto';
  try { theme = themes.includes(localStorage.getItem('conformance-theme')) ? localStorage.getItem('conformance-theme') : 'auto'; } catch { /* a page from a file may have no storage */ }
  setTheme(theme);
  $('theme').addEventListener('click', () => setTheme(theme = themes[(themes.indexOf(theme) + 1) % 3]));

  // ---- what the run found, as objects -------------------------------------------------------------------------------------------------
  const cases = data.cases.map(([id, fault, requirements, group]) => ({ id, fault, requirements, group, outcomes: [] }));
  const outcomes = data.outcomes.map(([implementation, through, of, verdict, ms, detail], index) => {
    const outcome = { index, implementation: data.implementations[implementation].name, replay: data.replay[implementation], through, of: cases[of], verdict, ms, detail: detail || { facts: [] } };
    outcome.key = `${outcome.of.id}@${outcome.implementation}`;
    cases[of].outcomes.push(outcome);
    return outcome;
  });
  const requirements = data.requirements.map((requirement, index) => ({ ...requirement, index, cases: [] }));
  for (const one of cases) for (const index of one.requirements) requirements[index].cases.push(one);
  // A failure belongs to the violated requirement, even if its test case is about another requirement.
  for (const outcome of outcomes) {
    const violated = requirements.find(requirement => requirement.id === outcome.detail.violated);
    if (violated && !violated.cases.includes(outcome.of)) violated.cases.push(outcome.of);
    outcome.group = violated ? Object.fromEntries(data.groups)[violated.id.split('-')[1]] : outcome.of.group;
  }
  for (const one of cases) {
    one.text = [one.id, one.fault, ...one.requirements.map(index => requirements[index].sentence)].join(' ').toLowerCase();
  }
  const names = data.implementations.map(implementation => implementation.name);
  const ran = names.filter(name => outcomes.some(outcome => outcome.implementation === name));
  const profilesOf = name => data.profiles.filter(profile => profile.implementation === name);

  function tally(list) {
    const counts = {};
    for (const outcome of list) counts[outcome.verdict] = (counts[outcome.verdict] || 0) + 1;
    return counts;
  }
  /** The verdict that decides how a number of outcomes looks. */
  const worst = counts => VERDICTS.find(verdict => counts[verdict]) || 'skipped';
  /** `12 ✓` or `10/12 ✗`. The first number counts passes, as it does in the terminal. */
  function short(counts) {
    const verdict = worst(counts);
    const run = Object.entries(counts).reduce((sum, [key, count]) => sum + (key === 'skipped' ? 0 : count), 0);
    if (!run) return 'skipped';
    if (run === counts.pass) return `${number(run)} ✓`;
    return `${number(counts.pass || 0)}/${number(run)} ${GLYPH[verdict]}`;
  }
  const tone = counts => { const verdict = worst(counts); return verdict === 'skipped' && counts.pass ? 'pass' : verdict; };
  const spoken = counts => VERDICTS.filter(verdict => counts[verdict]).map(verdict => `${counts[verdict]} ${verdict}`).join(', ');

  // ---- the filters; they live in the address, so that a view can be sent to somebody --------------------------------------------------
  const state = { q: '', impl: '', through: '', profile: '', group: '', verdict: new Set(), open: '' };
  function readHash() {
    const given = new URLSearchParams(location.hash.slice(1));
    for (const key of ['q', 'impl', 'through', 'profile', 'group', 'open']) state[key] = given.get(key) || '';
    state.verdict = new Set((given.get('verdict') || '').split(',').filter(verdict => VERDICTS.includes(verdict)));
  }
  function writeHash() {
    const now = new URLSearchParams();
    for (const key of ['q', 'impl', 'through', 'profile', 'group']) if (state[key]) now.set(key, state[key]);
    if (state.verdict.size) now.set('verdict', [...state.verdict].join(','));
    if (state.open) now.set('open', state.open);
    const text = now.toString();
    history.replaceState(null, '', text ? `#${text}` : location.pathname + location.search);
  }
  function matchesOutcome(outcome) {
    return (!state.impl || outcome.implementation === state.impl) && (!state.through || outcome.through === state.through)
      && (!state.verdict.size || state.verdict.has(outcome.verdict)) && matchesText(outcome);
  }
  function matchesText(outcome) {
    if (!state.q) return true;
    if (outcome.text === undefined) outcome.text = [outcome.implementation, ...outcome.detail.facts.map(([, text]) => text)].join(' ').toLowerCase();
    return words().every(word => outcome.of.text.includes(word) || outcome.text.includes(word));
  }
  const words = () => state.q.toLowerCase().split(/\s+/).filter(Boolean);
  function matchesRequirement(requirement) {
    return (!state.profile || requirement.profile === state.profile) && (!state.group || requirement.id.split('-')[1] === state.group);
  }
  const isNarrow = () => state.impl || state.through || state.verdict.size;

  // ---- summary ------------------------------------------------------------------------------------------------------------------------
  // The sentence about a sole implementation replaces the headline, provided that it explains the exit status.
  const soleSummary = data.standings.length === 1 && (data.exitStatus === 0 || data.counts.fail > 0) && data.standings[0].summary;
  function summary() {
    const { counts, about, headline } = data;
    const success = data.isConformant || (data.interop && !counts.known) ? 'pass' : 'known';
    const kind = { 0: success, 1: 'fail', 4: 'inconclusive' }[data.exitStatus] || (counts.fail ? 'fail' : 'error');
    const words = { pass: 'passed', warning: 'with a warning', error: 'with an error', known: 'known to fail' };
    const totals = VERDICTS.filter(verdict => verdict !== 'fail' && counts[verdict]).map(verdict => `${number(counts[verdict])} ${words[verdict] || verdict}`).join(', ');
    const unit = data.interop ? 'scenarios' : 'test cases';
    $('summary').append(el('div', { class: `verdict ${kind}` }, el('p', {}, soleSummary || capitalized(headline)),
      el('p', {}, `${capitalized(counts.fail ? `other ${unit}` : unit)}: ${totals || 'none ran'}. Exit status ${data.exitStatus}.`)));
    if (!data.interop) {
      $('summary').append(el('div', { class: 'cards' }, data.implementations.map(card)));
      for (const group of data.failureGroups) $('summary').append(el('p', { class: 'note' }, sentence(group)));
    }
    const facts = {
      Started: about.started.replace('T', ' ').replace('Z', ' UTC'), Duration: took(data.seconds * 1000), 'Random seed': about.seed,
      Suite: about.suiteVersion, Specification: about.specificationVersion,
      Machine: `${about.platform}, ${plural(about.processors, 'CPU')}`, ...(data.java && { Java: data.java }),
    };
    $('summary').append(el('dl', { class: 'about' }, Object.entries(facts).map(([name, value]) => el('div', {}, el('dt', {}, name), el('dd', {}, String(value))))));
  }
  function card(implementation, index) {
    const standing = data.standings[index];
    // Only profiles without an explanation share a row, because a count of requirements applies to one profile.
    const profiles = [];
    for (const [profile, verdict, detail] of standing.profiles) {
      const same = !detail && profiles.find(row => row.verdict === verdict && !row.detail);
      if (same) same.profile += `, ${profile}`;
      else profiles.push({ profile, verdict, detail });
    }
    const notRun = data.notRun.filter(part => part.implementation === implementation.name);
    const counts = tally(outcomes.filter(outcome => outcome.implementation === implementation.name));
    return el('article', { class: 'card' }, el('h3', {}, implementation.name), implementation.says ? el('p', {}, implementation.says) : null,
      standing.summary && !soleSummary ? el('p', {}, standing.summary) : null,
      profiles.length ? el('table', { class: 'profiles', 'aria-label': `Profiles that ${implementation.name} claims` }, el('tbody', {}, profiles.map(profile => el('tr', {},
        el('th', { scope: 'row' }, profile.profile),
        el('td', {}, el('span', { class: `mark is-${PROFILE_TONE[profile.verdict]}` }, profile.verdict)),
        el('td', {}, sentence(profile.detail)))))) : el('p', {}, spoken(counts)),
      standing.facts.map(([label, text]) => el('p', {}, sentence(`${capitalized(label)}: ${text}`))),
      el('ul', {}, notRun.map(part => el('li', {}, el('span', {}, sentence(part.asked ? `Hint: ${part.why}` : `Not run (${part.what}): ${part.why}`))))));
  }

  // ---- matrix -------------------------------------------------------------------------------------------------------------------------
  function matrix() {
    if (!ran.length) return;
    $('matrix').hidden = false;
    const rows = [...data.groups.map(([code, name]) => [code, name, outcomes.filter(outcome => outcome.group === name)]), ['', 'all', outcomes]];
    $('matrix').querySelector('.scroll').append(el('table', { class: ran.length === 1 ? 'matrix single' : 'matrix' },
      el('thead', {}, el('tr', {}, el('th', { scope: 'col' }, 'Group'), ran.map(name => el('th', { scope: 'col' }, name)))),
      el('tbody', {}, rows.filter(([, , list]) => list.length).map(([code, name, list]) => el('tr', {},
        el('th', { scope: 'row' }, code ? el('code', {}, code) : null, name),
        ran.map(implementation => cell(code, name, implementation, list.filter(outcome => outcome.implementation === implementation))))))));
  }
  /** The matrix of `interop`, in which a cell leads to its failure or to its first attempt. */
  function scenarioMatrix({ columns, rows, notes }) {
    document.title = $('title').textContent = 'Interop matrix';
    $('matrix-title').textContent = 'Scenarios by cluster';
    $('matrix').querySelector('.legend').remove();
    $('matrix').hidden = false;
    $('problems').before($('matrix'));
    const scenarioCell = ([index, label]) => el('td', { class: `is-${outcomes[index].verdict}`, title: outcomes[index].detail.facts[0]?.[1] || took(outcomes[index].ms) },
      data.problems.includes(index) ? el('a', { href: `#problem-${index}` }, label) : label);
    if (rows.length) $('matrix').querySelector('.scroll').append(el('table', { class: 'interop' },
      el('thead', {}, el('tr', {}, ['Scenario', ...columns].map(name => el('th', { scope: 'col' }, name)))),
      el('tbody', {}, rows.map(([name, goal, cells]) => el('tr', {}, el('th', { scope: 'row' }, name, el('small', {}, goal)),
        cells.map(one => one ? scenarioCell(one) : el('td', { class: 'empty' }, '·')))))));
    if (notes) $('matrix').append(el('p', { class: 'note', id: 'notes' }, sentence(notes.trim())));
  }
  function cell(code, name, implementation, list) {
    if (!list.length) return el('td', { class: 'empty' }, '·');
    const counts = tally(list);
    const bar = el('span', { class: 'bar', 'aria-hidden': 'true' }, ['pass', 'known', 'warning', 'inconclusive', 'error', 'fail', 'skipped'].filter(verdict => counts[verdict]).map(verdict => {
      const part = el('i', { class: `bg-${verdict}` });
      part.style.width = `${100 * counts[verdict] / list.length}%`;
      return part;
    }));
    const show = () => {
      Object.assign(state, { impl: implementation, group: code, through: '', profile: '', q: '', open: '' });
      const bad = VERDICTS.filter(verdict => !SETTLED.includes(verdict)).filter(verdict => counts[verdict]);
      state.verdict = new Set(bad);
      update();
      $('requirements').scrollIntoView();
      $('requirements-title').setAttribute('tabindex', '-1');
      $('requirements-title').focus({ preventScroll: true });
    };
    return el('td', {}, el('button', { class: `cell is-${tone(counts)}`, type: 'button', 'aria-label': `${implementation}, ${name}: ${spoken(counts)}`, on: { click: show } }, short(counts), bar));
  }

  // ---- one case -----------------------------------------------------------------------------------------------------------------------
  function pill(outcome, place) {
    const text = `${GLYPH[outcome.verdict]} ${outcome.implementation}${outcome.verdict === 'pass' ? '' : ` ${outcome.verdict}`}${outcome.detail.retry ? ' after a retry' : ''}`;
    const button = el('button', { class: `pill is-${outcome.verdict}`, type: 'button', 'aria-expanded': 'false', 'data-outcome': outcome.key, 'aria-label': `${outcome.implementation} ${outcome.verdict}, ${outcome.of.id}` }, text);
    button.addEventListener('click', () => {
      const was = button.getAttribute('aria-expanded') === 'true';
      for (const other of button.parentElement.children) other.setAttribute('aria-expanded', 'false');
      place.replaceChildren();
      state.open = '';
      if (!was) {
        button.setAttribute('aria-expanded', 'true');
        place.append(details(outcome));
        state.open = outcome.key;
      }
      writeHash();
    });
    return button;
  }
  function caseRow(one, list) {
    const place = el('div', { class: 'place' });
    return el('div', { class: 'case' }, el('div', { class: 'name' }, one.id), one.fault ? el('div', { class: 'fault' }, 'Detects a node that ', sentence(one.fault)) : null,
      el('div', { class: 'pills' }, list.map(outcome => pill(outcome, place))), place);
  }
  /** Pairs of a label and a text. A log is folded unless the node crashed, because it is seldom the evidence. */
  function factRows(pairs, crashed) {
    const log = content => el('pre', { class: 'log', tabindex: '0' }, content);
    const rows = (label, text) => log(text.split('\n').map(line => el('span', { class: `row of-${label}${/^(FAIL|>>)/.test(line) ? ' failed' : ''}` }, line)));
    const content = (label, text) => label === 'node log' ? el('details', { open: crashed }, el('summary', {}, data.interop ? text.split('\n')[0] : plural(text.split('\n').length, 'line')), log(text))
      : label === 'all steps' ? el('details', {}, el('summary', {}, plural(text.split('\n').length, 'line')), rows('steps', text))
      : ['steps', 'datagrams'].includes(label) ? rows(label, text) : sentence(text);
    return pairs.map(([label, text]) => [el('dt', {}, capitalized(label)),
      el('dd', {}, content(label, text))]);
  }
  function facts(outcome) {
    const { facts: own, firstAttempt, crashed, retry } = outcome.detail;
    const first = firstAttempt && [el('dt', {}, 'First attempt'), el('dd', {}, el('details', { open: retry }, el('summary', {}, 'Did not pass'),
      el('dl', { class: 'facts' }, factRows(firstAttempt, false))))];
    return el('dl', { class: 'facts' }, factRows(own, crashed), first, el('dt', {}, 'Replay'), replay(outcome));
  }
  function replay(outcome) {
    const text = outcome.detail.replay || outcome.replay.replace('{case}', outcome.of.id);
    const copy = el('button', { type: 'button', 'aria-label': 'Copy the command' }, 'Copy');
    copy.addEventListener('click', async () => {
      try { await navigator.clipboard.writeText(text); copy.textContent = 'Copied'; } catch { copy.textContent = 'Select it'; }
    });
    return el('dd', { class: 'replay' }, el('code', {}, text), copy);
  }
  function details(outcome, withFacts = true) {
    const box = el('div', { class: 'detail' }, withFacts ? facts(outcome) : null);
    const place = el('div', {}, el('p', { class: 'soft' }, 'Reading the datagrams …'));
    box.append(place);
    exchange(outcome).then(
      found => found ? draw(outcome, found, place) : place.replaceChildren(el('p', { class: 'soft' }, 'No datagrams were recorded.')),
      error => place.replaceChildren(el('p', { class: 'soft' }, `This browser cannot unpack the datagrams of cases that passed (${error.message}).`)));
    return box;
  }

  // ---- datagrams ----------------------------------------------------------------------------------------------------------------------
  let unpacked;
  function unpack() {
    unpacked = unpacked || (async () => {
      const text = $('packed').textContent.trim();
      if (!text) return null;
      const bytes = Uint8Array.from(atob(text), letter => letter.charCodeAt(0));
      const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream('deflate'));
      return JSON.parse(await new Response(stream).text());
    })();
    return unpacked;
  }
  async function exchange(outcome) {
    let table = data.exchanges;
    if (!table.transcripts[outcome.index]) table = outcome.verdict === 'pass' ? await unpack() : null;
    const row = table && table.transcripts[outcome.index];
    if (!row) return null;
    const list = [];
    for (let at = 1; at < row.length; at += 4) {
      const [length, frame, text, hex, reason, skipped, type, sender] = table.datagrams[row[at + 3]];
      const peer = row[at + 2] === null ? 'suite' : table.peers[row[at + 2]];
      list.push({ at: row[at], sent: row[at + 1] === 1, peer, length, frame, text, hex, reason, skipped, sender, kind: reason || type });
    }
    return { list, leftOut: row[0] };
  }
  /** Indents valid JSON. It keeps every token as sent, including duplicate names and long numbers. */
  function pretty(text) {
    try { JSON.parse(text); } catch { return text; }
    let depth = 0;
    const newline = () => `\n${'  '.repeat(depth)}`;
    return text.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, token => {
      if (token === '{' || token === '[') { depth++; return token + newline(); }
      if (token === '}' || token === ']') { depth--; return newline() + token; }
      if (token === ',') return token + newline();
      return token === ':' ? ': ' : token.trim();
    });
  }
  const hexOf = datagram => datagram.hex !== null ? datagram.hex
    : [...new TextEncoder().encode(datagram.text)].map(byte => byte.toString(16).padStart(2, '0')).join('');

  function draw(outcome, { list, leftOut }, place) {
    const items = el('ol', { class: 'datagrams' });
    const rows = list.map((datagram, index) => item(datagram, index ? datagram.at - list[index - 1].at : 0));
    const box = el('div', { class: 'exchange' });
    const diagram = el('div', { class: 'diagram', role: 'region', 'aria-label': 'Sequence diagram', tabindex: '0' });
    box.append(diagram, el('div', {}, items));
    let shown = 0;
    const more = el('button', { type: 'button', class: 'more' });
    const show = upTo => {
      while (shown < Math.min(upTo, rows.length)) items.append(rows[shown++]);
      diagram.replaceChildren(sequence(outcome, list.slice(0, shown), rows, diagram));
      more.hidden = shown >= rows.length;
      more.textContent = `Show all ${rows.length}`;
    };
    more.addEventListener('click', () => show(rows.length));
    items.parentElement.append(more);
    if (leftOut) items.parentElement.append(el('p', { class: 'soft' }, `${plural(leftOut, 'datagram')} omitted from the middle, because the test case passed.`));
    // The diagram needs its width, which it has only once it is in the document.
    place.replaceChildren(box);
    show(MANY);
  }
  function item(datagram, since) {
    const body = el('div', {});
    const preview = datagram.text === null ? hexOf(datagram).slice(0, 160) : datagram.text.slice(0, 300);
    const box = el('details', {}, el('summary', {},
      el('span', { class: 'time' }, `${number(datagram.at)} ms`), datagram.sent ? '→ ' : '← ', el('span', { class: 'kind' }, datagram.kind),
      ` ${datagram.sent ? 'to' : 'from'} ${datagram.peer} `, el('span', { class: 'soft' }, `${datagram.frame} ${number(datagram.length)} B${since ? `, +${number(since)} ms` : ''}`),
      el('span', { class: 'preview' }, preview)), body);
    box.addEventListener('toggle', () => {
      if (!box.open || body.firstChild) return;
      const text = datagram.text && pretty(datagram.text);
      if (datagram.reason) body.append(el('p', {}, `Rejected: ${datagram.reason}`));
      for (const skip of datagram.skipped) body.append(el('p', { class: 'soft' }, `Skipped: ${JSON.stringify(skip)}`));
      if (text) body.append(el('pre', {}, text));
      body.append(el('pre', {}, hexOf(datagram) + (datagram.hex !== null && datagram.hex.length < 2 * datagram.length ? ' …' : '')));
    });
    return el('li', { class: datagram.reason ? 'bad' : null }, box);
  }
  /** Lifelines of the implementation and of the suite's peers, and an arrow for each datagram. */
  function sequence(outcome, list, rows, diagram) {
    const peers = [...new Set(list.map(datagram => datagram.peer))];
    const called = {};
    for (const datagram of list) if (!datagram.sent && datagram.sender && !called[datagram.peer]) called[datagram.peer] = datagram.sender;
    const room = Math.max(280, (diagram.clientWidth || 320) - 16);
    const left = 58, right = 66, lane = Math.max(110, (room - left - 18 - right) / peers.length), step = 30, top = 46;
    const width = Math.max(room, left + 18 + lane * peers.length + right), height = top + step * (list.length + 0.6);
    const x = index => left + 18 + lane * index;
    const picture = svg('svg', { viewBox: `0 0 ${width} ${height}`, width, height, role: 'img', 'aria-label': `${plural(list.length, 'datagram')} between ${outcome.implementation} and ${peers.join(', ')}` });
    const cut = (text, most) => text.length > most ? `${text.slice(0, most - 1)}…` : text;
    [outcome.implementation, ...peers].forEach((who, index) => {
      picture.append(svg('line', { class: 'lane', x1: x(index), x2: x(index), y1: top - 8, y2: height - 6 }));
      const name = index === 0 ? who : called[who] || (who === 'suite' ? 'suite' : 'peer');
      picture.append(svg('text', { class: 'who', x: x(index), y: 15, 'text-anchor': 'middle' }, cut(name, 16)));
      if (index === 0) picture.append(svg('text', { class: 'where', x: x(0), y: 29, 'text-anchor': 'middle' }, 'under test'));
      else if (who !== 'suite') picture.append(svg('text', { class: 'where', x: x(index), y: 29, 'text-anchor': 'middle' }, cut(who, 21)));
    });
    list.forEach((datagram, index) => {
      const y = top + step * (index + 0.75), far = x(1 + peers.indexOf(datagram.peer));
      const [from, to] = datagram.sent ? [x(0), far] : [far, x(0)];
      const back = to > from ? -7 : 7;
      const group = svg('g', { class: datagram.reason ? 'step bad' : 'step' });
      group.append(svg('title', {}, `${datagram.at} ms: ${datagram.kind}, ${datagram.length} B`),
        svg('text', { class: 'time', x: 2, y: y + 3 }, `${datagram.at} ms`),
        svg('path', { class: 'arrow', d: `M${from} ${y}H${to + back / 2}` }),
        svg('path', { class: 'head', d: `M${to} ${y}l${back} -4v8z` }),
        svg('text', { class: 'label', x: (x(0) + Math.min(far, x(1))) / 2 + 4, y: y - 5, 'text-anchor': 'middle' }, cut(`${datagram.kind} ${datagram.length} B`, 24)));
      group.addEventListener('click', () => {
        const box = rows[index].querySelector('details');
        box.open = true;
        box.querySelector('summary').focus();
      });
      picture.append(group);
    });
    return picture;
  }

  // ---- what did not pass --------------------------------------------------------------------------------------------------------------
  function problems() {
    const list = data.problems.map(index => outcomes[index]);
    if (!list.length && !data.stale.length && !data.warnings.length) return;
    $('problems').hidden = false;
    const place = $('problems').querySelector('.list');
    for (const warning of data.warnings) {
      place.append(el('article', { class: 'problem' }, el('div', { class: 'head' }, el('span', { class: 'mark is-warning' }, '! warning')),
        el('pre', { class: 'stale' }, warning)));
    }
    for (const stale of data.stale) {
      place.append(el('article', { class: 'problem' }, el('div', { class: 'head' }, el('span', { class: 'mark is-fail' }, '✗ known failure to remove'),
        el('strong', {}, stale.place), el('span', { class: 'mono' }, stale.case)), el('pre', { class: 'stale' }, stale.why)));
    }
    let shown = 0;
    const more = el('button', { type: 'button' });
    const show = upTo => {
      for (; shown < Math.min(upTo, list.length); shown++) more.before(problem(list[shown]));
      more.hidden = shown >= list.length;
      more.textContent = `Show all ${number(list.length)}`;
    };
    more.addEventListener('click', () => show(list.length));
    place.append(more);
    // The interop matrix links to every problem.
    show(data.interop ? list.length : 5);
    if (!data.interop && list.length > 1) place.before(problemIndex(list, show));
  }
  /** One line for each problem. Its link first calls `show`, because only the first problems are in the document. */
  function problemIndex(list, show) {
    const entry = (outcome, position) => {
      const jump = event => {
        // The address holds the filters, which following the link would clear.
        event.preventDefault();
        show(position + 1);
        $(`problem-${outcome.index}`).scrollIntoView();
        $(`problem-${outcome.index}`).focus({ preventScroll: true });
      };
      const [, gist = ''] = outcome.detail.facts[0] || [];
      return el('li', {}, resultMark(outcome),
        el('a', { class: 'mono', href: `#problem-${outcome.index}`, on: { click: jump } }, ran.length > 1 ? `${outcome.implementation} ` : null, outcome.of.id),
        el('span', { class: 'soft' }, sentence(gist)));
    };
    return el('nav', { class: 'index', 'aria-label': 'Index of the failures and retries' }, el('ol', {}, list.map(entry)));
  }
  const resultMark = outcome => el('span', { class: `mark is-${outcome.verdict}` }, `${GLYPH[outcome.verdict]} ${outcome.verdict}${outcome.detail.retry ? ' after a retry' : ''}`);
  function problem(outcome) {
    const place = el('div', {});
    const button = el('button', { type: 'button', class: 'quiet', 'aria-expanded': 'false' }, 'All datagrams, with a sequence diagram');
    button.addEventListener('click', () => {
      const was = button.getAttribute('aria-expanded') === 'true';
      button.setAttribute('aria-expanded', String(!was));
      place.replaceChildren(...(was ? [] : [details(outcome, false)]));
    });
    return el('article', { class: 'problem', id: `problem-${outcome.index}`, tabindex: '-1', 'data-outcome': outcome.key },
      el('div', { class: 'head' }, resultMark(outcome),
        el('strong', {}, outcome.implementation), el('span', { class: 'mono' }, outcome.of.id), el('span', { class: 'soft' }, `${outcome.through}, ${took(outcome.ms)}`)),
      facts(outcome), data.interop ? null : [button, place]);
  }

  // ---- requirements -------------------------------------------------------------------------------------------------------------------
  function requirementRow(requirement, found) {
    const marks = ran.filter(name => !state.impl || name === state.impl).map(name => {
      const counts = tally(found.flatMap(([, list]) => list).filter(outcome => outcome.implementation === name));
      const profiles = profilesOf(name);
      const profile = profiles.find(claimed => claimed.profile === requirement.profile);
      if (profiles.length && !profile) return el('span', { class: 'mark soft' }, `${name} not claimed`);
      if (requirement.untested?.kind === 'untestable') return el('span', { class: 'mark soft' }, `${name} not testable`);
      const hasRun = Object.keys(counts).some(verdict => verdict !== 'skipped');
      if (hasRun) return el('span', { class: `mark is-${tone(counts)}` }, `${name} ${short(counts)}`);
      // A filter can hide the outcomes of a requirement that was tested.
      const isTested = requirement.cases.some(one => one.outcomes.some(outcome => outcome.implementation === name && outcome.verdict !== 'skipped'));
      return profile && !isTested ? el('span', { class: 'mark is-warning' }, `${name} not tested`) : null;
    });
    const body = el('div', { class: 'body' });
    const row = el('details', { class: 'req', id: requirement.id }, el('summary', {},
      el('span', {}, el('span', { class: 'id' }, requirement.id), el('span', { class: 'tag' }, requirement.keyword), el('span', { class: 'tag' }, requirement.profile)),
      el('span', { class: 'marks' }, marks),
      el('span', { class: 'sentence' }, sentence(requirement.sentence))), body);
    row.fill = () => {
      if (body.firstChild) return;
      if (requirement.untested) body.append(el('p', { class: 'soft' }, sentence(`${requirement.untested.kind}: ${requirement.untested.reason}`)));
      for (const { clause, reason } of requirement.uncheckedClauses ?? []) body.append(el('p', { class: 'soft' }, sentence(`Not checked: ${clause}. ${reason}`)));
      if (!found.length && !requirement.untested) body.append(el('p', { class: 'soft' }, 'No test case in this run checks this requirement.'));
      let shown = 0;
      const more = el('button', { type: 'button', class: 'more' });
      const show = upTo => {
        for (; shown < Math.min(upTo, found.length); shown++) more.before(caseRow(...found[shown]));
        more.hidden = shown >= found.length;
        more.textContent = `Show all ${number(found.length)} cases`;
      };
      row.showAll = () => show(found.length);
      more.addEventListener('click', row.showAll);
      body.append(more);
      show(MANY);
    };
    row.addEventListener('toggle', () => { if (row.open) row.fill(); });
    return row;
  }
  function list() {
    const rows = [];
    let chapter = null, shownRequirements = 0;
    const seen = new Set();
    for (const requirement of requirements.filter(matchesRequirement)) {
      const found = requirement.cases.map(one => [one, one.outcomes.filter(matchesOutcome)]).filter(([, some]) => some.length);
      const speaks = words().every(word => `${requirement.id} ${requirement.sentence}`.toLowerCase().includes(word));
      if (!found.length && (isNarrow() || !speaks || requirement.cases.some(one => one.outcomes.length))) continue;
      if (requirement.chapter !== chapter) {
        chapter = requirement.chapter;
        rows.push(el('h3', {}, `${chapter} ${requirement.title}`));
      }
      // The test cases that are named after this requirement come first.
      found.sort(([a], [b]) => (requirements[a.requirements[0]] === requirement ? 0 : 1) - (requirements[b.requirements[0]] === requirement ? 0 : 1));
      for (const [, some] of found) for (const outcome of some) seen.add(outcome.index);
      rows.push(requirementRow(requirement, found));
      shownRequirements++;
    }
    $('list').replaceChildren(...(rows.length ? rows : [el('p', { class: 'note' }, 'Nothing matches these filters.')]));
    $('count').textContent = `${number(shownRequirements)} of ${plural(requirements.length, 'requirement')}, ${number(seen.size)} of ${plural(outcomes.length, 'outcome')}`;
    const rowsOpen = [...$('list').querySelectorAll('.req')];
    if (rowsOpen.length <= 3 && (isNarrow() || state.q)) for (const row of rowsOpen) row.open = true;
  }
  function showOpen() {
    const outcome = outcomes.find(one => one.key === state.open);
    if (!outcome) return;
    const requirement = requirements[outcome.of.requirements[0]];
    const row = requirement && $(requirement.id);
    if (!row) return;
    row.open = true;
    row.fill();
    row.showAll();
    const button = [...row.querySelectorAll('.pill')].find(one => one.dataset.outcome === outcome.key);
    if (!button) return;
    if (button.getAttribute('aria-expanded') !== 'true') button.click();
    button.scrollIntoView({ block: 'start' });
  }

  function update() {
    for (const key of ['impl', 'through', 'profile', 'group', 'q']) if ($(key).value !== state[key]) $(key).value = state[key];
    for (const chip of $('verdicts').querySelectorAll('.chip')) {
      const pressed = state.verdict.has(chip.dataset.verdict);
      chip.setAttribute('aria-pressed', String(pressed));
      chip.className = pressed ? `chip is-${chip.dataset.verdict}` : 'chip';
    }
    $('clear').hidden = !(state.q || state.profile || state.group || isNarrow());
    writeHash();
    list();
  }
  function filters() {
    const options = (id, first, entries) => {
      $(id).append(el('option', { value: '' }, first), ...entries.map(([value, text]) => el('option', { value }, text)));
      $(id).addEventListener('change', () => { state[id] = $(id).value; state.open = ''; update(); });
    };
    options('impl', 'all', ran.map(name => [name, name]));
    options('through', 'all ways', [...new Set(outcomes.map(outcome => outcome.through))].map(way => [way, way]));
    options('profile', 'all', [...new Set(requirements.map(requirement => requirement.profile))].map(name => [name, name]));
    options('group', 'all', data.groups.map(([code, name]) => [code, name]));
    const counts = tally(outcomes);
    $('verdicts').append(...VERDICTS.filter(verdict => counts[verdict]).map(verdict => el('button', {
      type: 'button', class: 'chip', 'aria-pressed': 'false', 'data-verdict': verdict, on: { click: () => {
        if (!state.verdict.delete(verdict)) state.verdict.add(verdict);
        state.open = '';
        update();
      } },
    }, `${GLYPH[verdict]} ${verdict} ${number(counts[verdict])}`)));
    let waiting;
    $('q').addEventListener('input', () => {
      clearTimeout(waiting);
      waiting = setTimeout(() => { state.q = $('q').value; state.open = ''; update(); }, 150);
    });
    $('filters').addEventListener('submit', event => event.preventDefault());
    $('clear').addEventListener('click', () => {
      Object.assign(state, { q: '', impl: '', through: '', profile: '', group: '', open: '' });
      state.verdict.clear();
      update();
      $('q').focus();
    });
    document.addEventListener('keydown', event => {
      if (event.key === '/' && !/^(INPUT|SELECT|TEXTAREA)$/.test(document.activeElement.tagName)) {
        event.preventDefault();
        $('q').focus();
      }
    });
  }

  summary();
  problems();
  $('foot').append(`Suite ${data.about.suiteVersion}. Each replay command uses the same random seed as this run.`);
  if (data.interop) return scenarioMatrix(data.interop);
  matrix();
  $('requirements').hidden = false;
  filters();
  readHash();
  update();
  showOpen();
  window.addEventListener('hashchange', () => { readHash(); update(); showOpen(); });
  $('foot').append(' Press / to search.');
})();
