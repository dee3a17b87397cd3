import assert from 'node:assert';
import test from 'node:test';

import worker from './index.js';

test('shows the count of a path', async () => {
	const DB = { prepare: () => ({ bind: (path) => ({ first: () => (path === '/cart' ? 7 : 0) }) }) };
	const response = await worker.fetch(new Request('http://localhost/cart'), { DB });
	assert.strictEqual(await response.text(), 'Visit 7 to /cart\n');
});
