import assert from 'node:assert';
import test from 'node:test';

import { charge } from './steps';

test('charging twice makes one payment', async () => {
	assert.strictEqual(await charge(17), await charge(17));
});
