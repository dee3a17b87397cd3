// A Covey function. The event and the return value are JSON. Console output is logged.
export async function handler(event: { name?: string }) {
	if (!event.name) {
		throw new TypeError('the event has no name');
	}
	console.log('greeting', event.name);
	return { greeting: `Hello, ${event.name}!` };
}
