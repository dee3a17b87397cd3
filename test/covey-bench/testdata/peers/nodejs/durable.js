const { withDurableExecution } = require('@aws/durable-execution-sdk-js');
const { workflow } = require('./work.js');

exports.handler = withDurableExecution((input, context) => workflow(input, (name, run) => context.step(name, run)));
