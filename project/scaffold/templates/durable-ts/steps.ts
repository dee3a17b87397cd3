// A step may run twice, so give other services an idempotency key, such as the order.

export async function charge(order: number) {
	console.log('charging', order);
	return `payment-${order}`;
}

export async function ship(order: number) {
	console.log('shipping', order);
	return `parcel-${order}`;
}
