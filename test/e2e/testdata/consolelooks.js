// Checks how a page of the console looks, and that the keyboard reaches all of it.
/* global document, window, NodeFilter, Range, innerWidth, requestAnimationFrame, getComputedStyle, getSelection -- in the functions that run in the page */
const assert = require('node:assert/strict');
const axe = require('axe-core');

// brokenWords runs in the page, and returns the plain words that a line break has split.
function brokenWords() {
	const broken = [];
	const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
	while (texts.nextNode()) {
		for (const word of texts.currentNode.data.matchAll(/(?<!\S)[a-z]{2,15}(?!\S)/gi)) {
			const range = new Range();
			range.setStart(texts.currentNode, word.index);
			range.setEnd(texts.currentNode, word.index + word[0].length);
			const visible = !texts.currentNode.parentElement.closest('.unseen');
			if (visible && new Set([...range.getClientRects()].map((box) => box.top)).size > 1) broken.push(word[0]);
		}
	}
	return broken;
}

// inspect runs axe-core on the current page. It checks two of the four looks, unless it saves screenshots of all in a directory.
async function inspect(page, name, screenshots) {
	const looks = [['light', 1440], ['dark', 390]].concat(screenshots ? [['dark', 1440], ['light', 390]] : []);
	const size = page.viewportSize();
	await page.evaluate(axe.source);
	await page.evaluate(() => document.addEventListener('htmx:confirm', window.hold = (e) => e.preventDefault()));
	await page.waitForFunction(() => !document.querySelector('.htmx-request'));
	for (const [colorScheme, width] of looks) {
		await page.emulateMedia({ colorScheme });
		await page.setViewportSize({ width, height: 900 });
		await page.evaluate(() => new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn))));
		const { violations } = await page.evaluate(() => axe.run());
		assert.deepEqual(violations.map((v) => `${v.id}: ${v.nodes[0].html}`), [], `${name}, ${colorScheme}, ${width}`);
		assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is wider than ${width}`);
		assert.equal(await page.locator('tbody td:not(:empty)').filter({ visible: false }).filter({ hasText: /\S/ }).count(), 0, `${name} hides cells at ${width}`);
		if (width > 1000) assert.deepEqual(await page.evaluate(brokenWords), [], `${name}, ${width}`);
		if (screenshots) await page.screenshot({ path: `${screenshots}/${name}-${colorScheme}-${width}.png`, fullPage: true });
	}
	assert.equal(await page.evaluate(() => window.injected ?? document.querySelector('img:not([alt])')), null);
	await page.evaluate(() => document.removeEventListener('htmx:confirm', window.hold));
	await page.setViewportSize(size);
}

// tabThrough presses Tab until the focus has been on every link and control, and fails unless it was visible on each.
async function tabThrough(page, name) {
	const count = await page.evaluate(() => {
		document.addEventListener('htmx:confirm', window.hold = (e) => e.preventDefault());
		window.folded = [...document.querySelectorAll('details:not([open])')];
		for (const details of window.folded) details.open = true;
		const all = [...document.querySelectorAll('a, button, select, textarea, summary, input:not([type=hidden])')];
		window.unreached = new Set(all);
		document.addEventListener('focusin', ({ target }) => getComputedStyle(target).outlineStyle !== 'none' && window.unreached.delete(target));
		document.querySelector('.skip').focus();
		return all.length + document.querySelectorAll('[tabindex]').length + 8 * document.querySelectorAll('[type=datetime-local]').length;
	});
	await page.keyboard.press('Tab');
	await page.keyboard.press('Shift+Tab');
	for (let i = 0; i < count; i++) await page.keyboard.press('Tab');
	assert.deepEqual(await page.evaluate(() => [...window.unreached].filter((e) => e.isConnected).map((e) => e.outerHTML)), [], name);
	await page.evaluate(() => {
		document.activeElement.blur();
		for (const details of window.folded) details.open = false;
		getSelection().removeAllRanges();
		document.removeEventListener('htmx:confirm', window.hold);
	});
}

module.exports = { inspect, tabThrough };
