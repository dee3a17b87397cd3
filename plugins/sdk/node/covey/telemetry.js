// Joins the app's OpenTelemetry and Sentry. Each keeps its state in a global that all of its copies share, so this imports neither.
'use strict';

/**
 * @typedef {import('./index.js').Context} Context
 * @typedef {() => Promise<unknown>} Work
 */

/** @type {any} */
const globals = globalThis;
// These are from @opentelemetry/api.
const apiKey = Symbol.for('opentelemetry.js.api.1');
const spanKey = Symbol.for('OpenTelemetry Context Key SPAN');
const consumerKind = 4;
const errorStatus = 2;

const traceparent = /^[0-9a-f]{2}-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-([0-9a-f]{2})/;
const flushMs = 2000;

/**
 * Returns OpenTelemetry's registered parts, if the app traces.
 * @returns {any}
 */
function openTelemetry() {
	const api = globals[apiKey];
	return api?.trace && api.context ? api : undefined;
}

/**
 * Returns what Sentry 8 or later keeps its scopes in, if the app has called its init.
 * @returns {any}
 */
function sentry() {
	const carrier = globals.__SENTRY__;
	const scopes = carrier?.[carrier.version]?.acs;
	return scopes?.getCurrentScope().getClient() ? scopes : undefined;
}

/** @returns {boolean} */
const isMonitored = () => openTelemetry() !== undefined || sentry() !== undefined;

/**
 * Returns the W3C traceparent of the active span, if there is one.
 * @returns {string | undefined}
 */
function currentTrace() {
	const span = openTelemetry()?.context.active().getValue(spanKey)?.spanContext();
	const text = span && `00-${span.traceId}-${span.spanId}-0${span.traceFlags & 1}`;
	return traceparent.test(text) ? text : undefined;
}

/**
 * Runs a task's call in a span and a scope of its own, and reports its error.
 * @type {(task: string, context: Context, work: Work) => Promise<unknown>}
 */
function monitor(task, context, work) {
	const scopes = sentry();
	const api = openTelemetry();
	const reported = scopes ? () => report(scopes, work) : work;
	const traced = api ? () => inSpan(api, task, context, reported) : reported;
	if (!scopes) {
		return traced();
	}
	return scopes.withIsolationScope((/** @type {any} */ scope) => {
		scope.clearBreadcrumbs();
		scope.setTransactionName(task).setTags({ 'covey.task': task, 'covey.request_id': context.requestId, 'covey.attempt': context.attempt });
		return traced();
	});
}

/** @type {(scopes: any, work: Work) => Promise<unknown>} */
async function report(scopes, work) {
	try {
		return await work();
	} catch (err) {
		if (isFailure(err)) {
			scopes.getCurrentScope().captureException(err, { mechanism: { type: 'covey', handled: false } });
		}
		throw err;
	}
}

/** @type {(api: any, task: string, context: Context, work: Work) => Promise<unknown>} */
function inSpan(api, task, context, work) {
	const [, traceId, spanId, flags] = traceparent.exec(context.trace) ?? [];
	const remote = { traceId, spanId, traceFlags: parseInt(flags, 16), isRemote: true };
	const active = api.context.active();
	const parent = traceId ? active.setValue(spanKey, { spanContext: () => remote, isRecording: () => false }) : active.deleteValue(spanKey);
	const attributes = { 'messaging.system': 'covey', 'messaging.destination.name': task, 'messaging.message.id': context.requestId };
	return api.trace.getTracer('covey').startActiveSpan(task, { kind: consumerKind, attributes }, parent, async (/** @type {any} */ span) => {
		try {
			return await work();
		} catch (err) {
			if (isFailure(err)) {
				span.recordException(err);
				span.setStatus({ code: errorStatus });
			}
			throw err;
		} finally {
			span.end();
		}
	});
}

/**
 * A task that asks to run again later has not failed.
 * @type {(err: any) => boolean}
 */
const isFailure = (err) => !(err?.retryAfterMs > 0);

/**
 * Sends the errors and spans that are still in memory, before the process exits. It never rejects, and gives up after two seconds.
 * @returns {Promise<unknown>}
 */
function flush() {
	const errors = async () => sentry()?.getCurrentScope().getClient().flush(flushMs);
	const spans = async () => openTelemetry()?.trace.getDelegate?.().forceFlush?.();
	return Promise.race([Promise.allSettled([errors(), spans()]), new Promise((resolve) => setTimeout(resolve, flushMs))]);
}

module.exports = { currentTrace, flush, isMonitored, monitor };
