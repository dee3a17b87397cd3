// Re-exports the CommonJS module, so that require and import share one copy of the SDK.
import { createRequire } from 'node:module';

const covey = createRequire(import.meta.url)('./index.js');

export const {
	Context, CoveyError, bucket, bus, current, invoke, log, queue, stream, submit, table, testContext, topic, withContext,
} = covey;
export default covey;
