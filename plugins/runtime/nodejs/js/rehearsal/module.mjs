// A dummy function for warmup.js.
import { prop } from 'rehearsal';
import { CoveyError } from '../covey/index.mjs';

export const handler = async (event, context) => {
	if (event.n === 0) {
		throw new CoveyError('Rehearsal', 'expected error');
	}
	return { aborted: context.signal.aborted, text: event.name, prop };
};
