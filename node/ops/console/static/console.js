// Draws charts, shows times in the reader's zone, and decides when a page refreshes.
// Everything else works without JavaScript.
'use strict';

const clock = { hour: '2-digit', minute: '2-digit', hourCycle: 'h23' };
let plots = [];

function showTimes() {
	for (const element of document.querySelectorAll('time')) {
		const at = new Date(element.dateTime);
		const today = at.toDateString() === new Date().toDateString();
		element.textContent = at.toLocaleString([], today ? { ...clock, second: '2-digit' } : { ...clock, month: 'short', day: 'numeric' });
	}
}

function drawChart(element) {
	const { kind, names, data, marks } = JSON.parse(element.dataset.chart);
	const color = (name) => getComputedStyle(element).getPropertyValue(`--${name}`);
	const short = (n) => n.toLocaleString([], { notation: 'compact', maximumSignificantDigits: 3 });
	const amount = {
		latency: (n) => n < 1000 ? `${short(n)} ms` : `${short(n / 1000)} s`,
		memory: (n) => n < 1000 ? `${short(n)} MiB` : `${short(n / 1024)} GiB`,
		cpu: (n) => `${n}%`,
	}[kind] ?? short;
	const top = (max) => kind === 'cpu' ? 100 : Math.max(max * 1.1, kind === 'latency' ? 1 : 4);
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
	const time = (seconds) => new Date(seconds * 1000).toLocaleTimeString([], clock);
	const describe = ({ cursor: { idx } }) => {
		const values = names.map((name, i) => `${name} ${amount(data[i + 1][idx] ?? 0)}`);
		const deploys = (marks ?? []).filter(([at]) => at === data[0][idx]).map(([, label]) => `deployed ${label}`);
		element.dataset.hover = idx == null ? '' : [time(data[0][idx]), ...values, ...deploys].join(' · ');
	};
	const step = data[0][1] - data[0][0];
	return new uPlot({
		width: element.clientWidth, height: 140, padding: [8, 28, 0, 0], legend: { show: false }, cursor: { y: false, drag: { x: false } },
		scales: { x: { range: (u, min, max) => [min - step, max + step] }, y: { range: (u, min, max) => [0, top(max)] } },
		axes: [
			{ ...axis, size: 24, space: 70, values: (u, ticks) => ticks.map(time) },
			{ ...axis, size: 64, grid: { stroke: color('line'), width: 1 }, values: (u, ticks) => ticks.map(amount) },
		],
		series: [{}, ...names.map(series)],
		hooks: { draw: [drawMarks], setCursor: [describe] },
	}, data, element);
}

function enhance() {
	showTimes();
	plots.forEach((plot) => plot.destroy());
	plots = [...document.querySelectorAll('[data-chart]')].map(drawChart);
}

// A refresh would take the focus, a click, the selection or the chart away from the reader.
const reading = () => document.querySelector('#live :focus-visible, #live :active, [data-chart]:hover, .logs:hover') || !getSelection().isCollapsed;
document.addEventListener('htmx:confirm', (event) => {
	if (document.hidden || reading()) event.preventDefault();
});
document.addEventListener('htmx:afterSwap', enhance);
document.addEventListener('htmx:beforeSwap', ({ detail }) => {
	if (reading()) detail.shouldSwap = false; // the request was already under way
	else if (!detail.isError) document.querySelector('#stale time').dateTime = new Date().toISOString();
	document.getElementById('stale').hidden = !detail.isError;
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
