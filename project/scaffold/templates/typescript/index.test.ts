import assert from 'node:assert';
import test from 'node:test';

import { handler } from './index';

test('greets', async () => {
	assert.deepStrictEqual(await handler({ name: 'quail' }), { greeting: 'Hello, quail!' });
});

test('requires a name', async () => {
	await assert.rejects(handler({}), TypeError);
});
