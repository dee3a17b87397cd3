// Uses the console's pages for background work and data in Chromium. Each scene sets up what it needs.
/* global document, window, location -- in the functions that run in the page */
const assert = require('node:assert/strict');
const { execFile, spawn } = require('node:child_process');
const { randomBytes, randomUUID } = require('node:crypto');
const { once } = require('node:events');
const fs = require('node:fs');
const { promisify } = require('node:util');
const { chromium } = require('playwright-core');
const looks = require('./consolelooks.js');
const truthScenes = require('./consoletruth.js');

const [executablePath, binary, dataDir, token, address, origin, chosen, screenshots] = process.argv.slice(2);
const run = async (program, ...args) => (await promisify(execFile)(program, args, { maxBuffer: 1 << 26 })).stdout;
const covey = async (...args) => (await run(binary, '--data-dir', dataDir, ...args)).trim();
const start = (...args) => spawn(binary, ['--data-dir', dataDir, ...args], { stdio: 'ignore' });
const range = (count) => [...Array(count).keys()];

// The pages of an admin, of the same admin's second tab, and of a token that may only read.
let page, tab, reader;
// pointer is how follow activates a control, unless it uses the keyboard.
let pointer;

async function api(method, path, body, headers = {}) {
	const raw = typeof body === 'string' || Buffer.isBuffer(body);
	const response = await fetch(`http://${address}${path}`, {
		method, body: raw ? body : JSON.stringify(body), headers: { Authorization: `Bearer ${token}`, 'Content-Type': 'application/json', ...headers },
	});
	const text = await response.text();
	assert.ok(response.ok, `${method} ${path}: ${text}`);
	return text;
}

const worker = `import covey, time
def handler(event, context):
    if event.get("fail"):
        print("about to fail")
        raise {"key": KeyError, "value": ValueError, "os": OSError}[event["fail"]](f"order {event.get('n')} is bad")
    if event.get("hold"):
        covey.progress({"page": 3})
        time.sleep(event["hold"])
    context.set_status(event.get("status", 200))
    return {"billed": True}
`;

async function deploy(name, manifest, source = worker, ...flags) {
	const dir = fs.mkdtempSync(`${process.env.HOME}/function`);
	fs.writeFileSync(`${dir}/covey.yaml`, `app: shop\nname: ${name}\nruntime: python\ntimeout: 10m\n${manifest}\n`);
	fs.writeFileSync(`${dir}/main.py`, source);
	await covey('deploy', dir, '--yes', ...flags);
}

// submit makes a background call for each event, with the IDs NAME-000 and so on.
const submit = (target, name, events, options = {}) => api('POST', `/v1/apps/shop/functions/${target}/submissions`, {
	key: randomUUID(),
	calls: events.map((event, i) => ({ id: `${name}-${String(i).padStart(3, '0')}`, body: Buffer.from(JSON.stringify(event)).toString('base64'), ...options })),
});

const open = (path, on = page) => on.goto(`${origin}/console/${path}`);
const link = (name, within = page) => within.getByRole('link', { name, exact: true }).first();
const row = (text, on = page) => on.locator('tbody tr', { hasText: text }).first();

// see waits for a text. A page leaves out the parts that are late, so one that does not refresh itself is loaded again.
async function see(selector, text, on = page) {
	const found = on.locator(selector, { hasText: text }).first();
	for (let i = 0; i < 5 && !await found.count() && await on.locator('#live:not([hx-get])').count(); i++) await on.reload();
	await found.waitFor();
}

// follow activates a link or a button, and waits for the next page. It uses the keyboard, except after the scenes "mouse" and "phone".
async function follow(control) {
	const on = control.page();
	await control.waitFor();
	if (pointer) { // a refresh in the middle of a tap would swallow it
		await on.evaluate(() => document.addEventListener('htmx:confirm', (event) => event.preventDefault()));
		await on.waitForFunction(() => !document.querySelector('.htmx-request'));
	}
	await Promise.all([on.waitForEvent('load'), pointer ? control[pointer]() : control.press('Enter')]);
	if (pointer) await on.mouse.move(0, 0); // a page does not refresh while the pointer is on a chart or a log
}

async function search(label, text) {
	await page.getByLabel(label).fill(text);
	await follow(pointer ? page.locator('form', { has: page.getByLabel(label) }).getByRole('button') : page.getByLabel(label));
}

async function look(name) {
	if (!chosen.includes('looks')) return;
	await looks.tabThrough(page, name);
	await looks.inspect(page, name, screenshots);
}

const shell = (command) => run('sh', '-ec', `covey() { "${binary}" --data-dir "${dataDir}" "$@"; }; ${command}`);

// printed runs the command at the foot of the page.
const printed = async () => shell(await page.locator('footer code').innerText());

// act carries out the action behind a link. A reader must not be offered it, and a tab with the same dialog must be refused afterwards.
async function act(button, asks, says) {
	const dialog = await button.getAttribute('href');
	await reader.goto(page.url());
	assert.equal(await reader.locator('a[href*="/actions/"]').count(), 0, `a reader is offered actions on ${page.url()}`);
	assert.equal((await reader.goto(origin + dialog)).status(), 403);
	await tab.goto(origin + dialog);
	await follow(button);
	await see('h1', asks);
	await follow(page.locator('main button'));
	await see('#done', says);
	await follow(tab.locator('main button'));
	await see('main', 'the page was out of date', tab);
}

async function download(name = 'Download') {
	const [file] = await Promise.all([page.waitForEvent('download'), link(name).press('Enter')]);
	return fs.readFileSync(await file.path());
}

const scenes = {
	async looks() {},

	async mouse() {
		pointer = 'click';
	},

	async phone() {
		pointer = 'tap';
		for (const each of [page, tab]) await each.setViewportSize({ width: 390, height: 844 });
	},

	async failures() {
		await deploy('bill', 'triggers: {bills: {async: true, attempts: 1}}');
		await submit('bill', 'key', range(35).map((n) => ({ fail: 'key', n, note: `${'x'.repeat(3000)}  end` })));
		await submit('bill', 'value', range(4).map((n) => ({ fail: 'value', n })), { group: 'a  b' });
		await submit('bill', 'os', [{ fail: 'os', n: 1 }]);
		await submit('bill', 'good', [{}]);
		await open('calls?app=shop&status=failed');
		await see('h1', /^40 failed\.$/);
		await see('#causes tbody', /KeyError: 'order # is bad'\s*35.*ValueError: order # is bad\s*4.*OSError: order # is bad\s*1/s);
		await look('calls-failed');
		const ids = () => page.locator('#list tbody th > a').allInnerTexts();
		const first = await ids();
		await follow(link('Next page'));
		assert.equal(new Set([...first, ...await ids()]).size, 40);
		await follow(link('Previous page'));
		assert.deepEqual(await ids(), first);
		await follow(link('ValueError: order # is bad'));
		assert.equal((await printed()).match(/(key|value|os)-\d+/g).join().replace(/\d/g, ''), 'value-,value-,value-,value-');

		await open('calls/shop?id=key-007');
		await see('#attempts', /1: KeyError: 'order 7 is bad'/);
		await see('#input pre', 'end');
		assert.match(await page.locator('#input pre').innerText(), /x{3000} {2}end/);
		await look('call-failed');
		await open('calls/shop?id=good-000');
		await see('#result pre', 'billed');
		await look('call-succeeded');
		await open('calls/shop?id=good-000', reader);
		assert.doesNotMatch(await reader.innerText('main'), /billed/);

		await deploy('bill', 'triggers: {bills: {async: true, attempts: 1}}', 'def handler(event, context):\n    return "fixed"\n');
		await open('calls/shop?id=os-000');
		await act(link('Retry'), 'Retry the call os-000 of shop/bill?', 'Retried 1 call.');
		await see('h1', 'succeeded');
		await see('#result pre', 'fixed');
		await open('calls?app=shop&status=failed');
		await act(link('Retry', row('KeyError')), /^Retry 35 failed calls with the cause/, 'Retried 35 calls.');
		await see('h1', /^4 failed\.$/);
		await open('groups?app=shop');
		await act(link('Retry failed'), /^Retry 4 failed calls in the group/, 'Retried 4 calls.');
		await see('#groups', '4 of 4 done');
	},

	async waiting() {
		await deploy('junk', 'triggers: {junking: {async: true, attempts: 1}}');
		await submit('junk', 'junk', [{ fail: 'key' }, { fail: 'key' }, { fail: 'os' }]);
		await open('calls?app=shop&status=failed');
		await see('h1', '3 failed');
		await act(link('Discard', row('KeyError')), /^Discard 2 dead letters of async\/junk with the cause/, 'Discarded 2 messages.');
		await act(link('Discard', row('junk-002')), 'Discard the dead letter junk-002', 'Discarded 1 message.');
		await see('#list', 'None of them can be retried');

		await deploy('slow', 'triggers: {slowly: {async: true, maxConcurrency: 1, minBackoff: 1h}}');
		await submit('slow', 'again', [{ fail: 'os' }]);
		await open('calls?app=shop&function=slow&status=retrying');
		await see('h1', '1 retrying');
		await submit('slow', 'run', [{ hold: 500 }]);
		await see('h1', '1 running');
		await submit('slow', 'wait', range(6).map(() => ({ hold: 500 })), { group: 'acme' });
		await submit('slow', 'later', [{}, {}], { delay_ms: 365 * 86_400_000 });
		await see('h1', '9 waiting (2 delayed, 1 retrying), 1 running.');
		await see('.tabs', /^\s*waiting 9\s*running 1\s*failed 0\s*succeeded 0\s*cancelled 0\s*$/);
		await see('.notice', /held back.*maxConcurrency/s);
		await look('calls-retrying');
		await follow(link('all'));
		await see('#list tbody', /again-000.*retrying.*wait-000.*now.*wait-005.*later-000.*delayed.*later-001/s);
		assert.equal((await printed()).match(/ waiting /g).length, 9);
		await look('calls-waiting');
		await follow(link('only retrying (1)'));
		await act(link('Cancel', row('OSError')), /^Cancel 1 retrying call of slow with the cause/, 'Cancelled 1 call.');

		// A refresh keeps the focus and a typed filter, and the page says when it holds back.
		await page.getByText('More filters').press('Enter');
		await page.getByLabel('Error type').fill('typed');
		await page.locator('#held').waitFor();
		await link('All groups and maps').focus();
		await submit('slow', 'more', [{}], { delay_ms: 86_400_000 });
		await see('h1', '3 delayed');
		assert.equal(await page.getByLabel('Error type').inputValue(), 'typed');
		assert.equal(await page.evaluate(() => document.activeElement.textContent), 'All groups and maps');

		await follow(link('only delayed (3)'));
		await see('#list tbody', String(new Date(Date.now() + 365 * 86_400_000).getUTCFullYear()));
		await act(link('Cancel', row('more-000')), 'Cancel the waiting call more-000 of shop/slow?', 'Cancelled 1 call.');
		await open('groups?app=shop&prefix=ac');
		await look('groups');
		assert.match(await printed(), /6/);
		await act(link('Cancel the rest'), /^Cancel 6 unfinished calls in the group “acme”/, 'Cancelled 6 calls.');
		await open('calls?app=shop&call=run-000');
		await see('#progress', '"page":3');
		await look('call-running');
		await follow(link('Cancel'));
		await look('confirm-cancel');
		await follow(page.locator('main button'));
		await see('h1', 'was cancelled');
	},

	// The backlog is more than one request counts.
	async counting() {
		await deploy('later', 'triggers: {postponed: {async: true}}');
		await covey('trigger', 'pause', 'shop/postponed');
		for (const batch of range(50)) await submit('later', `many${batch}`, range(250).map(() => ({})), { group: 'many' });
		// firstAnswer returns the HTML with which a page begins. The page then moves on by itself.
		const firstAnswer = async (path) => {
			let html;
			await page.route('**/console/**', async (route) => {
				const response = await route.fetch();
				html = await response.text();
				await route.fulfill({ response });
			}, { times: 1 });
			await open(path);
			return html;
		};
		assert.match(await firstAnswer('actions/cancel?app=shop&group=many&drawn=2999-01-01T00:00'), /Counting what this would affect/);
		await see('h1', 'Cancel 12,500 unfinished calls');
		const list = await firstAnswer('calls?app=shop&function=later&status=waiting');
		assert.match(list, /<h1[^>]*>Counting the calls…/);
		assert.doesNotMatch(list, /No call|<b>0<|Cancel all/);
		await see('h1', '12,500 waiting');
		await link('Cancel all').waitFor();
	},

	async map() {
		await deploy('resize', 'triggers: {resizing: {async: true, maxConcurrency: 2, attempts: 1}}');
		const inputs = `${process.env.HOME}/inputs.jsonl`;
		const failing = { 1: { fail: 'os', n: '<img src=x onerror="window.injected=1">' } };
		for (const n of range(30)) failing[n + 5] = { fail: 'value', n };
		fs.writeFileSync(inputs, range(2000).map((n) => `${JSON.stringify(failing[n] ?? { hold: 0.3 })}\n`).join(''));
		const map = start('map', 'shop/resize', inputs);
		try {
			await open('');
			await see('#groups', /map of resize, running.*[1-9]\d* of 2,000 done.*[1-9]\.\d\/s/s);
			await see('#groups', 'ValueError');
			assert.doesNotMatch(await page.innerText('main'), /dlq redrive/);
			await look('overview-map');
			await follow(page.locator('#groups th a'));
			await see('h1', /^The map of resize is running: \d+ of 2,000 inputs are done, and 31 have failed/);
			await see('#input-causes tbody', /ValueError: order # is bad\s*30.*OSError: order <img src=x # is bad\s*1/s);
			await see('#input-list tr', /line 2\s*OSError: order <img src=x onerror="window.injected=1"> is bad/);
			assert.match(await printed(), /line 35 .*ValueError: order 29 is bad/);
			await look('calls-map');
			await follow(link('ValueError: order # is bad', page.locator('#inputs')));
			await see('#inputs h2', '30 failed inputs');
			await follow(link('Next page', page.locator('#inputs')));
			assert.equal(await page.locator('#input-list tbody tr').count(), 5);
			await follow(link('line 35'));
			await see('.logs', 'about to fail');
		} finally {
			map.kill();
			if (map.exitCode === null) await once(map, 'exit');
		}
	},

	async queues() {
		await deploy('pack', 'sources: {queue/orders: {}}\ntriggers: {packing: {queue: orders, attempts: 2, minBackoff: 1h}}', 'def handler(event, context):\n    raise OSError("no box")\n');
		await open('functions/shop/pack?tab=triggers');
		await act(link('Pause'), 'Pause the trigger shop/packing?', 'Paused the trigger');
		await see('tbody', 'paused');
		const noise = Buffer.concat([Buffer.from([0xff]), randomBytes(499)]);
		fs.writeFileSync(`${process.env.HOME}/noise`, noise);
		await covey('queue', 'send', 'shop/orders', '--file', `${process.env.HOME}/noise`);
		for (const n of range(3)) await covey('queue', 'send', 'shop/orders', '-d', `{"n":${n}}`);
		await open('queues');
		await see('tbody tr', /queue\/orders.*pack.*its trigger is paused/s);
		assert.match(await printed(), /orders/);
		await look('queues');
		await follow(link('queue/orders'));
		await see('#total-Unfinished', '4 now');
		await look('queue-paused');
		await act(link('Delete', page.locator('#list tbody tr').last()), /^Delete the message \S+ of queue\/orders/, 'Deleted 1 message.');
		await act(link('Resume'), 'Resume the trigger shop/packing?', 'Resumed the trigger');
		await see('h1', /^3 waiting \(3 retrying\)\.$/);
		await follow(page.getByRole('link', { name: /^waiting/ })); // the page may have opened while they ran
		await follow(link('only retrying (3)'));
		await act(link('Retry the queue now'), 'Retry 3 messages of queue/orders in app shop now?', 'Made 3 messages due.');
		await see('h1', /^3 failed\.$/);
		await follow(page.getByRole('link', { name: /^failed/ }));
		await look('queue-failed');
		const letters = await page.locator('#list tbody th > a').evaluateAll((all) => all.map((a) => a.href));
		for (const letter of letters) {
			await page.goto(letter);
			if (/binary/.test(await page.innerText('#input'))) break;
		}
		await see('#input', '500 B of binary data');
		assert.deepEqual(await download(), noise);
		assert.match(await printed(), /dead|attempt/i);
		await look('message');
		await act(link('Discard'), /^Discard the dead letter \S+ of queue\/orders/, 'Discarded 1 message.');
		await act(link('Retry all'), 'Retry 2 dead letters of queue/orders in app shop?', 'Retried 2 messages.');

		await open('functions/shop/pack?tab=logs');
		await follow(page.locator('.logs a').last());
		await see('h1', /call of shop\/pack/);
		await open('functions/shop/pack');
		await covey('function', 'delete', 'shop/pack', '--triggers', '--yes');
		await see('h1', 'Not Found');
	},

	async objects() {
		await covey('bucket', 'create', 'shop/files');
		const script = '<script>window.injected = 1</script>';
		const pixel = Buffer.from('iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==', 'base64');
		const large = Buffer.from('line  of text\n'.repeat(700_000)); // more than the console holds in memory
		for (const [key, type, body] of [
			['web/page.html', 'text/html', script], ['web/logo.svg', 'image/svg+xml', `<svg xmlns="http://www.w3.org/2000/svg">${script}</svg>`],
			['web/pixel.png', 'text/html', pixel], ['logs/a  b?#.txt', 'text/plain', large], ['logs/empty', 'text/plain', ''],
		]) await api('PUT', `/s3/shop/files/${key.split('/').map(encodeURIComponent).join('/')}`, body, { 'Content-Type': type });
		await open('buckets/shop/files');
		await search('Key begins with', 'web/p');
		assert.deepEqual(await page.locator('tbody th').allInnerTexts(), ['page.html', 'pixel.png']);
		assert.match(await printed(), /page.html.*pixel.png/s);
		await look('bucket');
		await follow(link('pixel.png'));
		assert.equal(await page.locator('main img').evaluate((image) => image.naturalWidth), 1);
		for (const key of ['web/page.html', 'web/logo.svg']) {
			await open(`buckets/shop/files/object?key=${key}`);
			await see('pre', script);
			assert.equal(await page.evaluate(() => window.injected), undefined);
			const [file] = await Promise.all([page.waitForEvent('download'), page.evaluate((key) => { location.href = `download?key=${key}&as=image`; }, key)]);
			const headers = (await page.request.get(file.url())).headers();
			assert.equal(headers['content-type'], 'application/octet-stream');
			assert.match(headers['content-security-policy'], /sandbox/);
		}
		await look('object');
		await open('buckets/shop/files?prefix=logs/');
		assert.deepEqual(await page.locator('tbody th').allInnerTexts(), ['a  b?#.txt', 'empty']);
		await follow(page.locator('tbody a').first());
		await see('main', 'Only the first 256 KiB');
		assert.ok(large.equals(await download()));
		await open('buckets/shop/files/object?key=logs/empty');
		assert.equal((await download()).length, 0);
		assert.equal((await open('buckets/shop/files/object?key=nope')).status(), 404);
	},

	async tables() {
		await covey('table', 'create', 'shop/notes');
		await covey('table', 'create', 'shop/orders', '--key', 'customer,id');
		const long = `\n${'long  line\n'.repeat(200)}the end`;
		await Promise.all(range(60).map((n) => api('PUT', `/v1/apps/shop/tables/notes/items/note-${n + 100}`, n === 42 ? long : `value ${n}`)));
		const orders = [['ann', 'a1'], ['ann', 'b2'], ['anna', 'c3'], ['bob', 'd4']].map(([customer, id]) => ({ Item: { customer: { S: customer }, id: { S: id }, total: { N: '7' } } }));
		fs.writeFileSync(`${process.env.HOME}/orders.json`, orders.map((order) => `${JSON.stringify(order)}\n`).join(''));
		await covey('table', 'import', 'shop/orders', `${process.env.HOME}/orders.json`);
		const keys = async () => (await page.locator('tbody th').allInnerTexts()).map((key) => key.replace(/["\s]/g, ''));
		await open('tables/shop/notes');
		await follow(link('Next page'));
		const second = await keys();
		await follow(link('Next page'));
		await follow(link('Previous page'));
		assert.deepEqual(await keys(), second);
		await search('Key begins with', 'note-14');
		assert.equal((await keys()).length, 10);
		await look('table');
		await follow(link('Show all'));
		assert.equal(await page.locator('main pre').textContent(), long);
		assert.equal(String(await download()), long);
		assert.match(await printed(), /the end/);
		await look('item');

		await open('tables/shop/orders');
		await search('customer is or', 'an');
		assert.deepEqual((await keys()).sort(), ['anna1', 'annac3', 'annb2']);
		await search('customer is or', 'ann');
		assert.deepEqual(await keys(), ['anna1', 'annb2']);
		await search('id begins with', 'b');
		assert.deepEqual(await keys(), ['annb2']);
		assert.match(await printed(), /b2/);
		await look('table-typed');
		await follow(page.locator('tbody a'));
		await see('pre', '"total": 7');
		assert.match(await printed(), /total/);

		fs.writeFileSync(`${process.env.HOME}/secret`, 'hush');
		await covey('secret', 'set', 'shop/SMTP_PASSWORD', '--from-file', `${process.env.HOME}/secret`);
		await open('activity?app=shop');
		await search('contains', 'smtp_password');
		assert.equal(await page.locator('tbody tr').count(), 1);
		assert.match(await printed(), /SMTP_PASSWORD/);
		await open('secrets');
		assert.match(await printed(), /SMTP_PASSWORD/);
	},

	async versions() {
		const call = (count) => Promise.all(range(count).map(() => api('POST', '/v1/apps/shop/functions/cart/invocations', {}).catch(() => {})));
		await deploy('cart', '');
		await open('functions/shop/cart');
		assert.equal(await page.getByRole('link', { name: 'Roll back' }).count(), 0);
		await deploy('cart', '', 'def handler(event, context):\n    raise KeyError("broken")\n');
		await open('functions/shop/cart');
		await act(link('Roll back to version 1'), 'Roll shop/cart back to version 1?', 'Rolled shop/cart back to version 1.');
		const shift = async (on, percent, version) => {
			await on.getByLabel('Percent of calls').fill(percent);
			await on.getByLabel('To version').selectOption(version);
			await follow(on.getByRole('button', { name: 'Shift' }));
			await follow(on.locator('main button'));
		};
		await open('functions/shop/cart?tab=versions');
		for (const [name, shows] of [['versions', 'Version 2'], ['test', 'lacks the invoke scope']]) {
			await open(`functions/shop/cart?tab=${name}`, reader);
			await see('main', shows, reader);
			assert.equal(await reader.locator('main button').count(), 0, `a reader is offered a form on the tab ${name}`);
		}
		await shift(page, '50', '2');
		await see('#canary', '50% of calls');
		await call(30);
		await open('functions/shop/cart');
		await see('h1', 'Version 2 of shop/cart is failing');
		await see('h1 + pre', 'broken');
		await look('function-canary');
		await act(link('Undo the canary'), 'Stop sending calls of shop/cart to version 2?', 'Sent all calls of shop/cart to version 1.');

		// A dialog from before a deploy must not bring the old version back.
		await tab.goto(page.url());
		await follow(tab.getByRole('button', { name: 'Shift' }));
		await deploy('cart', '', `${worker}# fixed\n`);
		await follow(tab.locator('main button'));
		await see('main', 'version 3 is live now', tab);
		await open('functions/shop/cart?tab=versions');
		await shift(page, '10', '1');
		await see('h1', 'shop/cart runs version 3, and sends 10% of its calls to version 1.');
		await act(link('Promote version 1'), 'Promote version 1 of shop/cart?', 'Sent all calls of shop/cart to version 1.');
		await open('releases');
		assert.match(await printed(), /cart/);
		await look('releases');
		await tab.goto(origin + await link('Roll back to this').getAttribute('href'));
		await open('activity?search=rollback', tab);
		assert.doesNotMatch(await tab.innerText('main'), /create rollback/, 'a question alone is no change');
		await act(link('Roll back to this', row('version 1 -> 3')), /^Return shop from release \d+ to release/, 'Returned app shop to release');

		await open('functions/shop/cart?tab=test');
		await page.getByLabel('Payload').fill('{"status": 503}');
		await follow(page.getByRole('button', { name: 'Call the live version' }));
		await see('h1', 'responded with status 503');
		for (const [path, shows] of Object.entries({
			functions: /cart/, usage: /cart/, 'functions/shop/cart': /cart/, 'functions/shop/cart?tab=requests': /cart/, 'functions/shop/cart?tab=logs&search=broken': /broken/,
		})) {
			await open(path);
			assert.match(await page.innerText('main'), shows, path);
			assert.match(await printed(), shows, path);
		}
	},

	async durable() {
		const answering = (status) => `def handler(event, context):\n    return ${JSON.stringify(status)}\n`;
		await deploy('order', 'durable: true', answering({ Status: 'FAILED', Error: { ErrorType: 'CardError', ErrorMessage: 'declined' } }));
		for (const name of ['order-1', 'order-2', 'refund-1']) await covey('invoke', 'shop/order', '-d', '{}', '--async', '--execution', name);
		await open('functions/shop/order');
		await see('h1', 'shop/order has 3 failed executions');
		await see('tbody', /CardError.*declined/);
		await look('function-durable');
		await deploy('order', 'durable: true', answering({ Status: 'SUCCEEDED', Result: '"paid"' }));
		await open('executions/shop/order');
		await search('Name begins with', 'order-');
		assert.deepEqual(await page.locator('tbody th a').allInnerTexts(), ['order-1', 'order-2']);
		assert.doesNotMatch(await printed(), /refund/);
		await look('executions');
		await follow(link('order-1'));
		await look('execution');
		await act(link('Resume on the live version'), 'Resume order-1 on version 2 of shop/order?', 'Resumed order-1.');
		await open('executions/shop/order?status=failed');
		await act(link('Resume all on the live version'), 'Resume 2 failed executions of order on version 2', 'Resumed 2 executions.');
	},

	async nodes() {
		await open('nodes');
		await follow(link('Drain'));
		await see('.notice', 'Every call will be refused');
		await follow(link('Go back'));
		await act(link('Drain'), 'Drain the node node-1?', 'Began to drain node-1.');
		await open('');
		await see('h1', 'No node takes calls');
		await open('nodes');
		await act(link('Stop draining'), 'Stop draining the node node-1?', 'Stopped draining node-1.');
	},
};

// signIn returns a page that has asked for the functions, and has got there through the form.
async function signIn(browser, secret) {
	const context = await browser.newContext({ ignoreHTTPSErrors: true, timezoneId: 'Asia/Kolkata', hasTouch: chosen.includes('phone'), viewport: { width: 1440, height: 900 } });
	context.setDefaultTimeout(90_000);
	const own = await context.newPage();
	await open('functions?search=x', own);
	await own.getByLabel('Token').fill(secret);
	await follow(own.getByLabel('Token'));
	assert.equal(own.url(), `${origin}/console/functions?search=x`);
	assert.equal((await context.cookies())[0].secure, origin.startsWith('https:'));
	return own;
}

(async () => {
	const browser = await chromium.launch({ executablePath });
	try {
		page = await signIn(browser, token);
		tab = await page.context().newPage();
		reader = await signIn(browser, await covey('token', 'create', '--scope', 'read'));
		const complaints = [];
		page.on('pageerror', (error) => complaints.push(error.message));
		page.on('console', (message) => /Content.Security/.test(message.text()) && complaints.push(message.text()));
		Object.assign(scenes, truthScenes({ page, tab, api, covey, start, deploy, submit, open, link, row, see, follow, search, look, shell, printed, download, range }));
		for (const scene of chosen.split(' ')) await scenes[scene]();
		assert.deepEqual(complaints, []);
	} catch (error) {
		for (const each of [page, tab]) console.log(each?.url(), (await each?.innerText('body'))?.slice(0, 2500));
		throw error;
	} finally {
		await browser.close();
	}
})();
