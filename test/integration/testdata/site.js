// Reads the documentation in Chromium, as a newcomer would on a laptop and on a phone.
const assert = require('node:assert/strict');
const { chromium } = require('playwright-core');

const [executablePath, site, screenshots] = process.argv.slice(2);

async function read(page, width) {
	const save = (name) => screenshots && page.screenshot({ path: `${screenshots}/site-${name}-${width}.png` });
	await page.setViewportSize({ width, height: 1000 });
	await page.goto(site);
	await save('home');
	await page.getByRole('article').getByRole('link', { name: 'Tutorial 1' }).click();
	await page.locator('.filename', { hasText: 'shrink/main.go' }).waitFor();
	await page.locator('.highlight', { hasText: /The output includes.*400 succeeded/s }).first().waitFor();
	await save('tutorial');

	if (width < 800) await page.locator('.md-header__button[for=__search]').click();
	await page.getByRole('textbox', { name: 'Search' }).pressSequentially('sticky sessions affinity');
	const hit = page.locator('.md-search-result__link[href*="guides/web-apps"]').first();
	await hit.waitFor();
	await save('search');
	await hit.click();
	await page.getByRole('heading', { name: 'Web apps' }).first().waitFor();

	for (const path of ['concepts', 'troubleshooting', 'guides/apps', 'guides/scaling', 'reference/covey-yaml', 'architecture']) {
		assert.equal((await page.goto(`${site}${path}/`)).status(), 200, path);
		assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${path} is wider than ${width}`);
		assert.doesNotMatch(await page.getByRole('article').innerText(), /```|\| --- \|/, `${path} shows raw Markdown`);
		await save(path.replace('/', '-'));
	}
}

(async () => {
	const browser = await chromium.launch({ executablePath });
	try {
		const page = await browser.newPage();
		const complaints = [];
		page.setDefaultTimeout(90_000);
		page.on('pageerror', (error) => complaints.push(error.message));
		await page.route((url) => !url.href.startsWith(site), (route) => {
			complaints.push(`a request to ${route.request().url()}`);
			return route.abort();
		});
		await read(page, 1440);
		await read(page, 390);
		assert.deepEqual(complaints, []);
	} finally {
		await browser.close();
	}
})();
