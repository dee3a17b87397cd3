// Uses the Next.js starter or the Gradio app in Chromium, through each node. Arguments: Chromium and the app.
const assert = require('node:assert/strict');
const { chromium } = require('playwright-core');

const visits = {
	async next(page) {
		await page.goto('http://next.example.com/');
		assert.equal(await page.title(), 'Create Next App');
		assert.equal(await page.$eval('main', (e) => getComputedStyle(e).display), 'flex', 'the style sheet applies');
		const [image] = await Promise.all([page.waitForResponse(/_next\/image/), page.goto('http://next.example.com/photo')]);
		assert.equal(image.headers()['content-type'], 'image/webp');
		await page.waitForFunction(() => document.querySelector('img').naturalWidth === 64);
	},
	async gradio(page) {
		await page.goto('http://gradio.example.com/', { waitUntil: 'domcontentloaded' });
		await page.setInputFiles('input[type=file]', { name: 'bird.txt', mimeType: 'text/plain', buffer: Buffer.from('quail') });
		await page.waitForSelector('a[download="bird.txt"]');
		await page.click('text=Submit');
		await page.waitForFunction(() => document.querySelector('textarea').value === 'QUAIL');
	},
};

(async () => {
	const [executablePath, app] = process.argv.slice(2);
	const nodes = new Set(); // that served a visit
	for (let i = 0; i < 3 || (app === 'gradio' && nodes.size < 2); i++) {
		assert.ok(i < 12, 'one instance served all visits');
		const browser = await chromium.launch({ executablePath, args: [`--host-resolver-rules=MAP *.example.com 127.0.1.${(i % 3) + 1}`] });
		const page = await browser.newPage();
		page.setDefaultTimeout(120_000);
		const responses = [];
		page.on('response', (r) => r.url().startsWith('http:') && responses.push(r));
		await visits[app](page);
		// Gradio's page links to a manifest that it serves only as a progressive web app.
		assert.deepEqual(responses.filter((r) => r.status() >= 400 && !r.url().endsWith('/manifest.json')).map((r) => `${r.status()} ${r.url()}`), []);
		nodes.add(responses[0].headers()['x-covey-node']);
		await browser.close();
	}
	console.log(`served by ${[...nodes]}`);
})();
