// The worker of a function app for Node.js. It provides the module @azure/functions-core, through which Microsoft's
// library registers the functions. The library converts all values. worker.go describes the messages.
'use strict';

const fs = require('node:fs');
const Module = require('node:module');
const net = require('node:net');
const path = require('node:path');
const { pathToFileURL } = require('node:url');

const levels = ['trace', 'debug', 'information', 'warning', 'error', 'critical', 'none'];
const levelNames = { information: 'info', warning: 'warn', critical: 'error' };

const functions = new Map(); // by name: { metadata, callback }
const hooks = { appStart: [], appTerminate: [], preInvocation: [], postInvocation: [], log: [] };
const appHookData = {};
const lifetimeHookData = {};
let model, entryFile, lowestLevel, loaded = false;

class Disposable {
	#undo;
	constructor(undo) { this.#undo = undo; }
	static from(...all) { return new Disposable(() => all.forEach((one) => one?.dispose())); }
	dispose() {
		this.#undo?.();
		this.#undo = undefined;
	}
}

const core = {
	version: '3.12.0',
	hostVersion: '4.1044.0',
	Disposable,
	setProgrammingModel(chosen) { model = chosen; },
	getProgrammingModel: () => model,
	log: (level, category, message) => log(level, category, message),
	registerHook(name, callback) {
		if (!Object.hasOwn(hooks, name)) throw Object.assign(new RangeError(`there is no hook ${name}`), { isAzureFunctionsSystemError: true });
		hooks[name].push(callback);
		return new Disposable(() => { hooks[name] = hooks[name].filter((other) => other !== callback); });
	},
	registerFunction(metadata, callback) {
		if (loaded) throw new Error(`the function ${metadata.name} is registered after the app has started`);
		if (functions.has(metadata.name)) throw new Error(`two functions have the name ${metadata.name}`);
		functions.set(metadata.name, { metadata: { ...metadata, directory: entryFile && path.dirname(entryFile) }, callback });
		return new Disposable(() => loaded || functions.delete(metadata.name));
	},
};

// The library may be bundled, or lie anywhere among the packages.
const plainRequire = Module.prototype.require;
Module.prototype.require = function (name) {
	return name === '@azure/functions-core' ? core : plainRequire.apply(this, arguments);
};

function log(level, category, message, call) {
	if (hooks.log.length > 0) {
		const context = hookContext(call?.hookData ?? lifetimeHookData, { category, invocationContext: call?.context }, { level, message });
		for (const hook of hooks.log) hook(context);
		({ level, message } = context);
	}
	if (levels.indexOf(level) < lowestLevel || level === 'none') return;
	const line = { '@level': levelNames[level] ?? level, '@message': message, request_id: call?.requestId || undefined, azure_function: call?.name };
	process.stderr.write(JSON.stringify(line) + '\n');
}

// hookContext returns the argument of a hook. A hook may replace the open properties, but not the fixed ones.
function hookContext(hookData, fixed, open) {
	for (const [name, value] of Object.entries({ ...fixed, hookData, appHookData })) {
		Object.defineProperty(open, name, {
			enumerable: true,
			get: () => value,
			set() { throw new TypeError(`Cannot assign to read only property '${name}'`); },
		});
	}
	return open;
}

async function runHooks(name, context) {
	for (const hook of hooks[name]) await hook(context);
	return context;
}

// glob returns the files that the field main of package.json names. It knows *, **, ? and {a,b}.
function glob(directory, pattern) {
	const choice = /^(.*)\{([^{}]*)\}(.*)$/.exec(pattern);
	if (choice) return [...new Set(choice[2].split(',').flatMap((one) => glob(directory, choice[1] + one + choice[3])))];
	const [first, ...rest] = pattern.split('/').filter((part) => part !== '');
	const kind = fs.statSync(directory, { throwIfNoEntry: false });
	if (first === undefined) return kind?.isFile() ? [directory] : [];
	if (!kind?.isDirectory()) return [];
	const below = (name, more = rest) => glob(path.join(directory, name), more.join('/'));
	if (!/[*?]/.test(first)) return below(first);
	const names = fs.readdirSync(directory).filter((name) => name[0] !== '.' && name !== 'node_modules').sort();
	if (first === '**') return [...below('.'), ...names.flatMap((name) => below(name, [first, ...rest]))];
	const matcher = new RegExp('^' + first.replace(/[.+^$()|[\]\\]/g, '\\$&').replaceAll('*', '.*').replaceAll('?', '.') + '$');
	return names.filter((name) => matcher.test(name)).flatMap((name) => below(name));
}

function importFile(file, manifest) {
	const isModule = file.endsWith('.mjs') || (manifest.type === 'module' && !file.endsWith('.cjs'));
	return isModule ? import(pathToFileURL(file).href) : require(file);
}

// useLegacyModel selects version 3 of the library, which Azure provides to functions with a function.json.
function useLegacyModel(directory) {
	for (const modules of ['.azure-worker/node_modules', 'node_modules']) {
		const library = path.join(directory, modules, '@azure/functions');
		if (fs.existsSync(library) && require(library + '/package.json').version.startsWith('3.')) return require(library).setup();
	}
}

async function loadLegacyFunction(directory, declared, manifest) {
	const folder = path.join(directory, declared.name);
	const scripts = fs.readdirSync(folder).filter((name) => /\.[cm]?js$/.test(name));
	const script = declared.scriptFile || (scripts.length === 1 ? scripts[0] : scripts.find((name) => /^(run|index)\./.test(name)));
	if (!script) throw new Error(`the function ${declared.name} has no index.js; set scriptFile in its function.json`);
	const exported = await importFile(path.resolve(folder, script), manifest);
	let callback = exported;
	if (typeof exported === 'object' && exported !== null) {
		const names = Object.keys(exported);
		callback = declared.entryPoint ? exported[declared.entryPoint] : names.length === 1 ? exported[names[0]] : exported.run ?? exported.index ?? exported.default;
	}
	if (typeof callback !== 'function') throw new Error(`${script} of the function ${declared.name} exports no handler; set entryPoint in its function.json`);
	const bindings = Object.fromEntries(declared.bindings.map((b) => [b.name, { ...b, direction: b.direction?.toLowerCase() ?? 'in' }]));
	functions.set(declared.name, { metadata: { name: declared.name, directory: folder, bindings }, callback: callback.bind(exported) });
}

async function load({ directory, functions: folders, logLevel }) {
	lowestLevel = levels.indexOf(logLevel);
	const manifestFile = path.join(directory, 'package.json');
	const manifest = fs.existsSync(manifestFile) ? require(manifestFile) : {};
	if (folders) useLegacyModel(directory);
	const files = manifest.main ? glob(directory, manifest.main) : [];
	if (files.length === 0 && !folders) throw new Error(`no file matches "main" in package.json (${manifest.main}), and no folder has a function.json`);
	for (entryFile of files) await importFile(entryFile, manifest);
	await runHooks('appStart', hookContext(lifetimeHookData, {}, { functionAppDirectory: directory }));
	loaded = true;
	const legacy = functions.size === 0 && Boolean(folders);
	if (legacy && !model) throw new Error('functions with a function.json need version 3 of @azure/functions; install it, or deploy without noInstall');
	for (const declared of legacy ? folders : []) await loadLegacyFunction(directory, declared, manifest);
	const capabilities = (await model?.getCapabilities?.({})) ?? {};
	const declare = ({ metadata }) => ({
		name: metadata.name,
		retry: metadata.retryOptions,
		bindings: Object.entries(metadata.bindings).map(([name, binding]) => ({ ...binding, name })),
	});
	return { legacy, functions: legacy ? folders : [...functions.values()].map(declare), streamPort: capabilities.HttpUri ? Number(new URL(capabilities.HttpUri).port) : 0 };
}

function decodeBytes(data) {
	if (data.bytes !== undefined) data.bytes = Buffer.from(data.bytes, 'base64');
	if (data.collectionBytes) data.collectionBytes.bytes = data.collectionBytes.bytes.map((one) => Buffer.from(one, 'base64'));
	if (data.http) decodeBytes(data.http.body);
}

function encodeData(data) {
	if (data?.bytes) return { bytes: Buffer.from(data.bytes.buffer, data.bytes.byteOffset, data.bytes.byteLength).toString('base64') };
	if (!data?.http) return data ?? {};
	const { statusCode, headers, cookies, body } = data.http;
	return { http: { statusCode, headers, cookies, body: encodeData(body) } };
}

async function invoke(request) {
	const { metadata, callback } = functions.get(request.function);
	for (const input of request.inputData) decodeBytes(input.data);
	request.traceContext = { traceParent: request.traceParent, attributes: {} };
	const call = { name: metadata.name, requestId: request.requestId, hookData: {} };
	const state = { invocationId: request.invocationId, request, metadata, log: (level, category, message) => log(level, category, message, call) };
	const invocation = await model.getInvocationModel(state);
	const { context, inputs } = await invocation.getArguments();
	call.context = context;
	// Building a hook's argument would slow down the calls of an app that has none.
	const phase = (name, open) => {
		state.state = name + 'Hooks';
		return hooks[name].length === 0 ? open : runHooks(name, hookContext(call.hookData, { invocationContext: context }, open));
	};
	const before = await phase('preInvocation', { inputs, functionCallback: callback });
	let outcome = { inputs: before.inputs, result: null, error: null };
	state.state = 'invocation';
	try {
		outcome.result = await invocation.invokeFunction(context, before.inputs, before.functionCallback);
	} catch (error) {
		outcome.error = error ?? new Error('the handler has thrown no value');
	}
	outcome = await phase('postInvocation', outcome);
	state.state = undefined;
	if (outcome.error !== null && outcome.error !== undefined) throw outcome.error;
	let response;
	try {
		response = await invocation.getResponse(context, outcome.result);
	} catch (error) {
		return { error: { type: 'BadResult', message: `the handler's result cannot be encoded: ${error?.message}` } };
	}
	const outputs = {};
	for (const { name, data } of response.outputData ?? []) outputs[name] = encodeData(data);
	if (response.returnValue && metadata.bindings.$return) outputs.$return = encodeData(response.returnValue);
	return { outputs };
}

const socket = net.connect(process.argv[2]);

async function answer(request) {
	const id = request.id ?? 0;
	let line;
	try {
		line = JSON.stringify({ id, ...(id === 0 ? await load(request) : request.function ? await invoke(request) : {}) });
	} catch (error) {
		line = JSON.stringify({ id, error: { type: String(error?.name ?? 'Error'), message: String(error?.message ?? error), stack: String(error?.stack ?? '') } });
	}
	if (socket.writableCorked === 0) { // replies that are ready together share a write
		socket.cork();
		process.nextTick(() => socket.uncork());
	}
	socket.write(line + '\n');
}

let partial = [];
socket.on('data', (chunk) => {
	for (let end; (end = chunk.indexOf(10)) >= 0; chunk = chunk.subarray(end + 1)) {
		const line = partial.length === 0 ? chunk.toString('utf8', 0, end) : Buffer.concat([...partial, chunk.subarray(0, end)]).toString();
		partial = [];
		answer(JSON.parse(line));
	}
	if (chunk.length > 0) partial.push(chunk);
});
socket.on('close', () => process.exit(1));

process.on('SIGTERM', async () => {
	await runHooks('appTerminate', hookContext(lifetimeHookData, {}, {}));
	process.exit(0);
});
