// Scenes for consolework.js, which check that a page covers what it claims, that a remedy fits its problem,
// and that an action acts on what was shown. Each needs a node of its own.
/* global document -- in the functions that run in the page */
const assert = require('node:assert/strict');
const { once } = require('node:events');
const fs = require('node:fs');

module.exports = ({ page, tab, api, covey, start, deploy, submit, open, link, row, see, follow, search, look, shell, printed, download, range }) => {
	const confirm = async (asks, says, on = page) => {
		await see('h1', asks, on);
		await follow(on.locator('main button'));
		await see('#done', says, on);
	};
	const call = async (target, count, event = {}) => {
		const [name, qualifier = 'live'] = target.split(':');
		for (let i = 0; i < count; i++) {
			await api('POST', `/v1/apps/shop/functions/${name}/invocations?qualifier=${qualifier}`, event).catch((error) => assert.match(error.message, /function_error/));
		}
	};
	const send = (queue, count, ...flags) => {
		fs.writeFileSync(`${process.env.HOME}/lines`, '{}\n'.repeat(count));
		return covey('queue', 'send', `shop/${queue}`, '--lines', '--file', `${process.env.HOME}/lines`, ...flags);
	};
	const status = () => covey('status').catch((error) => error.stdout);
	// offers waits until the page has exactly these actions. A refresh may lack some, if a part of it was late.
	const offers = (...labels) => page.waitForFunction(
		(want) => [...document.querySelectorAll('a[href*="/actions/"]')].map((a) => a.textContent).join() === want, labels.join(),
	);
	const broken = (why) => `def handler(event, context):\n    raise KeyError("${why}")\n`;
	const oneAttempt = (name) => `triggers: {${name}: {async: true, attempts: 1}}`;

	return {
		async causes() {
			await deploy('bill', oneAttempt('bills'));
			for (const fail of ['key', 'value', 'os']) await submit('bill', fail, range(10).map((n) => ({ fail, n })));
			await open('calls?app=shop&status=failed');
			await see('h1', /^30 failed\.$/);
			await follow(link('ValueError: order # is bad'));
			await follow(page.getByRole('button', { name: 'Filter' }));
			await see('#cause', 'ValueError');
			await see('#list h2', '10 failed calls');
			await see('#list tbody th', /value-007\s*{"fail":"value","n":7}/);
			await look('cause');

			// Failures that come after the question stay, even if their calls are older.
			await deploy('bill', oneAttempt('bills'), 'def handler(event, context):\n    if event.get("late"): raise ValueError("order 1 is bad")\n');
			await covey('trigger', 'pause', 'shop/bills');
			await submit('bill', 'late', [{ late: true }]);
			await follow(link('Retry all'));
			await covey('trigger', 'resume', 'shop/bills');
			await open('calls?app=shop&status=failed', tab);
			await see('h1', /^31 failed\.$/, tab);
			await confirm('Retry 10 failed calls with the cause', 'Retried 10 calls.');
			await see('h1', /^21 failed\.$/);
			await see('.tabs', /failed 21\s*succeeded 10/);
			await follow(page.getByRole('link', { name: /^succeeded/ }));
			await see('#list h2', '10 succeeded calls');

			for (const [label, says] of [['Function', 'App shop has no function “bil”.'], ['Group', 'App shop has no group “bil”.']]) {
				await open('calls?app=shop');
				await search(label, 'bil');
				await see('h1', says);
			}
			await open('calls?app=shop&function=bill&error_type=Other');
			await see('h1', 'No call of bill with the error type Other in app shop is waiting, running or failed.');

			await open('calls/shop?id=late-000');
			await follow(link('Retry'));
			await confirm('Retry the call late-000', 'Retried 1 call.');
			await see('h1', 'failed after 2 attempts');
			await see('#tried', /^2\s*1 of them no longer counts/);
			await see('#attempts tbody', /1: ValueError.*2: ValueError/s);
			await look('redriven');

			await submit('bill', 'junk', range(3).map(() => ({ late: true })), { group: 'junk' });
			await open('calls?app=shop&group=junk&status=failed');
			await see('h1', 'The calls in the group “junk”: 3 failed.');
			await follow(link('Discard all'));
			await submit('bill', 'more', [{ late: true }], { group: 'junk' });
			await open('calls?app=shop&group=junk&status=failed', tab);
			await see('h1', '4 failed.', tab);
			await confirm('Discard 3 dead letters', 'Discarded 3 messages.');
			await see('h1', '4 failed (1 left to retry).');
			await follow(link('Discard', row('more-000')));
			await confirm('more-000', 'Discarded 1 message.');
			await see('#groups', 'none left to retry');
			await offers();
			await look('discarded');
		},

		// The test has deployed shop/nap, a durable function that waits.
		async groups() {
			await covey('invoke', 'shop/nap', '-d', '{"Seconds": 3600}', '--async', '--execution', 'nap-1', '--group', 'zeta');
			const answering = (output) => `def handler(event, context):\n    return ${JSON.stringify(output)}\n`;
			await deploy('order', 'durable: true', answering({ Status: 'FAILED', Error: { ErrorMessage: 'declined' } }));
			await covey('invoke', 'shop/order', '-d', '{}', '--async', '--execution', 'order-1', '--group', 'eta');
			await open('executions/shop/nap/nap-1');
			await see('h1', 'nap-1 is waiting');
			await open('groups?app=shop');
			await see('tbody tr', /zeta\s*unfinished\s*0 of 1 done/);
			await see('tbody tr:has(a.bad)', /^\s*eta\s*finished\s*1 of 1 done/);
			await look('groups-executions');
			await open('queues/shop/run/order?status=failed');
			await follow(page.locator('#list tbody th a'));
			await follow(link('order-1'));
			await see('h1', 'order-1 failed');

			await deploy('pack', 'sources: {queue/parcels: {}}\ntriggers: {packing: {queue: parcels, attempts: 1}, calls: {async: true}}', broken('no box'));
			await send('parcels', 1, '--group', 'eta');
			await open('calls?app=shop&group=eta');
			await see('h1', 'The group “eta” has 0 waiting, 0 running and 2 failed.');
			await follow(link('messages of queue/parcels'));
			await see('h1', 'The messages in the group “eta”: 1 failed.');
			await follow(link('Pause'));
			await confirm('Pause the trigger shop/packing?', 'Paused the trigger');
			await deploy('order', 'durable: true', answering({ Status: 'SUCCEEDED', Result: '1' }));
			await open('calls?app=shop&group=eta');
			await follow(link('Retry failed'));
			await confirm('Retry 1 dead letter of queue/parcels and 1 failed execution of order in the group “eta”', 'Retried 1 execution and 1 message.');
			await see('h1', 'has 1 waiting, 0 running and 0 failed.');

			await covey('trigger', 'pause', 'shop/calls');
			await submit('pack', 'parcel', range(65).map(() => ({})), { group: 'zeta' });
			await send('parcels', 40, '--group', 'zeta');
			await open('calls?app=shop&group=zeta');
			await see('h1', 'has 106 waiting');
			await see('#places tbody', /calls of async\/pack\s*65.*messages of queue\/parcels\s*40.*executions of nap\s*1/s);
			await look('group-mixed');
			await follow(link('executions of nap'));
			assert.match(await printed(), /nap-1/);
			await page.goBack();
			await follow(link('Cancel the rest'));
			await look('confirm-group');
			await confirm('Cancel 65 unfinished calls, 40 waiting messages of queue/parcels and 1 open execution of nap', 'Cancelled 65 calls, 1 execution and 40 messages.');
			await see('#groups', /finished\s*106 of 106 done/);
			await open('queues/shop/queue/parcels');
			await see('h1', /^1 waiting\.$/);
		},

		async arrivals() {
			await covey('queue', 'create', 'shop/mail');
			await send('mail', 1044); // more than one request lists
			await send('mail', 3, '--delay', '24h');
			await open('queues/shop/queue/mail');
			await follow(link('only delayed (3)'));
			await follow(link('Delete all'));
			await confirm('Delete 3 delayed messages of queue/mail', 'Deleted 3 messages.');
			await follow(link('all'));
			await follow(link('Delete all'));
			await send('mail', 5);
			await confirm('Delete 1,044 waiting messages of queue/mail', 'Deleted 1,044 messages.');
			await see('h1', /^5 waiting\.$/);

			await deploy('resize', 'triggers: {resizing: {async: true, maxConcurrency: 1}}', 'import covey, time\ndef handler(event, context):\n    covey.progress("a<b")\n    time.sleep(500)\n');
			fs.writeFileSync(`${process.env.HOME}/inputs.jsonl`, '{}\n'.repeat(20));
			const map = start('map', 'shop/resize', `${process.env.HOME}/inputs.jsonl`);
			await open('calls?app=shop&status=running');
			await see('#groups', 'map of resize, running');
			await follow(link('Cancel all'));
			await see('main', /running map.*Ctrl-C/s);
			await look('map-refused');
			await follow(link('See the present state'));
			await follow(page.locator('#groups th a'));
			await see('h1', 'and 0 have failed');
			await follow(page.getByRole('link', { name: /^running/ }));
			await see('#list h2', '1 running call');
			await offers();
			await follow(page.locator('#list tbody th a'));
			await see('#progress', 'a<b');
			map.kill();
			await once(map, 'exit');
		},

		async remedies() {
			await deploy('cart', 'memory: 128MiB');
			await call('cart', 20);
			await deploy('cart', 'memory: 192MiB', 'import time\ndef handler(event, context):\n    time.sleep(1.2)\n');
			await call('cart', 2);
			await open('functions');
			await see('td[data-label="Its p50"]', /\d s$/);

			await deploy('cart', '', broken('three'), '--keep-live');
			await covey('alias', 'set', 'shop/cart', 'staging', '3');
			await call('cart:staging', 6);
			await open('');
			await see('h1', 'shop/cart:3 failed 6 of 6 calls');
			await offers('Roll staging back to version 2');
			assert.match(await status(), /covey rollback shop\/cart --alias staging --to 2/);
			await look('overview-staging');
			await follow(link('Open shop/cart'));
			await offers('Roll staging back to version 2');
			await follow(link('Roll staging back to version 2'));
			await confirm('Roll the alias staging of shop/cart back to version 2?', 'Rolled the alias staging');
			await see('h1', 'shop/cart runs version 2.');

			// The notice and the form stay true while versions arrive.
			await follow(link('Versions'));
			await page.getByLabel('Percent of calls').fill('50');
			await page.getByLabel('To version').selectOption('1');
			await follow(page.getByRole('button', { name: 'Shift' }));
			await confirm('Send 50% of the calls', 'Sent 50% of the calls of shop/cart to version 1.');
			await see('#canary', /The calls since .* UTC/);
			await offers('Undo the canary', 'Promote version 1');
			await open('functions/shop/cart', tab);
			await call('cart:1', 1);
			await see('#instances tr:has(td[data-label=Version]:text-is("1"))', 'limit 128 MiB each', tab);
			await page.getByLabel('To version').selectOption('2');
			await page.getByLabel('Percent of calls').fill('100');
			await page.getByLabel('Percent of calls').blur();
			await deploy('cart', '', broken('four'));
			await page.locator('#shift option', { hasText: '4' }).waitFor({ state: 'attached' });
			assert.equal(await page.getByLabel('To version').inputValue(), '2');
			assert.equal(await page.getByLabel('Percent of calls').inputValue(), '100');
			assert.match(await page.innerText('#done'), /^Sent 50% .* \(.* UTC\)$/);
			await look('versions-notice');

			await call('cart', 6);
			await deploy('cart', '', broken('five'));
			await call('cart', 6);
			await open('');
			await see('.remedy', 'version 4 has failed too');
			await offers('Roll back to version 2');
			await follow(link('Roll back to version 2'));
			await confirm('Roll shop/cart back to version 2?', 'Rolled shop/cart back to version 2.');

			await follow(link('Versions'));
			await page.getByLabel('To version').selectOption('5');
			await follow(page.getByRole('button', { name: 'Shift' }));
			await see('.notice', 'Version 5 of cart has failed 6 of 6 calls in the last day.');
			await confirm('Send 10% of the calls', 'Sent 10%');
			await see('h1', 'Version 5 of shop/cart is failing.');
			await offers('Undo the canary');
			await look('canary-failing');
		},

		async outage() {
			const names = range(9).map((n) => `part${n}`);
			const release = (script) => {
				const dir = fs.mkdtempSync(`${process.env.HOME}/app`);
				fs.mkdirSync(`${dir}/code`);
				fs.writeFileSync(`${dir}/code/run`, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
				fs.writeFileSync(`${dir}/covey.yaml`, `app: shop\nfunctions:\n${names.map((name) => `  ${name}: {folder: code, runtime: exec, command: run}\n`).join('')}`);
				return covey('deploy', dir, '--yes');
			};
			await release('exit $(cat)');
			await call('part0', 12, 1);
			await release('[ "$(cat)" = 9 ] || exit 3');
			await call('part0', 1, 9);
			for (const name of names.slice(1)) await call(name, 5, 0);
			await open('');
			await see('h1', 'That is one of 8 critical problems.');
			assert.equal((await status()).match(/shop\/part\d:2 failed 5 of 5/g).length, 8);
			await see('.more', 'The list leaves out 1 function.');
			await see('#failures', 'These are the first 8 of 9.');
			assert.equal((await shell(await page.innerText('#failures code'))).match(/part\d:\d/g).length, 9);
			await look('overview-outage');
			await follow(link('All functions'));
			await see('h1', '9 functions, 8 failing');
			await see('tbody tr:last-child', 'shop/part0');

			// The release before has a version that failed its calls, so each function goes back by itself.
			await open('');
			await see('.remedy', 'covey rollback shop/part');
			await call('part0:1', 12, 0);
			await see('.remedy', 'release 2 changed 8 functions that now fail');
			await follow(link('Roll shop back to release 1'));
			await confirm('Return shop from release 2 to release 1?', 'Returned app shop to release 1.');

			await open('nodes');
			await follow(link('Drain'));
			await confirm('Drain the node', 'Began to drain');
			await see('h1', '1 of 1 node up, but all are draining');
			await look('nodes-drained');
			await open('', tab);
			await see('h1', 'No node takes calls', tab);
			for (let calls = 0, refused = 0; refused < 6 && calls < 1000; calls++) { // the node may still serve a call while its drain begins
				await api('POST', '/v1/apps/shop/functions/part1/invocations', 0).catch(() => refused++);
			}
			await follow(link('Stop draining'));
			await confirm('Stop draining the node', 'Stopped draining');
			await open('functions/shop/part1');
			await see('h1', 'shop/part1 runs version 1.');
			await see('.problems', /warning.*found no node/s);
			await offers();
			assert.doesNotMatch(await status(), /critical.*part1|rollback shop\/part1/);
			await look('function-refused');
		},

		async searches() {
			const keys = ['https://shop.example/cart?id=7', 'a//b', '..'];
			await covey('table', 'create', 'shop/pages');
			for (const key of keys) {
				await covey('item', 'put', `shop/pages:${key}`, `of ${key}`);
				await open('tables/shop/pages');
				await follow(link(key));
				await see('main pre', `of ${key}`);
				assert.equal(await printed(), `of ${key}`);
				assert.equal(String(await download()), `of ${key}`);
			}
			assert.match((await page.request.get(page.url().replace(/item\?.*/, 'download?key=a//b'))).headers()['content-disposition'], /filename=a-b$/);

			await covey('table', 'create', 'shop/readings', '--key', 'sensor,at:number');
			const items = [['s1', 1704320000], ['s1', 1704410000], ['s2', 1704320001]].map(([sensor, at]) => JSON.stringify({ Item: { sensor: { S: sensor }, at: { N: `${at}` } } }));
			fs.writeFileSync(`${process.env.HOME}/readings.json`, items.join('\n'));
			await covey('table', 'import', 'shop/readings', `${process.env.HOME}/readings.json`);
			const found = async () => (await page.locator('tbody th').allInnerTexts()).map((key) => key.replace(/["\s]/g, '')).sort();
			await open('tables/shop/readings');
			await search('at begins with', '170432');
			await see('tbody', '1704320000');
			assert.deepEqual(await found(), ['s11704320000', 's21704320001']);
			await search('sensor is or', 's1');
			await see('tbody', '1704320000');
			assert.deepEqual(await found(), ['s11704320000']);
			await look('table-number');

			await covey('secret', 'set', 'shop/DB_URL', '--from-file', `${process.env.HOME}/readings.json`);
			const reader = await covey('token', 'create', '--scope', 'read');
			await assert.rejects(api('DELETE', '/v1/apps/shop/secrets/DB_URL', undefined, { Authorization: `Bearer ${reader}` }));
			await open('activity');
			await search('contains', 'shop/DB_URL');
			await see('tbody', 'secret/DB_URL');
			await search('contains', 'denied');
			for (const end = Date.now() + 90_000; Date.now() < end && !await row('denied').count();) await page.reload(); // a node records denials in the background
			await see('tbody', 'denied');
			await open('secrets');
			await see('tbody', /DB_URL.*by /s);

			// The browser is not in UTC. A time has the zone of the filters, and keeps its seconds on the next day.
			await deploy('talk', '', 'def handler(event, context):\n    print("hello")\n');
			await call('talk', 1);
			await open('functions/shop/talk?tab=logs');
			await see('.logs', 'hello');
			const at = new Date(await page.locator('.logs time').last().getAttribute('datetime')).toISOString();
			await see('.logs time', `${at.slice(11, 19)} UTC`);
			await page.clock.setFixedTime(Date.now() + 86_400_000);
			await search('From (UTC)', at.slice(0, 16));
			await see('.logs time', `${at.slice(0, 10)} ${at.slice(11, 19)} UTC`);
			await look('logs-yesterday');

			assert.equal((await open('funktions')).status(), 404);
			await follow(link('Back to the overview'));
		},
	};
};
