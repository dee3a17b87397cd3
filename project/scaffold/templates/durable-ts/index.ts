import { type DurableContext, withDurableExecution } from '@aws/durable-execution-sdk-js';

import { charge, ship } from './steps';

// A durable function. After a wait or a crash, the handler runs again from the top, and each
// finished step returns its recorded result. So keep I/O, clocks and random numbers inside steps.
export const handler = withDurableExecution(async (event: { order: number }, context: DurableContext) => {
	const payment = await context.step('charge', () => charge(event.order));
	await context.wait('packing', { seconds: 2 }); // or days: nothing runs meanwhile
	const parcel = await context.step('ship', () => ship(event.order));
	return { payment, parcel };
});
