// A dummy function for warmup.js.
import { prop } from 'dummy';
import { CoveyError } from '../covey/index.mjs';

export const handler = async (event, context) => {
	if (event.n === 0) {
		throw new CoveyError('Dummy', 'expected error');
	}
	return { aborted: context.signal.aborted, text: event.name, prop };
};
