// Gives AWS's durable execution SDK a client that sends checkpoints on the instance's socket. See events/durable/DESIGN.md.
'use strict';

const { createHash, createHmac, randomUUID } = require('node:crypto');
const { setTimeout: sleep } = require('node:timers/promises');

/**
 * @typedef {Record<string, any>} Fields
 * @typedef {{ ask(context: unknown, op: string, target: string, body: Buffer, options: Fields): Promise<{ body: Buffer }> }} Host
 * @typedef {{ url: string, region: string, id: string, secret: string, token?: string }} Endpoint
 */

// The node knows by this name that the SDK goes on without a checkpoint token.
const agent = 'aws-sdk-js';
// As in the client that the SDK would create.
const attempts = 3;
const backoffMs = 100;
const timeoutMs = 50_000;

/**
 * Returns a function that adds the client to an invocation's event, or undefined if the environment names no node.
 * @type {(host: Host, env: NodeJS.ProcessEnv) => ((event: any, context: unknown) => unknown) | undefined}
 */
function withClient(host, env) {
	const url = env.AWS_ENDPOINT_URL_LAMBDA || env.AWS_ENDPOINT_URL;
	const { AWS_REGION: region, AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret, AWS_SESSION_TOKEN: token } = env;
	if (!url || !region || !id || !secret) {
		return undefined;
	}
	const endpoint = { url, region, id, secret, token };
	let fits = true;
	/** @type {ProxyHandler<Client>} */
	const watch = {
		// An SDK that wants more than the client has may fail this invocation, which Covey retries. It then uses its own client.
		get(client, name) {
			fits &&= typeof name === 'symbol' || name in client || name === 'then' || name === 'toJSON';
			return Reflect.get(client, name);
		},
	};
	return (event, context) => {
		if (!fits || typeof event?.DurableExecutionArn !== 'string') {
			return event;
		}
		return new DurableExecutionInvocationInputWithClient(event, new Proxy(new Client(host, endpoint, context), watch));
	};
}

// The SDK takes its client from an event whose class and tag have this name. To other code, it has only the event's fields.
class DurableExecutionInvocationInputWithClient {
	#client;

	/**
	 * @param {Fields} event
	 * @param {Client} client
	 */
	constructor(event, client) {
		Object.assign(this, event);
		this.#client = client;
	}

	get durableExecutionClient() {
		return this.#client;
	}

	get [Symbol.toStringTag]() {
		return 'DurableExecutionInvocationInputWithClient';
	}
}

// Client implements the SDK's DurableExecutionClient.
class Client {
	/**
	 * @param {Host} host
	 * @param {Endpoint} endpoint
	 * @param {unknown} context
	 */
	constructor(host, endpoint, context) {
		this.host = host;
		this.endpoint = endpoint;
		this.context = context;
	}

	/** @type {(request: Fields) => Promise<Fields>} */
	async checkpoint({ DurableExecutionArn: arn, ...request }) {
		request.ClientToken ??= randomUUID(); // With it, a repetition is harmless.
		const body = Buffer.from(JSON.stringify(request));
		let reply;
		try {
			reply = (await this.host.ask(this.context, 'checkpoint', arn, body, { contentType: '', attributes: [['user-agent', agent]] })).body;
		} catch {
			// The API takes larger requests, and has the errors by which the SDK decides between a retry and a failure.
			reply = await callLambda(this.endpoint, 'POST', `${encodeURIComponent(arn)}/checkpoint`, {}, body);
		}
		const response = JSON.parse(reply.toString());
		convertTimes(response.NewExecutionState);
		return response;
	}

	/** @type {(request: Fields) => Promise<Fields>} */
	async getExecutionState({ DurableExecutionArn: arn, ...query }) {
		const reply = await callLambda(this.endpoint, 'GET', `${encodeURIComponent(arn)}/state`, query, Buffer.alloc(0));
		return convertTimes(JSON.parse(reply.toString()));
	}

	/** @type {(request: Fields) => Promise<void>} */
	async pauseExecution({ DurableExecutionArn: arn, ...request }) {
		await callLambda(this.endpoint, 'POST', `${encodeURIComponent(arn)}/pause`, {}, Buffer.from(JSON.stringify(request)));
	}
}

/**
 * Turns the seconds in a page of operations into dates.
 * @type {(page: Fields) => Fields}
 */
function convertTimes(page) {
	for (const operation of page.Operations) {
		for (const fields of [operation, operation.StepDetails, operation.WaitDetails]) {
			for (const name in fields) {
				if (name.endsWith('Timestamp')) {
					fields[name] = new Date(Math.round(fields[name] * 1000));
				}
			}
		}
	}
	return page;
}

/**
 * Sends a request about an execution, with the retries and the errors of AWS's client. That client itself is
 * out of reach if the function is a bundle.
 * @type {(endpoint: Endpoint, method: string, resource: string, query: Fields, body: Buffer) => Promise<Buffer>}
 */
async function callLambda(endpoint, method, resource, query, body) {
	const url = new URL(`/2025-12-01/durable-executions/${resource}`, endpoint.url);
	url.search = Object.keys(query).filter((name) => query[name] !== undefined).sort().map((name) => `${name}=${encodeURIComponent(query[name])}`).join('&');
	for (let attempt = 1; ; attempt++) {
		try {
			return await exchange(url, method, { ...sign(endpoint, method, url, body), 'user-agent': agent, 'content-type': 'application/json' }, body);
		} catch (err) {
			const status = /** @type {Fields} */ (err).$metadata?.httpStatusCode ?? 500;
			if (attempt === attempts || (status < 500 && status !== 429)) {
				throw err;
			}
		}
		await sleep(Math.random() * backoffMs * 2 ** attempt);
	}
}

/** @type {(url: URL, method: string, headers: Fields, body: Buffer) => Promise<Buffer>} */
async function exchange(url, method, headers, body) {
	const { request } = url.protocol === 'https:' ? require('node:https') : require('node:http');
	/** @type {import('node:http').IncomingMessage} */
	const response = await new Promise((resolve, reject) => {
		request(url, { method, headers, agent: false, signal: AbortSignal.timeout(timeoutMs) }, resolve).on('error', reject).end(body);
	});
	const reply = Buffer.concat(await response.toArray());
	if (response.statusCode === 200 || response.statusCode === 202) {
		return reply;
	}
	const name = response.headers['x-amzn-errortype'];
	const message = name ? JSON.parse(reply.toString()).message : response.statusMessage;
	throw Object.assign(new Error(message), { name: name ?? 'Unknown', $metadata: { httpStatusCode: response.statusCode, requestId: response.headers['x-amzn-requestid'] } });
}

/**
 * Returns the headers of Signature Version 4.
 * @type {(endpoint: Endpoint, method: string, url: URL, body: Buffer) => Fields}
 */
function sign({ region, id, secret, token }, method, url, body) {
	const hash = (/** @type {string | Buffer} */ data) => createHash('sha256').update(data).digest('hex');
	const mac = (/** @type {Buffer} */ key, /** @type {string} */ text) => createHmac('sha256', key).update(text).digest();
	const time = new Date().toISOString().replace(/[-:]|\.\d+/g, '');
	const headers = { host: url.host, 'x-amz-date': time, ...(token && { 'x-amz-security-token': token }) };
	const names = Object.keys(headers).join(';');
	const lines = Object.entries(headers).map(([name, value]) => `${name}:${value}\n`).join('');
	const canonical = [method, url.pathname.replaceAll('%', '%25'), url.search.slice(1), lines, names, hash(body)].join('\n');
	const scope = [time.slice(0, 8), region, 'lambda', 'aws4_request'];
	const key = scope.reduce(mac, Buffer.from(`AWS4${secret}`));
	const signature = mac(key, ['AWS4-HMAC-SHA256', time, scope.join('/'), hash(canonical)].join('\n')).toString('hex');
	return { ...headers, authorization: `AWS4-HMAC-SHA256 Credential=${id}/${scope.join('/')}, SignedHeaders=${names}, Signature=${signature}` };
}

module.exports = { withClient };
