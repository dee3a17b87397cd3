// The handler's context: request and response metadata.
'use strict';

const shared = require('./shared.js');
const { invoke } = require('./invoke.js');
const { bind } = require('./log.js');

// maxTimerMs is Node's maximum timer delay. Later deadlines are ignored.
const maxTimerMs = 2 ** 31 - 1;

class Context {
	#abort;
	#stop;
	#inputFile;
	#log;
	#payload;
	#timer;

	constructor(fields = {}) {
		this.requestId = fields.requestId ?? '';
		this.attempt = fields.attempt ?? 1;
		this.runs = fields.runs ?? this.attempt;
		this.lastAttempt = fields.lastAttempt ?? false;
		this.app = fields.app ?? '';
		this.function = fields.function ?? '';
		this.task = fields.task ?? '';
		this.version = fields.version ?? 0;
		this.node = fields.node ?? '';
		this.deadline = fields.deadline;
		this.contentType = fields.contentType ?? '';
		this.trace = fields.trace ?? '';
		this.depth = fields.depth ?? 0;
		this.attributes = fields.attributes ?? {};
		this.group = fields.group ?? this.attributes['covey-group'] ?? '';
		this.after = fields.after ?? endedOf(this.attributes['covey-after']);
		this.#inputFile = fields.inputFile;
		this.#payload = fields.inputFile ? undefined : fields.payload;
		this.response = { contentType: '', status: 0, attributes: [] };
	}

	// A large payload is in a file, and is loaded only if the handler asks for all of it.
	get payload() {
		if (this.#payload === undefined && this.#inputFile) {
			this.#payload = (process.getBuiltinModule?.('node:fs') ?? require('node:fs')).readFileSync(this.#inputFile);
		}
		return this.#payload;
	}

	set payload(value) {
		this.#inputFile = undefined;
		this.#payload = value;
	}

	input({ start = 0, end = Infinity } = {}) {
		if (this.#inputFile) {
			return (process.getBuiltinModule?.('node:fs') ?? require('node:fs')).createReadStream(this.#inputFile, { start, end, highWaterMark: 256 << 10 });
		}
		const range = Buffer.from(this.#payload ?? '').subarray(start, end + 1);
		return (process.getBuiltinModule?.('node:stream') ?? require('node:stream')).Readable.from(range.length > 0 ? [range] : [], { objectMode: false });
	}

	// The SDK for durable execution reads Lambda's name.
	get awsRequestId() {
		return this.requestId;
	}

	get inputName() {
		return this.attributes['covey-input-name'] ?? '';
	}

	getRemainingTimeInMillis() {
		return this.deadline === undefined ? Infinity : Math.max(0, this.deadline.getTime() - Date.now());
	}

	// signal is created lazily, because most handlers never use it.
	get signal() {
		if (this.#abort === undefined) {
			this.#abort = new AbortController();
			this.#stop = new AbortController();
			const left = this.getRemainingTimeInMillis();
			if (left < maxTimerMs) {
				this.#timer = setTimeout(() => this.cancel(new DOMException('the deadline has passed', 'TimeoutError')), left).unref();
			}
		}
		return this.#abort.signal;
	}

	// stopSignal aborts only when the call must stop, and not when its caller disconnects.
	get stopSignal() {
		this.signal; // Creates both.
		return this.#stop.signal;
	}

	disconnect() {
		this.signal; // Create it now, so that a later reader sees it aborted.
		this.#abort.abort(new DOMException('the caller has disconnected', 'AbortError'));
	}

	cancel(reason = new DOMException('the call was cancelled', 'AbortError')) {
		clearTimeout(this.#timer);
		this.signal; // Create it now, so that a later reader sees it aborted.
		this.#abort.abort(reason);
		this.#stop.abort(reason);
	}

	// end stops the deadline timer when the call finishes.
	end() {
		clearTimeout(this.#timer);
	}

	get log() {
		return (this.#log ??= bind(this.requestId));
	}

	invoke(name, payload, options) {
		return invoke(name, payload, { ...options, context: this });
	}

	progress(value) {
		return shared.storage.run(this, () => require('./platform.js').progress(value));
	}

	setContentType(contentType) {
		this.response.contentType = String(contentType);
	}

	setResultName(name) {
		this.setAttribute('X-Covey-Result-Name', name);
	}

	setStatus(status) {
		if (!Number.isInteger(status) || status < 100 || status > 999) {
			throw new RangeError(`not an HTTP status: ${status}`);
		}
		this.response.status = status;
	}

	setAttribute(name, value) {
		this.response.attributes.push([String(name), String(value)]);
	}
}

// endedOf parses the attribute that plugins/frame/after.go describes.
function endedOf(text) {
	const found = text && /^(\d+) (\d+) (\d+) (.*)$/s.exec(text);
	return found ? { group: found[4], succeeded: Number(found[1]), failed: Number(found[2]), cancelled: Number(found[3]) } : undefined;
}

function current() {
	return shared.storage.getStore();
}

function withContext(context, fn, ...args) {
	return shared.storage.run(context, fn, ...args);
}

function testContext({ invoke: stub, platform, ...fields } = {}) {
	const context = new Context({ requestId: 'test', ...fields });
	if (stub) {
		context.invoke = async (name, payload) => stub(name, payload);
	}
	if (platform) {
		context.platform = platform;
	}
	return context;
}

module.exports = { Context, current, testContext, withContext };
