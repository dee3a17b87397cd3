// Multiplexes calls in both directions, routing each incoming frame to its invocation
// or host call.
'use strict';

const { CoveyError } = require('./covey/errors.js');
const codec = require('./codec.js');
const { FrameReader, flags, headerSize, types } = require('./frames.js');

const { ProtocolError, Reader, kinds } = codec;

// maxBody is a sanity limit. The node enforces a lower one.
const maxBody = 1 << 30;
// maxServed limits concurrent calls. The node never exceeds the function's concurrency.
const maxServed = 1024;

// Assembly is a body that arrives in chunks.
class Assembly {
	constructor(buffer, start, end) {
		if (end - start !== 8) {
			throw new ProtocolError('chunked body has no length');
		}
		this.size = Number(buffer.readBigUInt64LE(start));
		if (this.size === 0) {
			throw new ProtocolError('chunked body has length 0');
		}
		this.buffer = null;
		this.at = 0; // bytes received
	}

	allocate() {
		this.buffer = Buffer.allocUnsafeSlow(this.size);
	}

	// admit validates the next chunk.
	admit(header) {
		const free = this.size - this.at;
		if (header.head !== 0 || header.length === 0 || header.length > free) {
			throw new ProtocolError(`chunk of ${header.length} bytes with ${free} remaining`);
		}
		if ((header.length === free) !== ((header.flags & flags.end) !== 0)) {
			throw new ProtocolError(`body ends at ${this.at + header.length} of ${this.size} bytes`);
		}
		return this;
	}
}

// Session receives bytes through push and calls:
//   - node.call(id, head, body) for a complete INVOKE, which must be finished with
//     done(id)
//   - node.control(type, flags, head, body) for control frames; head and body are
//     Readers
class Session {
	#reader = new FrameReader(this);
	#lastId = 0;
	#host = new Map(); // host calls awaiting a reply
	#arriving = new Map(); // calls whose body is not complete

	constructor(output, node) {
		this.output = output;
		this.node = node;
		this.served = new Map(); // calls in flight
		this.draining = false;
		this.broken = false; // the node should replace the instance
		this.peerWindow = 1 << 20;
	}

	push(buffer, n) {
		this.#reader.push(buffer, n);
	}

	// sink returns the destination for a chunk of a known body.
	sink(header) {
		if (header.type !== types.chunk) {
			return null;
		}
		const calls = (header.flags & flags.reply) !== 0 ? this.#host : this.#arriving;
		const assembly = calls.get(header.id)?.assembly;
		if (assembly !== undefined) {
			return assembly.admit(header);
		}
		if ((header.flags & flags.reply) !== 0 && this.#host.has(header.id)) {
			throw new ProtocolError('chunk before its reply');
		}
		return null;
	}

	// filled runs after a chunk has been copied to its sink.
	filled(header) {
		if ((header.flags & flags.end) === 0) {
			return;
		}
		if ((header.flags & flags.reply) !== 0) {
			const call = this.#take(header.id);
			call.resolve({ ...call.head, body: call.assembly.buffer });
			return;
		}
		const call = this.#arriving.get(header.id);
		this.#arriving.delete(header.id);
		this.node.call(header.id, call.head, call.assembly.buffer);
	}

	frame(header, buffer, start, end, owned) {
		const body = start + header.head;
		switch (header.type) {
		case types.invoke:
			this.#invoke(header, buffer, start, body, end, owned);
			break;
		case types.credit:
			if (end - start !== 4) {
				throw new ProtocolError(`CREDIT of ${end - start} bytes`);
			}
			this.served.get(header.id)?.grant(buffer.readUInt32LE(start));
			break;
		case types.cancel:
			if ((header.flags & flags.notice) !== 0) {
				this.served.get(header.id)?.context.disconnect();
			} else {
				this.#cancel(header.id);
			}
			break;
		case types.hostReply:
		case types.error:
		case types.refused:
			if (header.id !== 0) {
				this.#reply(header, buffer, start, body, end);
			}
			break;
		case types.ping:
			this.output.message(types.pong, 0, null, null);
			break;
		case types.hello:
		case types.drain:
		case types.setup:
			this.node.control(header.type, header.flags, new Reader(buffer, start, body), new Reader(buffer, body, end));
			break;
		default:
			// Ignore chunks of finished calls and unexpected frame types.
		}
	}

	#invoke(header, buffer, start, body, end, owned) {
		const id = header.id;
		if (id === 0 || this.served.has(id)) {
			throw new ProtocolError(`call id ${id} is in use`);
		}
		const assembly = (header.flags & flags.more) !== 0 ? new Assembly(buffer, body, end) : undefined;
		if (this.draining || this.broken) {
			this.refuse(id, 'draining', 'not accepting new calls');
			return;
		}
		if (this.served.size >= maxServed) {
			this.refuse(id, 'busy', `${this.served.size} calls are running`);
			return;
		}
		if (assembly !== undefined && assembly.size > maxBody) {
			this.refuse(id, 'too_large', `body of ${assembly.size} bytes, ${maxBody} allowed`);
			return;
		}
		const head = codec.readInvoke(new Reader(buffer, start, body));
		this.served.set(id, undefined);
		if (assembly !== undefined) {
			assembly.allocate();
			this.#arriving.set(id, { head, assembly });
			return;
		}
		this.node.call(id, head, owned ? buffer.subarray(body, end) : copy(buffer, body, end));
	}

	#cancel(id) {
		if (this.#arriving.delete(id)) {
			this.done(id);
		} else {
			this.served.get(id)?.cancel();
		}
	}

	refuse(id, code, message) {
		this.output.failure(types.refused, id, (w) => codec.writeRefusal(w, { code, message }));
	}

	// done removes a completed call.
	done(id) {
		this.served.delete(id);
		this.node.idle?.();
	}

	// hostCall sends a request to the node. It resolves to { contentType, attributes,
	// body }.
	hostCall(request, body, signal) {
		if (signal?.aborted) {
			return Promise.reject(signal.reason);
		}
		const id = ++this.#lastId;
		return new Promise((resolve, reject) => {
			const abort = () => {
				if (this.#take(id)) {
					this.output.message(types.cancel, id, null, null);
					reject(signal.reason);
				}
			};
			this.#host.set(id, { resolve, reject, abort, signal, head: undefined, assembly: undefined });
			signal?.addEventListener('abort', abort, { once: true });
			try {
				this.output.message(types.hostCall, id, (w) => codec.writeHostRequest(w, request), body);
			} catch (err) {
				this.#take(id);
				reject(err);
			}
		});
	}

	// take removes a host call and returns it.
	#take(id) {
		const call = this.#host.get(id);
		if (call !== undefined) {
			this.#host.delete(id);
			call.signal?.removeEventListener('abort', call.abort);
		}
		return call;
	}

	#reply(header, buffer, start, body, end) {
		const call = this.#host.get(header.id);
		if (call === undefined) {
			return; // Already cancelled.
		}
		if (call.assembly !== undefined || (header.flags & flags.stream) !== 0) {
			throw new ProtocolError('duplicate or streamed reply to a host call');
		}
		if ((header.flags & flags.more) !== 0) {
			call.head = codec.readHostResult(new Reader(buffer, start, body));
			call.assembly = new Assembly(buffer, body, end);
			if (call.assembly.size > maxBody) {
				throw new ProtocolError(`reply of ${call.assembly.size} bytes is too large`);
			}
			call.assembly.allocate();
			return;
		}
		this.#take(header.id);
		if (header.type === types.hostReply) {
			call.resolve({ ...codec.readHostResult(new Reader(buffer, start, body)), body: copy(buffer, body, end) });
			return;
		}
		call.reject(errorOf(header.type, new Reader(buffer, body, end)));
	}
}

// errorOf converts an ERROR or REFUSED reply to a CoveyError.
function errorOf(type, r) {
	if (type === types.refused) {
		const { code, message } = codec.readRefusal(r);
		return new CoveyError('Refused', `${code}: ${message}`, { notStarted: true });
	}
	const f = codec.readFailure(r);
	return new CoveyError(f.type, f.message, {
		platform: f.kind === kinds.platform, unhandled: f.kind === kinds.unhandled, remoteStack: f.stack,
	});
}

// copy copies bytes out of a buffer that is about to be reused.
function copy(buffer, start, end) {
	const b = Buffer.allocUnsafe(end - start);
	buffer.copy(b, 0, start, end);
	return b;
}

module.exports = { Session, headerSize, maxBody };
