// The SDK for Node.js: for Covey functions, and for the programs that call them. index.d.ts documents what is exported.
'use strict';

const { Context, current, testContext, withContext } = require('./context.js');
const { CoveyError } = require('./errors.js');
const { log } = require('./log.js');
const { Client, operationsOn, progress } = require('./platform.js');

const {
	bucket, bus, cancel, group, invoke, newFunction, queue, select, status, stream, submit, submitAll, table, topic, wait,
} = operationsOn(undefined);
const fakeCluster = (options) => new (require('./fake.js').FakeCluster)(options);

module.exports = {
	Client, Context, CoveyError, bucket, bus, cancel, current, fakeCluster, group, invoke, log, newFunction, progress, queue, select,
	status, stream, submit, submitAll, table, testContext, topic, wait, withContext,
};
