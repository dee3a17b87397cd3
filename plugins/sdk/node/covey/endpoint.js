// One node's address: its connections, which certificates to trust there, and single HTTP exchanges.
'use strict';

const { X509Certificate } = process.getBuiltinModule?.('node:crypto') ?? require('node:crypto');
const http = process.getBuiltinModule?.('node:http') ?? require('node:http');
const https = process.getBuiltinModule?.('node:https') ?? require('node:https');
const { isIP } = process.getBuiltinModule?.('node:net') ?? require('node:net');
const tls = process.getBuiltinModule?.('node:tls') ?? require('node:tls');

/**
 * @typedef {object} Exchange One attempt at a request.
 * @property {string} method
 * @property {string} path Escaped, with its query.
 * @property {Record<string, string>} headers
 * @property {Uint8Array} [body]
 * @property {keyof typeof lanes} lane
 * @property {boolean} [sent] Until this is set, the server cannot have acted.
 *
 * @typedef {{ status: number, headers: Record<string, any>, body: Buffer }} Response
 */

// The connections to one node. Requests that it holds have their own, so that they delay no others.
const lanes = { quick: 64, invoke: 256, wait: 256, probe: 1 };
// A node that refuses a request closes the connection, so a client that still sent a large body would see only a broken pipe.
const confirmAbove = 1 << 20;
const idleMs = 45_000; // less than a node's, so that the client closes first
const maxHeaderSize = 128 << 10; // A function's attributes may take 64 KiB.

/** The server's certificate was rejected. */
class Untrusted extends Error {}

class Endpoint {
	/** When the node last failed, or 0 if it works. */
	failed = 0;
	heard = 0;
	probed = -Infinity;
	probing = false;

	#library;
	#address;
	#caHash;
	/** @type {Record<string, import('node:http').Agent>} */
	#agents = {};
	/** @type {import('node:tls').ConnectionOptions} */
	#trust = {};
	/**
	 * When each connection last began a request.
	 * @type {WeakMap<object, number>}
	 */
	#used = new WeakMap();

	/**
	 * @param {string} base
	 * @param {boolean} isFallback
	 * @param {import('./settings.js').Settings} settings
	 */
	constructor(base, isFallback, { ca, token }) {
		this.base = base;
		this.isFallback = isFallback;
		const url = new URL(base);
		const isSecure = url.protocol === 'https:';
		this.#library = isSecure ? https : http;
		this.#address = { host: url.hostname.replace(/^\[|\]$/g, ''), port: Number(url.port || (isSecure ? 443 : 80)) };
		const parts = token.split('_');
		this.#caHash = !ca && parts.length === 3 ? parts[2] : '';
		this.#connectTrusting(ca);
	}

	/**
	 * Uses the CAs in some PEM for further connections, or the system's if that is empty.
	 * @param {string} ca
	 */
	#connectTrusting(ca) {
		this.#trust = ca ? trusting(ca) : {};
		for (const [lane, maxSockets] of Object.entries(lanes)) {
			// A resumed session would skip checkServerIdentity, even if that has refused it.
			this.#agents[lane] = new this.#library.Agent({ keepAlive: true, maxSockets, timeout: idleMs, maxCachedSessions: 0, ...this.#trust });
		}
	}

	/**
	 * Resolves to the whole response. Only the signal limits the time.
	 * @type {(exchange: Exchange, signal: AbortSignal) => Promise<Response>}
	 */
	async send(exchange, signal) {
		const tried = this.#trust.ca ?? '';
		let response;
		try {
			response = await this.#sendOnce(exchange, signal);
		} catch (err) {
			if (!(err instanceof Untrusted) || !this.#caHash) {
				throw err;
			}
			const named = (this.#trust.ca ?? '') === tried ? await this.#namedCA(signal) : undefined;
			if (named !== undefined && (this.#trust.ca ?? '') === tried) { // Another request may have switched meanwhile.
				this.#connectTrusting(named);
			}
			response = await this.#sendOnce(exchange, signal);
		}
		this.heard = performance.now();
		return response;
	}

	/** @type {(exchange: Exchange, signal: AbortSignal) => Promise<Response>} */
	#sendOnce(exchange, signal) {
		const { method, path, lane, body = new Uint8Array(0) } = exchange;
		const confirms = body.length > confirmAbove;
		/** @type {Record<string, string>} */
		const headers = { 'Content-Length': String(body.length) };
		for (const [name, value] of Object.entries(exchange.headers)) { // Node writes each character of a header as one byte.
			headers[name] = /[^ -~]/.test(value) ? Buffer.from(value).toString('latin1') : value;
		}
		return new Promise((resolve, reject) => {
			signal.throwIfAborted();
			const agent = this.#agents[lane];
			this.#closeStale(agent);
			const request = this.#library.request({ host: this.#address.host, port: this.#address.port, method, path, headers, agent, maxHeaderSize });
			request.maxHeadersCount = 0;
			request.once('socket', (socket) => this.#used.set(socket, performance.now()));
			const write = () => {
				exchange.sent = true;
				request.end(body);
			};
			signal.addEventListener('abort', () => {
				reject(signal.reason); // A request that waits for a connection does not report its end.
				request.destroy();
			});
			request.on('error', (err) => {
				const rejected = /** @type {import('node:tls').TLSSocket | null} */ (request.socket)?.authorizationError;
				reject(rejected ? new Untrusted(err.message) : err);
			});
			request.on('response', (response) => {
				/** @type {Buffer[]} */
				const chunks = [];
				response.on('data', (chunk) => chunks.push(chunk)).on('error', reject).on('end', () => {
					resolve({ status: response.statusCode ?? 0, headers: response.headers, body: Buffer.concat(chunks) });
					if (!request.writableEnded) { // The node has not asked for the body.
						request.destroy();
					}
				});
			});
			if (confirms) {
				request.setHeader('Expect', '100-continue');
				request.once('continue', write).write(Buffer.alloc(0));
				return;
			}
			request.once('socket', (socket) => {
				const isSecure = socket instanceof tls.TLSSocket;
				if (isSecure ? socket.authorized : !socket.connecting) {
					write();
				} else {
					socket.once(isSecure ? 'secureConnect' : 'connect', write);
				}
			});
		});
	}

	/**
	 * Closes the connections that the node may have closed. The agent's own timer stands still during synchronous work;
	 * see https://github.com/nodejs/node/issues/54293.
	 * @param {import('node:http').Agent} agent
	 */
	#closeStale(agent) {
		const oldest = performance.now() - idleMs;
		for (const socket of Object.values(agent.freeSockets).flat()) {
			if (socket && (this.#used.get(socket) ?? 0) < oldest) {
				socket.destroy();
			}
		}
	}

	/**
	 * Resolves to the CA in the server's chain that has the token's hash, in PEM, or to "". It sends no request.
	 * @type {(signal: AbortSignal) => Promise<string>}
	 */
	#namedCA(signal) {
		const { host, port } = this.#address;
		return new Promise((resolve, reject) => {
			const socket = tls.connect({ host, port, servername: isIP(host) ? undefined : host, rejectUnauthorized: false });
			signal.addEventListener('abort', () => socket.destroy(signal.reason));
			socket.on('error', reject).once('secureConnect', () => {
				let found = socket.getPeerX509Certificate();
				while (found && found.fingerprint256.replaceAll(':', '').toLowerCase() !== this.#caHash) {
					found = found.issuerCertificate;
				}
				resolve(found?.toString() ?? '');
				socket.destroy();
			});
		});
	}
}

/**
 * Returns the options that trust the CAs in some PEM, by the same rules as the command.
 * @type {(ca: string) => import('node:tls').ConnectionOptions}
 */
function trusting(ca) {
	const roots = ca.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
	if (roots.length === 0 || !roots.every((root) => new X509Certificate(root).subjectAltName?.startsWith('URI:covey:'))) {
		return { ca };
	}
	// A cluster's CA certifies only its nodes, and any of them may serve a request. So the name does not matter.
	const checkServerIdentity = (/** @type {string} */ _, /** @type {import('node:tls').PeerCertificate} */ leaf) =>
		leaf.subjectaltname?.includes('URI:') ? new Error("the certificate is for a node's peer port, not for its API") : undefined;
	return { ca, checkServerIdentity };
}

module.exports = { Endpoint, Untrusted, confirmAbove };
