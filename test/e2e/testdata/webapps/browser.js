// Uses Django's admin and the Express chat in Chromium. SCREENSHOT names an optional file.
const assert = require('node:assert/strict');
const { chromium } = require('playwright-core');

(async () => {
	const browser = await chromium.launch({ executablePath: process.argv[2] });
	// Chromium has its own list of CAs. The Go test verifies the certificates.
	const page = await browser.newPage({ ignoreHTTPSErrors: true });
	page.setDefaultTimeout(120_000);
	const failures = [];
	page.on('response', (r) => r.status() >= 400 && !r.url().endsWith('/favicon.ico') && failures.push(`${r.status()} ${r.url()}`));
	try {
		await page.goto('http://django.example.com/admin');
		assert.equal(page.url(), 'https://django.example.com/admin/login/?next=/admin/');
		await page.fill('[name=username]', 'admin');
		await page.fill('[name=password]', 'secret');
		await page.click('[type=submit]');
		await page.click('.model-user th a');
		await page.click('#result_list .field-username a');
		await page.waitForURL('**/change/');
		await page.fill('[name=first_name]', 'Zoë');
		await page.click('[name=_save]');
		await page.waitForSelector('.messagelist .success');
		await page.waitForLoadState();
		assert.equal(await page.$eval('#header', (e) => getComputedStyle(e).display), 'flex', 'the style sheet applies');
		if (process.env.SCREENSHOT) {
			await page.screenshot({ path: process.env.SCREENSHOT });
		}

		await page.goto('https://express.example.com/');
		await page.waitForSelector('text=welcome;you said hello;');
		assert.deepEqual(failures, []);
	} catch (err) {
		console.error(err, failures, page.url(), await page.innerText('body'));
		process.exitCode = 1;
	} finally {
		await browser.close();
	}
})();
