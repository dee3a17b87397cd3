// The function is CommonJS and its test is an ES module, so both ways to import the SDK are used.
import { CoveyError, type Context } from 'covey';

export async function handler(event: { name?: string }, context: Context) {
	if (!event.name) {
		throw new CoveyError('MissingName', 'the event has no name');
	}
	return `Hello, ${event.name}, from ${context.app}!`;
}
