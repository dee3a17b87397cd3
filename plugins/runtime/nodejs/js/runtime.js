// The lifecycle of an instance: wait for SETUP, load the function, serve calls and
// exit.
'use strict';

const Module = require('node:module');
const { CoveyError } = require('./covey/errors.js');
const shared = require('./covey/shared.js');
const codec = require('./codec.js');
const { Call } = require('./call.js');
const { replace, tagStreams, writeLog } = require('./console.js');
const { failureOf } = require('./failure.js');
const v8Flags = require('./flags.js');
const { flags, types } = require('./frames.js');
const { load } = require('./load.js');
const { noteImport, provideToImport, provideToRequire } = require('./provide.js');
const { Session, maxBody } = require('./session.js');

const { ProtocolError, kinds } = codec;

const version = 1;
const window = 1 << 20;
// A call that an uncaught error may have left hanging fails this many milliseconds before its timeout.
const timeoutMargin = 250;

class Runtime {
	#setup; // the SETUP message, once received
	#held = []; // calls that wait for READY
	#ready = false;
	#usedCPU = 0; // microseconds already reported
	#initTime = 0; // milliseconds; reported with the first response
	#overlapped = false; // the newest call began while another was running
	#hooks;

	// hooks.exit(status) exits the process. The optional hooks.ready() runs after READY
	// is sent.
	constructor(output, hooks) {
		this.session = new Session(output, this);
		this.handler = undefined;
		this.maxOutput = Infinity;
		this.strictResults = false;
		this.#hooks = hooks;
	}

	// assigned reports whether the node has sent a function.
	get assigned() {
		return this.#setup !== undefined;
	}

	hello() {
		this.session.output.message(types.hello, 0, (w) => codec.writeGreeting(w, {
			minVersion: version, maxVersion: version, window, maxBody, agent: 'covey-runtime-nodejs/1',
			// Node cannot receive descriptors.
			attributes: [['bulk', '0'], ['input', '1']],
		}), null);
	}

	// control handles frames that are not part of a call.
	control(type, flag, head, body) {
		switch (type) {
		case types.hello:
			if ((flag & flags.bulk) !== 0) {
				throw new ProtocolError('bulk connections are not supported');
			}
			this.#greet(codec.readGreeting(head));
			break;
		case types.setup:
			if (this.#setup !== undefined) {
				throw new ProtocolError('SETUP out of order');
			}
			this.#setup = codec.readSetup(body);
			this.initialise(this.#setup);
			break;
		case types.drain:
			this.drain();
			break;
		}
	}

	#greet(hello) {
		if (hello.minVersion > version || hello.maxVersion < version) {
			throw new ProtocolError(`${hello.agent} speaks versions ${hello.minVersion} to ${hello.maxVersion}, this side ${version}`);
		}
		this.session.peerWindow = hello.window;
		if (hello.maxBody > 0) {
			this.maxOutput = hello.maxBody;
		}
	}

	// initialise loads the function.
	async initialise(setup) {
		const began = performance.now();
		v8Flags.forLoading();
		try {
			for (const [name, value] of setup.env) {
				process.env[name] = value;
			}
			if (process.env.COVEY_PROVIDED_DIR && !setup.code.startsWith('/var/task')) { // no link in the root
				process.env.NODE_PATH = [process.env.NODE_PATH, `${process.env.COVEY_PROVIDED_DIR}/nodejs/node_modules`].filter(Boolean).join(':');
			}
			if (process.env.NODE_PATH !== undefined) {
				provideToRequire(process.env.NODE_PATH);
			}
			// This process was started before NODE_OPTIONS was known.
			const inspect = /(?:^| )--inspect=127\.0\.0\.1:(\d+)/.exec(process.env.NODE_OPTIONS ?? '');
			if (inspect && !setup.preparing) {
				require('node:inspector').open(Number(inspect[1]), '127.0.0.1');
			}
			provideToImport(setup.code, setup.cache);
			this.strictResults = process.env.COVEY_STRICT_RESULTS !== undefined;
			shared.host.exactValues = process.env.COVEY_EXACT_VALUES !== undefined;
			if (process.env.COVEY_DURABLE) {
				require('./covey/hold.cjs');
				this.withClient = require('./checkpoints.js').withClient(this.host(), process.env);
			}
			if (setup.concurrency > 1) {
				tagStreams();
			}
			if (setup.cache !== '') {
				Module.enableCompileCache?.(setup.cache);
			}
			if (setup.preparing && setup.cache !== '') {
				noteImport(setup.code, setup.cache);
			}
			this.#hooks.chdir?.(setup.code); // not for the warm-up, which may finish later
			this.handler = await load(setup.code, setup.handler);
			await new Promise(setImmediate); // A rejection left by the module fails the start.
		} catch (err) {
			this.#initFailed(err);
			return;
		}
		if (setup.preparing) {
			// Without this API, Node writes the cache on exit.
			Module.flushCompileCache?.();
			this.#hooks.exit(0);
			return;
		}
		v8Flags.forServing(setup.memory);
		this.stats(began); // Prewarming and loading are not part of the first call.
		this.#initTime = performance.now() - began;
		this.ready();
	}

	ready() {
		if (this.handler?.declaredTasks) {
			this.session.output.message(types.tasks, 0, null, JSON.stringify(this.handler.declaredTasks));
		}
		this.session.output.ready(this.handler?.workersModule === true ? 0 : flags.serial);
		this.#ready = true;
		for (const call of this.#held.splice(0)) {
			call.run();
		}
		this.#hooks.ready?.();
	}

	#initFailed(err) {
		const failure = failureOf(err, kinds.init);
		this.session.output.failure(types.error, 0, (w) => codec.writeFailure(w, failure));
		this.session.output.drained(() => this.#hooks.exit(1));
	}

	// call accepts a call from the node.
	call(id, head, body) {
		const call = new Call(this, id, head, body);
		this.session.served.set(id, call);
		this.#overlapped = this.session.served.size > 1;
		if (this.#ready) {
			call.run();
		} else {
			this.#held.push(call);
		}
	}

	// drain refuses new calls and exits once the running ones have finished.
	drain() {
		this.session.draining = true;
		this.idle();
	}

	// idle runs after each call finishes.
	idle() {
		if (!this.session.draining || this.session.served.size > 0) {
			return;
		}
		if (this.handler?.background?.size > 0) { // see worker.js
			Promise.all(this.handler.background).then(() => this.idle());
			return;
		}
		const exit = () => this.session.output.drained(() => this.#hooks.exit(0));
		if (this.handler?.declaredTasks) {
			require('./covey/telemetry.js').flush().then(exit);
		} else {
			exit();
		}
	}

	// stats returns a call's resource usage. CPU time used by concurrent calls is
	// charged to whichever finishes next, so the total matches the process's.
	stats(began) {
		const usage = process.resourceUsage();
		const used = usage.userCPUTime + usage.systemCPUTime;
		const now = performance.now();
		const stats = {
			run: now - began, init: this.#initTime,
			cpu: (used - this.#usedCPU) / 1000, peakMemory: usage.maxRSS * 1024,
		};
		this.#usedCPU = used;
		this.#initTime = 0;
		return stats;
	}

	// uncaught handles an error that no handler caught. Its async context does not tell whose it is:
	// the callbacks of a pooled connection run in the context of the call that opened it.
	uncaught(err, hasListener) {
		const calls = [...this.session.served.values()].filter(Boolean);
		const alone = this.#ready && !this.#overlapped && calls.length === 1;
		// The message may hold a caller's data, so it goes to no call that is in any doubt.
		if (alone && calls[0].context === shared.storage.getStore()) {
			calls[0].fail(err, kinds.unhandled);
			return;
		}
		if (hasListener) {
			return;
		}
		shared.storage.run(alone ? calls[0].context : undefined, () => console.error(err));
		if (this.session.served.size === 0 || !this.handler) {
			this.#hooks.exit(1);
		}
		if (alone) {
			failUncaught(calls[0], 'an uncaught error came from a callback that may belong to an earlier call; see `covey logs`');
		} else {
			calls.forEach(failUnlessItFinishes);
		}
		this.session.broken = true;
	}

	// host returns the SDK's interface to the node. The context only labels a request.
	host() {
		const ask = (context, op, target, body, { contentType, signal, remaining = Infinity, attributes = [] }) => {
			return this.session.hostCall({
				requestId: context?.requestId ?? '', op, target, contentType,
				// The node takes the last trace, so that of the SDK's active span overrides the call's.
				attributes: context?.trace ? [['covey-trace', context.trace], ...attributes] : attributes,
				remaining: remaining === Infinity ? 0 : Math.max(remaining, 0.001),
			}, body, signal);
		};
		return { write: writeLog, ask, invoke: (context, name, body, options) => ask(context, 'invoke', name, body, options) };
	}
}

function failUncaught(call, message) {
	call.fail(new CoveyError('UncaughtError', message, { unhandled: true }), kinds.unhandled);
}

// failUnlessItFinishes gives a call that never finishes a better explanation than a timeout.
function failUnlessItFinishes(call) {
	const left = call.context.getRemainingTimeInMillis();
	if (left === Infinity || call.failTimer !== undefined) {
		return;
	}
	const message = 'the call did not finish after an uncaught error in an instance that it shared with other calls; ' +
		'see `covey logs` and catch the error, or set `concurrency: 1`';
	call.failTimer = setTimeout(failUncaught, left - Math.min(timeoutMargin, left / 4), call, message);
}

function catchErrors(runtime) {
	for (const event of ['uncaughtException', 'unhandledRejection']) {
		process.on(event, (err) => runtime.uncaught(err, process.listenerCount(event) > 1));
	}
}

module.exports = { Runtime, catchErrors, replaceConsole: () => replace(console), shared };
