// Watches the price table and publishes an alert when a price drops by 10% or more.
import { topic } from 'covey';

export const handler = async ({ key, old: before, new: now, revision }) => {
	if (before === undefined || now.cents > before.cents * 0.9) {
		return { told: false };
	}
	const text = `${key} costs ${(now.cents / 100).toFixed(2)} instead of ${(before.cents / 100).toFixed(2)}`;
	// The revision identifies the change, so a redelivery does not send a second alert.
	await topic('price-drops').send({ item: key, text }, { type: 'price.dropped', dedup: `${key}/${revision}` });
	return { told: true };
};
