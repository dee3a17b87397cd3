// Each declaration is both a handler and a typed call. Import this module wherever you submit a task.
import { CoveyError, task } from 'covey';

type Order = { customer: string; prices: number[] };

export const invoice = task('invoice', { attempts: 5 }, async (order: Order) => {
	if (order.prices.length === 0) {
		throw new CoveyError('EmptyOrder', 'there is nothing to bill', { final: true });
	}
	const total = order.prices.reduce((sum, price) => sum + price);
	await mail.submit({ to: order.customer, text: `Please pay ${total}.` });
	return { total };
});

export const mail = task('mail', { rate: 10 }, async ({ to, text }: { to: string; text: string }) => {
	console.log(`to ${to}: ${text}`);
});
