'use strict';
const data = JSON.parse(document.getElementById('data').textContent);
const [NUMBER, TIME, LANE, KIND, TEXT, TASK, MESSAGE] = [0, 1, 2, 3, 4, 5, 6];
const [CHECK, FAULT, NODE, NETWORK, DISK, NOTE, OUTPUT] = [0, 1, 2, 3, 4, 5, 6];
const HIDDEN_AT_FIRST = new Set(['tasks', 'timers and draws']);
const byId = id => document.getElementById(id);
const chart = byId('chart'), canvas = byId('canvas'), pen = canvas.getContext('2d');
const shown = data.kinds.map(kind => !HIDDEN_AT_FIRST.has(kind));
let visible = [], chosen = null, from = 0, span = 1, colours = {}, arrowCount = 0;

// The name of the call, if the mark is a line of the history by which a checker explains a violation.
const callOf = mark => data.calls[mark[NUMBER]];
const calls = new Map();
data.marks.filter(callOf).forEach(mark => {
  calls.set(callOf(mark), [...(calls.get(callOf(mark)) || []), mark]);
  mark[TEXT] = mark[TEXT].replace('history', () => 'call ' + callOf(mark));
});

const ends = new Map();
data.marks.forEach(mark => {
  if (mark[MESSAGE] === null) return;
  const pair = ends.get(mark[MESSAGE]) || [];
  pair.push(mark);
  ends.set(mark[MESSAGE], pair);
});

function seconds(nanos) {
  if (nanos >= 1e9) return (nanos / 1e9).toFixed(6).replace(/0+$/, '').replace(/\.$/, '') + ' s';
  if (nanos >= 1e6) return (nanos / 1e6).toFixed(3) + ' ms';
  if (nanos >= 1e3) return (nanos / 1e3).toFixed(3) + ' µs';
  return nanos + ' ns';
}

function exact(nanos) {
  const text = String(nanos).padStart(10, '0');
  return text.slice(0, -9) + '.' + text.slice(-9) + ' s';
}

function filter() {
  const wanted = byId('find').value.trim().toLowerCase();
  visible = data.marks.filter(mark => shown[mark[KIND]] && (wanted === '' ||
    mark[TEXT].toLowerCase().includes(wanted) || data.lanes[mark[LANE]].toLowerCase().includes(wanted) ||
    String(mark[NUMBER]) === wanted));
  layOut();
  draw();
  list();
}

function showAll() {
  showBetween(data.marks.length ? data.marks[0][TIME] : 0, data.end, 0.02);
}

// Shows these times, with a margin on each side that is given as a share of the time between them.
function showBetween(start, end, margin) {
  const length = Math.max(end - start, 1000);
  from = start - length * margin;
  span = length * (1 + 2 * margin);
  draw();
}

const LEFT = 8, TOP = 26;
// With more messages in view, arrows would hide each other.
const ARROWS_MAX = 200;
// The width in pixels of one bar of a density.
const BAR = 3;
const xOf = time => LEFT + (time - from) / span * (chart.clientWidth - 2 * LEFT);
const timeOf = x => from + (x - LEFT) / (chart.clientWidth - 2 * LEFT) * span;

// Each lane has a first row for its state, faults and checks, and one row for each other kind that it shows.
let lanes = [];
function layOut() {
  const kinds = data.lanes.map(() => new Set());
  data.marks.forEach(mark => { if (mark[KIND] > NODE && shown[mark[KIND]]) kinds[mark[LANE]].add(mark[KIND]); });
  const rowCount = kinds.reduce((sum, set) => sum + 1 + set.size, 0);
  const space = chart.clientHeight - TOP;
  // A first row needs only the height of its label. The other rows share the rest.
  const head = rowCount === kinds.length ? space / rowCount : Math.min(space / rowCount, 26);
  const row = (space - head * kinds.length) / Math.max(rowCount - kinds.length, 1);
  let top = TOP;
  lanes = kinds.map(set => {
    const lane = { top, head, row, height: head + row * set.size, kinds: [...set].sort((a, b) => a - b) };
    top += lane.height;
    return lane;
  });
  [...byId('lanes').children].forEach((label, lane) => { label.style.top = yOf(lane) + 'px'; });
}

function yOf(lane, kind) {
  const { top, head, row, kinds } = lanes[lane], index = kinds.indexOf(kind);
  return index < 0 ? top + head / 2 : top + head + (index + 0.5) * row;
}
const yOfMark = mark => yOf(mark[LANE], mark[KIND]);

// The times in which nodes were down, paused or cut off.
const bands = [];
const openBands = new Map();
data.marks.filter(mark => mark[KIND] === NODE).forEach(mark => {
  const open = openBands.get(mark[LANE]);
  if (open) open.end = mark[TIME];
  openBands.delete(mark[LANE]);
  const what = { 'goes down': 'down', pauses: 'paused' }[mark[TEXT]];
  if (!what) return;
  const band = { lane: mark[LANE], what, start: mark[TIME], end: data.end };
  bands.push(band);
  openBands.set(mark[LANE], band);
});
data.story.filter(entry => entry.kind === 'exit' && entry.until_ns).forEach(entry => {
  bands.push({ lane: data.lanes.lastIndexOf(entry.nodes[0]), what: 'down', start: entry.time_ns, end: entry.until_ns });
});
// Partitions that overlap become one band.
const lastPartitions = new Map();
data.story.filter(entry => entry.kind === 'partition').forEach(entry => entry.nodes.forEach(name => {
  const lane = data.lanes.lastIndexOf(name), end = entry.until_ns ?? data.end, last = lastPartitions.get(lane);
  if (last && entry.time_ns <= last.end) {
    last.end = Math.max(last.end, end);
  } else if (lane >= 0) {
    const band = { lane, what: 'partitioned', start: entry.time_ns, end };
    bands.unshift(band);
    lastPartitions.set(lane, band);
  }
}));

function firstAt(time) {
  let low = 0, high = visible.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (visible[middle][TIME] < time) low = middle + 1; else high = middle;
  }
  return low;
}

function draw() {
  const scale = window.devicePixelRatio || 1, width = chart.clientWidth, height = chart.clientHeight;
  canvas.width = width * scale;
  canvas.height = height * scale;
  pen.setTransform(scale, 0, 0, scale, 0, 0);
  const style = getComputedStyle(document.documentElement);
  const colour = name => style.getPropertyValue('--' + name).trim();
  const names = ['ink', 'faint', 'line', 'panel', 'arrow', 'choice', 'down', 'paused', 'partitioned'];
  colours = Object.fromEntries(names.map(name => [name, colour(name)]));
  colours.kinds = data.kinds.map((_, kind) => colour('k' + Math.min(kind, 7)));
  pen.clearRect(0, 0, width, height);
  pen.font = '11px system-ui, sans-serif';
  drawLanes(width);
  drawScale(width, height);
  const seen = visible.slice(Math.max(firstAt(from) - 1, 0), firstAt(from + span) + 1);
  drawArrows(seen);
  const rows = lanes.map(() => data.kinds.map(() => []));
  seen.forEach(mark => rows[mark[LANE]][mark[KIND]].push(mark));
  // The most important kinds are drawn last, so that they are on top.
  for (let kind = data.kinds.length - 1; kind >= 0; kind--) {
    rows.forEach((row, lane) => drawRow(row[kind], lane, kind, width));
  }
  drawCalls(seen);
  if (chosen) drawChoice();
}

// A box from the invocation of each cited call to its completion, with the call's name above it if there is room.
function drawCalls(seen) {
  const limits = lanes.map(() => -Infinity);
  pen.fillStyle = pen.strokeStyle = colours.kinds[CHECK];
  pen.textBaseline = 'middle';
  pen.lineWidth = 2;
  new Set(seen.map(callOf).filter(Boolean)).forEach(name => {
    const [first, last = first] = calls.get(name), lane = first[LANE], { row } = lanes[lane];
    const left = xOf(first[TIME]) - 3, start = Math.max(left - pen.measureText(name).width, limits[lane]);
    pen.strokeRect(left, yOfMark(first) - row / 2 + 1, xOf(last[TIME]) + 3 - left, row - 2);
    if (start > left + 40) return;
    pen.fillText(name, start, yOf(lane));
    limits[lane] = start + pen.measureText(name).width + 4;
  });
  pen.lineWidth = 1;
}

function drawRow(marks, lane, kind, width) {
  const y = yOf(lane, kind), { head, row, kinds } = lanes[lane];
  pen.fillStyle = colours.kinds[kind];
  const isDense = kind === NETWORK ? arrowCount === 0 && marks.length > 20 : marks.length > (kind === FAULT ? 12 : width / 12);
  if (kind === OUTPUT || kind === NOTE) {
    drawLines(marks, y, row, width);
  } else if (isDense && kind !== CHECK && kind !== NODE) {
    drawDensity(marks, y, (kind === FAULT ? head / 2 : row) - 4);
  } else {
    marks.forEach(mark => drawMark(mark, xOf(mark[TIME]), y, colours.kinds[kind]));
  }
  if (!kinds.includes(kind) || row < 14) return;
  const labelWidth = pen.measureText(data.kinds[kind]).width + 8;
  pen.fillStyle = colours.panel;
  pen.fillRect(0, y - row / 2 + 1, labelWidth, 13);
  pen.fillStyle = colours.kinds[kind];
  pen.textBaseline = 'top';
  pen.fillText(data.kinds[kind], 4, y - row / 2 + 2);
}

// Bars whose height grows with the square root of the number of marks, so that a single mark stays visible.
function drawDensity(marks, y, height) {
  const counts = new Map();
  marks.forEach(mark => {
    const bar = Math.floor(xOf(mark[TIME]) / BAR);
    counts.set(bar, (counts.get(bar) || 0) + 1);
  });
  const most = Math.max(...counts.values(), 4);
  pen.globalAlpha = 0.75;
  counts.forEach((count, bar) => {
    const barHeight = Math.max(height * Math.sqrt(count / most), 2);
    pen.fillRect(bar * BAR, y + height / 2 - barHeight, BAR - 0.5, barHeight);
  });
  pen.globalAlpha = 1;
}

// A tick for each line, and the text of those that have room. The last lines come first, because they explain most.
function drawLines(marks, y, height, width) {
  const top = y - height / 2;
  new Set(marks.map(mark => Math.round(xOf(mark[TIME])))).forEach(x => pen.fillRect(x, top + 1, 1, 6));
  const limits = Array(Math.max(Math.floor((height - 8) / 13), 0)).fill(width);
  const drawn = new Set();
  pen.textBaseline = 'top';
  for (let index = marks.length - 1; index >= 0; index--) {
    const x = xOf(marks[index][TIME]), line = limits.findIndex(limit => x <= limit);
    if (line < 0 || x < 0) continue;
    const text = marks[index][TEXT].slice(0, 60), shape = text.replace(/\d+/g, '');
    const textWidth = pen.measureText(text).width;
    if (drawn.has(shape)) continue;
    drawn.add(shape);
    // A text ends at its tick, unless it would then start left of the chart.
    const start = Math.max(x - textWidth - 3, 48);
    if (start + textWidth > limits[line]) continue;
    const lineTop = top + 8 + (limits.length - 1 - line) * 13;
    pen.fillText(text, start, lineTop);
    pen.fillRect(Math.round(x), lineTop, 1, 11);
    limits[line] = start - 12;
  }
}

function drawScale(width, height) {
  const wanted = span / Math.max(width / 110, 2), power = Math.pow(10, Math.floor(Math.log10(wanted)));
  const step = [1, 2, 5, 10].map(factor => factor * power).find(step => step >= wanted);
  pen.textBaseline = 'top';
  for (let time = Math.ceil(Math.max(from, 0) / step) * step; time <= from + span; time += step) {
    const x = xOf(time);
    pen.fillStyle = colours.line;
    pen.fillRect(Math.round(x), TOP - 6, 1, height - TOP + 6);
    pen.fillStyle = colours.faint;
    if (x < width - 40) pen.fillText(seconds(Math.round(time)), x + 3, 4);
  }
}

function drawLanes(width) {
  lanes.forEach(({ top, head }) => {
    pen.fillStyle = colours.panel;
    pen.fillRect(0, top, width, head);
    pen.fillStyle = colours.faint;
    pen.fillRect(0, Math.round(top), width, 1);
  });
  pen.textBaseline = 'middle';
  bands.forEach(({ lane, what, start, end }) => {
    const left = Math.max(xOf(start), 0), right = Math.min(xOf(end), width);
    if (right < left) return;
    pen.fillStyle = colours[what];
    pen.fillRect(left, lanes[lane].top + 1, Math.max(right - left, 2), lanes[lane].height - 1);
    pen.fillStyle = colours.ink;
    if (right - left > pen.measureText(what).width + 20) pen.fillText(what, left + 12, yOf(lane));
  });
}

function drawArrows(seen) {
  const messages = new Set(seen.map(mark => mark[MESSAGE]).filter(message => message !== null));
  arrowCount = messages.size <= ARROWS_MAX ? messages.size : 0;
  byId('zoom-hint').hidden = messages.size <= ARROWS_MAX;
  const isChosen = message => chosen !== null && chosen[MESSAGE] === message;
  pen.lineWidth = 1;
  messages.forEach(message => {
    if (arrowCount === 0 && !isChosen(message)) return;
    const [start, ...others] = ends.get(message);
    others.forEach(end => drawArrow(start, end, isChosen(message)));
  });
}

function drawArrow(start, end, isChosen) {
  const [x0, y0, x1, y1] = [xOf(start[TIME]), yOfMark(start), xOf(end[TIME]), yOfMark(end)];
  pen.strokeStyle = pen.fillStyle = isChosen ? colours.choice : colours.arrow;
  pen.globalAlpha = isChosen ? 1 : 0.6;
  pen.setLineDash(end[TEXT].endsWith(' is lost') ? [4, 3] : []);
  pen.beginPath();
  pen.moveTo(x0, y0);
  const bulge = y0 === y1 ? 18 : 0;
  pen.quadraticCurveTo((x0 + x1) / 2, (y0 + y1) / 2 - bulge, x1, y1);
  pen.stroke();
  pen.setLineDash([]);
  if (Math.hypot(x1 - x0, y1 - y0) > 14) {
    const angle = Math.atan2(y1 - y0 + bulge, x1 - x0);
    pen.beginPath();
    pen.moveTo(x1, y1);
    for (const side of [-0.4, 0.4]) pen.lineTo(x1 - 8 * Math.cos(angle + side), y1 - 8 * Math.sin(angle + side));
    pen.fill();
  }
  pen.globalAlpha = 1;
}

function drawMark(mark, x, y, colour) {
  pen.fillStyle = pen.strokeStyle = colour;
  if (mark[KIND] === CHECK) {
    pen.lineWidth = 3;
    pen.beginPath();
    pen.moveTo(x - 7, y - 7); pen.lineTo(x + 7, y + 7);
    pen.moveTo(x + 7, y - 7); pen.lineTo(x - 7, y + 7);
    pen.stroke();
    pen.fillRect(x - 0.75, TOP, 1.5, chart.clientHeight - TOP);
    pen.lineWidth = 1;
  } else if (mark[KIND] === FAULT) {
    pen.beginPath();
    pen.moveTo(x, y - 8); pen.lineTo(x + 7, y + 5); pen.lineTo(x - 7, y + 5);
    pen.fill();
  } else if (mark[KIND] === NODE) {
    pen.fillRect(x - 4, y - 4, 8, 8);
  } else {
    pen.beginPath();
    pen.arc(x, y, 3, 0, 2 * Math.PI);
    pen.fill();
  }
}

function drawChoice() {
  pen.strokeStyle = colours.choice;
  pen.lineWidth = 2;
  pen.beginPath();
  pen.arc(xOf(chosen[TIME]), yOfMark(chosen), 11, 0, 2 * Math.PI);
  pen.stroke();
  pen.lineWidth = 1;
}

function element(name, text, properties) {
  const made = Object.assign(document.createElement(name), properties || {});
  made.textContent = text;
  return made;
}

function choose(mark, bringIntoView) {
  chosen = mark;
  if (bringIntoView && mark && (mark[TIME] < from || mark[TIME] > from + span)) from = mark[TIME] - span / 2;
  const details = byId('details');
  details.replaceChildren();
  if (mark) {
    details.append(element('h2', mark[TEXT]));
    const facts = document.createElement('dl');
    const fact = (name, value) => facts.append(element('dt', name), element('dd', value));
    fact('event', mark[NUMBER]);
    fact('time', exact(mark[TIME]));
    fact('on', data.lanes[mark[LANE]]);
    if (mark[TASK] !== null) fact('task', mark[TASK]);
    fact('kind', data.kinds[mark[KIND]]);
    const pair = mark[MESSAGE] !== null && ends.get(mark[MESSAGE]);
    if (pair && pair.length > 1) fact('in flight', seconds(pair[pair.length - 1][TIME] - pair[0][TIME]));
    details.append(facts);
  }
  draw();
  list();
}

function list() {
  const index = visible.indexOf(chosen);
  const middle = index >= 0 ? index : firstAt(chosen ? chosen[TIME] : from);
  const rows = visible.slice(Math.max(middle - 40, 0), middle + 80).map(mark => {
    const row = document.createElement('li');
    const text = exact(mark[TIME]) + '  ' + data.lanes[mark[LANE]] + '  ' + mark[TEXT];
    const button = element('button', text, { type: 'button', title: text });
    button.style.borderLeftColor = 'var(--k' + (callOf(mark) ? CHECK : Math.min(mark[KIND], 7)) + ')';
    if (mark === chosen) button.setAttribute('aria-current', 'true');
    button.onclick = () => choose(mark, true);
    row.append(button);
    return row;
  });
  byId('list').replaceChildren(...rows);
  const current = byId('list').querySelector('[aria-current]');
  if (current && current.scrollIntoView) current.scrollIntoView({ block: 'nearest' });
}

function rowDistance(mark, y) {
  const { head, row } = lanes[mark[LANE]];
  return Math.max(Math.abs(yOfMark(mark) - y) - (mark[KIND] > NODE ? row : head) / 2, 0) * 4;
}

function nearest(x, y) {
  let best = null, bestDistance = 15;
  const first = firstAt(timeOf(x - 15)), last = firstAt(timeOf(x + 15));
  for (const mark of visible.slice(first, last + 1)) {
    const distance = Math.hypot(xOf(mark[TIME]) - x, rowDistance(mark, y)) + mark[KIND] * 0.1;
    if (distance < bestDistance) [best, bestDistance] = [mark, distance];
  }
  return best;
}

function zoom(factor, x) {
  const centre = timeOf(x);
  span = Math.min(Math.max(span * factor, 100), 4 * Math.max(data.end, 1000));
  from = centre - (x - LEFT) / (chart.clientWidth - 2 * LEFT) * span;
  draw();
}

function walk(step) {
  if (!visible.length) return;
  const at = chosen ? visible.indexOf(chosen) : -1;
  const next = at >= 0 ? at + step : Math.min(firstAt(chosen ? chosen[TIME] : from), visible.length - 1);
  choose(visible[Math.min(Math.max(next, 0), visible.length - 1)], true);
}

function toFailure() {
  const failure = data.marks.find(mark => mark[KIND] === CHECK) || data.marks.find(mark => mark[KIND] === FAULT);
  if (failure) choose(failure, true);
}

// Zooms to an entry of the story, and selects the event at which it begins.
function toEntry(entry) {
  const reach = Math.min(data.end / 20, 5e8);
  showBetween(entry.time_ns - reach, Math.min((entry.until_ns ?? entry.time_ns) + reach, data.end), 0.05);
  const near = visible.filter(mark => mark[TIME] === entry.time_ns && entry.nodes.includes(data.lanes[mark[LANE]]));
  choose(near.find(mark => mark[KIND] === NODE) || near.find(mark => mark[KIND] === FAULT) || null, false);
}

function storyRow(time, text, details, kind, onclick) {
  const button = element('button', (Math.floor(time / 1e6) / 1e3).toFixed(3) + ' s  ' + text, { type: 'button', onclick });
  button.dataset.kind = kind;
  button.append(...details.map(detail => element('small', detail)));
  const row = document.createElement('li');
  row.append(button);
  byId('story').append(row);
}

let dragged = null;
canvas.onpointerdown = event => {
  dragged = { x: event.offsetX, from, moved: false };
  canvas.setPointerCapture(event.pointerId);
};
canvas.onpointermove = event => {
  if (!dragged) return;
  if (Math.abs(event.offsetX - dragged.x) > 3) dragged.moved = true;
  if (!dragged.moved) return;
  from = dragged.from - (event.offsetX - dragged.x) / (chart.clientWidth - 2 * LEFT) * span;
  draw();
};
canvas.onpointerup = event => {
  if (dragged && !dragged.moved) choose(nearest(event.offsetX, event.offsetY), false);
  dragged = null;
};
canvas.addEventListener('wheel', event => {
  event.preventDefault();
  if (event.shiftKey || event.deltaX) {
    from += (event.deltaX || event.deltaY) / chart.clientWidth * span;
    draw();
  } else zoom(Math.pow(1.0015, event.deltaY), event.offsetX);
}, { passive: false });
const keys = {
  ArrowLeft: () => walk(-1), ArrowRight: () => walk(1), '+': () => zoom(0.5, chart.clientWidth / 2),
  '=': () => zoom(0.5, chart.clientWidth / 2), '-': () => zoom(2, chart.clientWidth / 2), 0: showAll, f: toFailure,
};
chart.onkeydown = event => {
  const act = keys[event.key];
  if (act && !event.ctrlKey && !event.metaKey) { event.preventDefault(); act(); }
};
byId('in').onclick = keys['+'];
byId('out').onclick = keys['-'];
byId('all').onclick = showAll;
byId('failure').onclick = toFailure;
byId('find').oninput = filter;
byId('filters').onsubmit = event => event.preventDefault();

data.kinds.forEach((kind, number) => {
  const count = data.marks.filter(mark => mark[KIND] === number).length;
  if (!count) return;
  const label = document.createElement('label'), box = document.createElement('input'), patch = document.createElement('i');
  Object.assign(box, { type: 'checkbox', checked: shown[number], onchange: () => { shown[number] = box.checked; filter(); } });
  patch.style.background = 'var(--k' + Math.min(number, 7) + ')';
  label.append(box, patch, kind + ' (' + count + ')');
  byId('kinds').append(label);
});
data.lanes.forEach((name, lane) => {
  const label = element('span', name, { title: name });
  byId('lanes').append(label);
});
data.story.forEach(entry => storyRow(entry.time_ns, entry.text, entry.details, entry.kind, () => toEntry(entry)));
data.marks.filter(mark => mark[KIND] === CHECK).forEach(mark => {
  storyRow(mark[TIME], mark[TEXT].slice(0, 300), [], 'failure', () => choose(mark, true));
});
calls.forEach(([first, last = first]) => {
  storyRow(last[TIME], data.lanes[last[LANE]] + ', ' + last[TEXT].slice(0, 300), [], 'call', () => choose(last, true));
});
byId('story').hidden = byId('story').children.length === 0;
byId('summary').textContent = 'Seed ' + data.seed + ', ' + data.total + ' events in ' + seconds(data.end) +
  (data.leftOut ? '; ' + data.leftOut + ' early events are not shown' : '');
window.onresize = filter;
window.matchMedia('(prefers-color-scheme: dark)').onchange = draw;
layOut();
showAll();
filter();
if (data.marks.some(mark => mark[KIND] === CHECK)) toFailure();
