// A dummy function for warmup.js.
'use strict';

const covey = require('covey');
const { prop } = require('dummy');

exports.handler = async (event, context) => {
	const left = context.getRemainingTimeInMillis();
	return { log: typeof context.log.info, current: covey.current() === context, left, prop, ...event };
};
