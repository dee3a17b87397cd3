// Signs in to the app shop in Chromium, and looks for its cookies in the app other.
const assert = require('node:assert/strict');
const { chromium } = require('playwright-core');

(async () => {
	const [executablePath, port] = process.argv.slice(2);
	const browser = await chromium.launch({ executablePath });
	try {
		const page = await browser.newPage();
		page.setDefaultTimeout(120_000);
		const visit = async (url) => (await page.goto(url)).text();
		for (const at of [(app) => `http://localhost:${port}/app/${app}/`, (app) => `http://${app}.apps.localhost:${port}/`]) {
			await visit(at('shop') + '?do=login');
			assert.match(await visit(at('shop') + 'a/b?do=cookies'), /session=hunter2/);
			assert.equal(await visit(at('other') + '?do=cookies'), 'cookies: []');
			assert.equal(await page.evaluate(() => document.cookie), '');
		}
		// With a host name of its own, a page cannot read the other app's either.
		const read = (url) => fetch(url, { credentials: 'include' }).then((r) => r.text(), () => 'blocked');
		assert.equal(await page.evaluate(read, `http://shop.apps.localhost:${port}/?do=cookies`), 'blocked');
		assert.equal(await page.evaluate(read, '/app/shop/?do=cookies'), 'cookies: []');
	} catch (err) {
		console.error(err);
		process.exitCode = 1;
	} finally {
		await browser.close();
	}
})();
