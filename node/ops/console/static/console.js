// Draws charts, shortens today's times, and decides when a page refreshes.
// Everything else works without JavaScript.
'use strict';

// All times are in UTC, as in the filters and the commands. A time's tooltip has the reader's zone.
const clock = (at, length) => `${at.toISOString().slice(11, 11 + length)} UTC`;
let plots = [];

function showTimes() {
	for (const element of document.querySelectorAll('time')) {
		const at = new Date(element.dateTime);
		if (isNaN(at)) continue;
		const day = at.toISOString().slice(0, 10);
		element.textContent = day === new Date().toISOString().slice(0, 10) ? clock(at, 8) : `${day} ${clock(at, 8)}`;
		element.title = at.toLocaleString([], { timeZoneName: 'short' });
	}
}

// On a narrow screen, the style sheet shows each row of these tables as a card.
function labelCells() {
	for (const table of document.querySelectorAll('table:not(.map, .waterfall, .cards)')) {
		const labels = [...table.tHead.rows[0].cells].map((cell) => cell.querySelector('.unseen') ? '' : cell.textContent);
		for (const cell of table.querySelectorAll('tbody > tr > *')) {
			if (labels[cell.cellIndex]) cell.dataset.label = labels[cell.cellIndex];
		}
		table.classList.add('cards');
	}
}

function drawChart(element) {
	const { kind, names, data, marks } = JSON.parse(element.dataset.chart);
	const color = (name) => getComputedStyle(element).getPropertyValue(`--${name}`);
	const short = (n) => n.toLocaleString([], { notation: 'compact', maximumSignificantDigits: 3 });
	const amount = {
		latency: (n) => n < 1000 ? `${short(n)} ms` : `${short(n / 1000)} s`,
		memory: (n) => n < 1000 ? `${short(n)} MiB` : `${short(n / 1024)} GiB`,
		age: (n) => n < 120 ? `${short(n)} s` : n < 7200 ? `${short(n / 60)} min` : `${short(n / 3600)} h`,
		cpu: (n) => `${n}%`,
	}[kind] ?? short;
	const top = (max) => kind === 'cpu' ? 100 : Math.max(max * 1.1, kind === 'latency' ? 1 : 4);
	const decades = (from) => [...Array(12).keys()].flatMap((power) => [1, 2, 5].map((n) => n * from * 10 ** power));
	// Counts get whole ticks, and ages those of a clock.
	const incrs = kind === 'age' ? [1, 2, 5, 10, 30, 60, 120, 300, 600, 1800, ...decades(3600)] : decades(kind === 'latency' ? 0.1 : 1);
	const axis = { stroke: color('muted'), font: '12px system-ui', ticks: { show: false }, grid: { show: false } };
	const series = (label, i) => {
		const stroke = color(kind === 'errors' ? 'bad' : i === names.length - 1 ? 'accent' : 'edge');
		const shape = kind === 'latency' ? { width: 1.5, points: { show: true, size: 3, fill: stroke } }
			: { width: 0, fill: stroke, paths: uPlot.paths.bars({ size: [0.7] }), points: { show: false } };
		return { label, stroke, ...shape };
	};
	const drawMarks = (u) => {
		const { ctx, bbox } = u;
		ctx.save();
		Object.assign(ctx, { strokeStyle: color('edge'), lineWidth: devicePixelRatio });
		ctx.setLineDash([2 * devicePixelRatio, 3 * devicePixelRatio]);
		ctx.beginPath();
		for (const [at] of marks ?? []) {
			const x = u.valToPos(at - (data[0][1] - data[0][0]) / 2, 'x', true);
			ctx.moveTo(x, bbox.top);
			ctx.lineTo(x, bbox.top + bbox.height);
		}
		ctx.stroke();
		ctx.restore();
	};
	const time = (seconds) => clock(new Date(seconds * 1000), 5);
	const describe = ({ cursor: { idx } }) => {
		const values = names.map((name, i) => `${name} ${amount(data[i + 1][idx] ?? 0)}`);
		const deploys = (marks ?? []).filter(([at]) => at === data[0][idx]).map(([, label]) => `deployed ${label}`);
		element.dataset.hover = idx == null ? '' : [time(data[0][idx]), ...values, ...deploys].join(' · ');
	};
	const step = data[0][1] - data[0][0];
	return new uPlot({
		width: element.clientWidth, height: 140, padding: [8, 32, 0, 0], legend: { show: false }, cursor: { y: false, drag: { x: false } },
		scales: { x: { range: (u, min, max) => [min - step, max + step] }, y: { range: (u, min, max) => [0, top(max)] } },
		axes: [
			{ ...axis, size: 24, space: 80, values: (u, ticks) => ticks.map(time) },
			{ ...axis, size: 64, incrs, grid: { stroke: color('line'), width: 1 }, values: (u, ticks) => ticks.map(amount) },
		],
		series: [{}, ...names.map(series)],
		hooks: { draw: [drawMarks], setCursor: [describe] },
	}, data, element);
}

function enhance() {
	showTimes();
	labelCells();
	plots.forEach((plot) => plot.destroy());
	plots = [...document.querySelectorAll('[data-chart]')].map(drawChart);
}

// A refresh would disturb typing, a click, the selection or a chart's tooltip. The page says when it holds back.
function holdsBack() {
	const reading = document.querySelector('#live :is(input, select):focus, [data-chart]:hover, .logs:hover') || !getSelection().isCollapsed;
	document.getElementById('held').hidden = !reading;
	return reading || document.querySelector('#live :active');
}

// identify tells the elements that take the focus apart across a refresh. Counts in a link's text, and the time in its target, may change.
const identify = (element) => `${element.tagName} ${element.getAttribute('href')?.replace(/drawn=[^&]*/, '')}`;
const focusable = () => [...document.querySelectorAll('#live :is(a, button, [tabindex])')];
const scrollable = () => [...document.querySelectorAll('#live :is(pre, .logs, .scroll)')];

// remember returns a function that brings the reader back to their place after a refresh.
function remember() {
	const focused = document.activeElement;
	const alike = () => focusable().filter((element) => identify(element) === identify(focused));
	const among = alike().indexOf(focused);
	const overall = focusable().indexOf(focused);
	const offsets = scrollable().map((element) => [element.scrollLeft, element.scrollTop]);
	const chosen = document.querySelector('#shift select')?.value;
	return () => {
		for (const option of document.querySelectorAll('#shift option')) {
			if (option.value === chosen) option.selected = true;
		}
		scrollable().forEach((element, i) => element.scrollTo(...offsets[i] ?? [0, 0]));
		if (overall >= 0) (alike()[among] ?? focusable()[overall] ?? focusable().at(-1))?.focus({ preventScroll: true });
	};
}

let restore = () => {};
document.addEventListener('htmx:confirm', (event) => {
	if (document.hidden || holdsBack()) event.preventDefault();
});
document.addEventListener('htmx:afterSwap', () => {
	enhance();
	restore();
});
document.addEventListener('htmx:beforeSwap', ({ detail }) => {
	if ([403, 404].includes(detail.xhr.status)) { // what the page showed is gone, and the response says so
		location.reload();
		return;
	}
	if (holdsBack()) detail.shouldSwap = false; // the request was already under way
	else if (!detail.isError) document.querySelector('#stale time').dateTime = new Date().toISOString();
	document.getElementById('stale').hidden = !detail.isError;
	restore = remember();
});
for (const failure of ['htmx:sendError', 'htmx:timeout']) {
	document.addEventListener(failure, () => { document.getElementById('stale').hidden = false; });
}
// A double click must not send a change twice.
document.addEventListener('submit', ({ target, submitter }) => {
	if (target.method !== 'post' || !submitter) return;
	submitter.disabled = true;
	addEventListener('pageshow', () => { submitter.disabled = false; });
});
addEventListener('resize', enhance);
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', enhance);
enhance();
