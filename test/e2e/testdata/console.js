// Uses the console in Chromium, as an operator would after a bad deploy.
const assert = require('node:assert/strict');
const { execFile } = require('node:child_process');
const { promisify } = require('node:util');
const { chromium } = require('playwright-core');
const looks = require('./consolelooks.js');

const [executablePath, binary, dataDir, badVersion, token, addresses, victims, screenshots] = process.argv.slice(2);
const covey = async (...args) => (await promisify(execFile)(binary, [...args, '--data-dir', dataDir])).stdout.trim();
const markup = '<img src=x onerror="window.injected=1">';
const inspect = (page, name) => looks.tabThrough(page, name).then(() => looks.inspect(page, name, screenshots));
const sent = { calls: 0, errors: 0 };

// load calls the function through every node at once.
async function load(rounds, body = {}) {
	await Promise.all(addresses.split(',').map(async (address) => {
		for (let i = 0; i < rounds; i++) {
			const response = await fetch(`http://${address}/v1/apps/shop/functions/invoice/invocations`, {
				method: 'POST', body: JSON.stringify(body), headers: { Authorization: `Bearer ${token}`, 'Content-Type': 'application/json' },
			});
			await response.text();
			sent.calls++;
			sent.errors += response.ok ? 0 : 1;
		}
	}));
}

async function operate(page) {
	const link = await covey('console');
	const open = (path) => page.goto(new URL(`/console/${path}`, link).href);
	const see = (selector, text) => page.locator(selector, { hasText: text }).first().waitFor();
	const click = async (role, name) => {
		await page.getByRole(role, { name }).first().click();
		await page.mouse.move(0, 0); // a page does not refresh while the pointer is on a chart or a log
	};
	const counts = async () => {
		await see('#total-Calls', new RegExp(`^${sent.calls}$`));
		await see('#total-Errors', new RegExp(`^${sent.errors}$`));
	};
	await page.goto(`http://${addresses.split(',')[0]}/console`);
	await inspect(page, 'signin');
	await page.goto(link);
	await load(20);
	await counts();

	await covey('deploy', badVersion);
	await load(10);
	await load(1, { field: markup });
	await counts();
	for (let i = 0; i < 3; i++) await covey('queue', 'send', 'shop/orders', '-d', '{}');
	await see('h1', 'shop/invoice:2 failed');
	await see('a[href*="/queues/shop/"]', /^3$/);
	await inspect(page, 'overview');
	await click('link', 'Open shop/invoice');
	await see('h1', 'Version 2 of shop/invoice is failing');
	await see('h1 + pre', /KeyError.*vat_id/);
	await click('link', 'See that call and its log');
	await page.waitForURL(/invocations/);
	// This page does not refresh itself, and it leaves out the logs of a node that is late.
	for (let i = 0; i < 20 && !await page.locator('.logs', { hasText: 'Traceback' }).count(); i++) await page.reload();
	await see('.logs', 'Traceback');
	await inspect(page, 'invocation');
	await covey('object', 'copy', `${badVersion}/main.py`, 'shop/scans:2026/<b>.py');
	await covey('secret', 'set', 'shop/STRIPE', '--from-file', `${badVersion}/main.py`);
	for (const [path, shows] of Object.entries({
		functions: 'shop/invoice', queues: 'orders', 'queues/shop/queue/orders': 'KeyError', tables: 'bills', 'tables/shop/bills': 'byDay', buckets: 'shop/scans',
		'buckets/shop/scans': '2026/', domains: 'shop.example.com', secrets: 'STRIPE', nodes: /CPU.*node-3 up to/s, activity: 'Who changed what', usage: 'invoice',
	})) {
		assert.equal((await open(path)).status(), 200, path);
		await see('main', shows);
		await inspect(page, path.replaceAll('/', '-'));
	}
	await open('buckets/shop/scans');
	await click('link', '2026/');
	await see('tbody', '<b>.py');

	await open('functions/shop/invoice');
	const tab = (name) => page.getByRole('navigation', { name: 'Function' }).getByRole('link', { name }).click();
	for (const [name, shows] of Object.entries({
		Overview: /Instances up to [1-9].*Memory up to [1-9].*MiB/s, Requests: 'Recent requests', Versions: 'Shift traffic', Triggers: 'GET /invoices',
		Settings: /max instances\s*3/, Test: 'Test call', Logs: markup,
	})) {
		await tab(name);
		await see('main', shows);
		await inspect(page, `function-${name}`);
	}
	await see('.logs', 'billing');
	assert.doesNotMatch(await page.locator('.logs').innerText(), /\[3\dm/);
	const search = async (shows) => {
		await click('button', 'Search');
		await page.waitForURL(shows);
	};
	await page.getByLabel('Level').selectOption('error');
	await search(/level=error/);
	await see('.logs', 'KeyError');
	assert.equal(await page.locator('.logs', { hasText: 'billing' }).count(), 0);
	await inspect(page, 'errors');
	await page.getByLabel('To (UTC)').fill('2020-01-01T00:00');
	await search(/to=2020/);
	await see('#logs', 'No lines');

	await open('functions');
	for (const [words, shows] of [['nodejs', /No function matches/], ['python /invoices', /shop\/invoice.*python.*\/app\/shop\/invoices/s]]) {
		await page.getByRole('searchbox').fill(words);
		await page.keyboard.press('Enter');
		await see('main', shows);
	}

	await open('');
	await click('link', 'Roll back to version 1');
	await see('pre', 'covey rollback shop/invoice');
	await inspect(page, 'confirm');
	await click('button', 'Roll back');
	await see('h1', 'shop/invoice runs version 1');
	await tab('Test');
	await click('button', 'Call the live version');
	await see('pre', 'billed');
	await inspect(page, 'reply');
	await open('queues');
	await click('link', 'Retry');
	await click('button', 'Retry');
	await see('#done', 'Retried 3 messages');
	await open('queues');
	await see('h1', '0 messages waiting, and 0 dead letters');
	// The cluster decides how often a message is delivered, so from here on only errors are compared.
	await open('');
	const failed = sent.errors;
	const errors = await (await page.waitForFunction((least) => { // a total leaves out the nodes that are late
		const total = Number(document.getElementById('total-Errors')?.textContent);
		return total >= least && total;
	}, failed)).jsonValue();
	await load(10);
	await see('h1', /All is well|The cluster has \d+ warning/);
	await see('#total-Errors', new RegExp(`^${errors}$`));
	assert.equal(sent.errors, failed);

	for (const [i, says] of ['node-3 is down', 'No quorum'].entries()) {
		const killed = Date.now();
		process.kill(Number(victims.split(',')[i]), 'SIGKILL');
		await see('main', says);
		if (i === 0) {
			for (const path of ['functions/shop/invoice?tab=versions', 'nodes', '']) {
				await open(path);
				await see('.notice', /figures lack .*node-3/);
			}
		}
		if (screenshots) console.log(`"${says}" after ${Date.now() - killed} ms`);
	}
	await inspect(page, 'no-quorum');
}

(async () => {
	const browser = await chromium.launch({ executablePath });
	const page = await browser.newPage();
	try {
		const complaints = [];
		page.setDefaultTimeout(90_000);
		page.on('pageerror', (error) => complaints.push(error.message));
		page.on('console', (message) => /Content.Security/.test(message.text()) && complaints.push(message.text()));
		await operate(page);
		assert.deepEqual(complaints, []);
	} catch (error) {
		console.log(sent, await page.innerText('body'));
		throw error;
	} finally {
		await browser.close();
	}
})();
