import assert from 'node:assert/strict';
import test from 'node:test';
import { CoveyError, testContext } from 'covey';
import { handler } from './index.cjs';

test('greets', async () => {
	assert.equal(await handler({ name: 'quail' }, testContext({ app: 'shop' })), 'Hello, quail, from shop!');
});

test('requires a name', async () => {
	await assert.rejects(handler({}, testContext()), CoveyError);
});

// @ts-expect-error: an attempt is a number.
testContext({ attempt: 'first' });
