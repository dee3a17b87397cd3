import assert from 'node:assert';
import test from 'node:test';

import { greet } from './functions/greet.js';

test('greets, and queues the name', () => {
	const extraOutputs = new Map();
	const response = greet({ query: new URLSearchParams('name=Ann') }, { extraOutputs });
	assert.strictEqual(response.body, 'Hello, Ann!\n');
	assert.deepStrictEqual([...extraOutputs.values()], [{ name: 'Ann' }]);
});
