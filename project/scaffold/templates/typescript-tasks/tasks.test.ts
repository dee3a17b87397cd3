import assert from 'node:assert';
import test from 'node:test';
import { fakeCluster } from 'covey';

import { invoice } from './tasks';

test('bills an order and mails the customer', async (t) => {
	const cluster = fakeCluster();
	t.after(() => cluster.close());
	const id = await invoice.submit({ customer: 'ann', prices: [3, 4] });
	assert.deepStrictEqual(await invoice.wait(id), { total: 7 });
	assert.deepStrictEqual(cluster.calls[1].payload, { to: 'ann', text: 'Please pay 7.' });
});
