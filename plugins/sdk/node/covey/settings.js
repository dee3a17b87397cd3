// Finds a cluster's addresses and credentials, in the arguments, the environment, or a login that one of them names.
'use strict';

const fs = process.getBuiltinModule?.('node:fs') ?? require('node:fs');
const os = process.getBuiltinModule?.('node:os') ?? require('node:os');
const path = process.getBuiltinModule?.('node:path') ?? require('node:path');

/**
 * @typedef {{ address?: string | string[], token?: string, app?: string, ca?: string, context?: string }} Given
 * @typedef {object} Settings
 * @property {string[]} addresses
 * @property {string[]} fallbacks Used while all addresses fail.
 * @property {string} ca In PEM. If it is empty, the CA that the token names and the system's.
 * @property {string} token
 */

/**
 * Completes the arguments from the environment or a login. A login's token goes only to that login's nodes.
 * @type {(given: Given) => Settings}
 */
function find({ address, token, ca, context }) {
	const { env } = process;
	/** @type {Partial<Settings>} */
	let stored = {};
	if (context) { // Like the command's flag, it overrides an environment that may describe another cluster.
		stored = login(context);
	} else {
		address = address?.length ? address : env.COVEY_ADDR;
		ca ||= env.COVEY_CA;
		token ||= env.COVEY_TOKEN_FILE ? read(env.COVEY_TOKEN_FILE) : env.COVEY_TOKEN;
		if (!address) {
			if (!env.COVEY_CONTEXT) { // A unit test must not reach the cluster that its author deploys to.
				throw new Error('there is no node to ask; set COVEY_ADDR and COVEY_TOKEN, or use fakeCluster in a test. ' +
					'The SDK uses a cluster of `covey login` only if COVEY_CONTEXT names it; see `covey context list`');
			}
			stored = login(env.COVEY_CONTEXT);
		}
	}
	token = (token || stored.token || '').trim();
	if (!/^[ -~]+$/.test(token)) {
		throw new Error('the token is missing or malformed; set COVEY_TOKEN to the output of `covey token create`');
	}
	const given = address?.length ? String(address).split(',') : undefined;
	return {
		addresses: (given ?? stored.addresses ?? []).map(baseURL),
		fallbacks: given ? [] : (stored.fallbacks ?? []).map(baseURL),
		ca: ca ? read(ca) : stored.ca ?? '',
		token,
	};
}

/**
 * Returns a context that `covey login` has stored.
 * @type {(name: string) => Partial<Settings>}
 */
function login(name) {
	const file = path.join(process.env.XDG_CONFIG_HOME || path.join(os.homedir(), '.config'), 'covey', 'contexts.yaml');
	const text = fs.existsSync(file) ? read(file) : '{}';
	let all;
	try {
		all = JSON.parse(text);
	} catch {
		throw new Error(`${file} is not in JSON's syntax; \`covey context use NAME\` rewrites it`);
	}
	const found = all.contexts?.[name];
	if (found?.addresses) {
		return found;
	}
	throw new Error(`there is no context "${name}"; see \`covey context list\``);
}

/** @type {(file: string) => string} */
function read(file) {
	try {
		const raw = fs.readFileSync(file);
		const encoding = { fffe: 'utf-16le', feff: 'utf-16be' }[raw.toString('hex', 0, 2)];
		return new TextDecoder(encoding, { fatal: true }).decode(raw);
	} catch (err) {
		throw new Error(`read ${file}: ${/** @type {Error} */ (err).message}`);
	}
}

/**
 * Without a scheme, only a loopback address gets plain HTTP.
 * @type {(address: string) => string}
 */
function baseURL(address) {
	const text = address.trim();
	const isLoopback = /^(localhost|127(\.\d+){3}|\[::1\])(:\d+)?\/?$/.test(text);
	let url;
	try {
		url = new URL(text.includes('://') ? text : `${isLoopback ? 'http' : 'https'}://${text}`);
	} catch {
		// It is reported below.
	}
	if (!url || !['http:', 'https:'].includes(url.protocol) || url.pathname !== '/' || url.username) {
		throw new Error(`the address "${address}" is neither host:port nor a http(s) URL without a path`);
	}
	return url.origin;
}

module.exports = { find };
