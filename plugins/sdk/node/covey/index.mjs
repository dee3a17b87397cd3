// Re-exports the CommonJS module, so that require and import share one copy of the SDK.
import covey from './index.js';

export const {
	Client, Context, CoveyError, bucket, bus, cancel, current, fakeCluster, group, invoke, log, newFunction, progress, queue, schedule, schedules,
	select, status, stream, submit, submitAll, table, task, testContext, topic, unschedule, use, wait, withContext,
} = covey;
export default covey;
