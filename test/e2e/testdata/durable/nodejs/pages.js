// Calls a function for each of eight pages, and fails if one does. ../python/pages.py does the same.
const { withDurableExecution } = require('@aws/durable-execution-sdk-js');

exports.handler = withDurableExecution(async (event, context) => {
	const page = (c, n) => c.invoke(`page-${n}`, event.callee, { name: event.name, n });
	const pages = await context.map('pages', [...Array(8).keys()], page, { nesting: event.nesting });
	pages.throwIfError();
	return pages.getResults().length;
});
