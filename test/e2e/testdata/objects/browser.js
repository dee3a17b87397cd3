// Uploads and downloads from a page on another origin: CHROMIUM URLS_AS_JSON...
const assert = require('node:assert/strict');
const { chromium } = require('playwright-core');

async function transfer({ put, get, post }) {
	const download = async () => (await (await fetch(get)).blob()).size;
	const stored = await fetch(put, { method: 'PUT', body: new File([new Uint8Array(7e6)], 'a.png', { type: 'image/png' }) });
	const results = [stored.status, stored.headers.has('ETag'), await download()];
	const form = new FormData();
	Object.entries(post.fields).forEach((field) => form.append(...field));
	form.append('file', new File([new Uint8Array(1e5)], 'b.png'));
	const request = new XMLHttpRequest();
	request.upload.onprogress = () => {}; // A progress bar makes the browser send a preflight.
	request.open('POST', post.url);
	await new Promise((resolve) => Object.assign(request, { onloadend: resolve }).send(form));
	return [...results, request.status, await download(), (await fetch(get, { method: 'DELETE' })).status];
}

(async () => {
	const browser = await chromium.launch({ executablePath: process.argv[2], args: ['--ignore-certificate-errors'] });
	try {
		const page = await browser.newPage();
		await page.goto('https://shop.example.org/', { timeout: 120_000 });
		for (const urls of process.argv.slice(3).flatMap((text) => JSON.parse(text))) {
			console.log(urls.put);
			assert.deepEqual(await page.evaluate(transfer, urls), [200, true, 7e6, 204, 1e5, 403]);
		}
	} finally {
		await browser.close();
	}
})();
