// Loads the function's handler, or its tasks.
'use strict';

const fs = require('node:fs');
const path = require('node:path');
const { pathToFileURL } = require('node:url');
const { CoveyError } = require('./covey/errors.js');
const shared = require('./covey/shared.js');
const { locate } = require('./sources.js');

const defaultHandler = 'index.handler';
// deepStack is enough stack frames to get past Node's loader to the user's code.
const deepStack = 40;
const extensions = ['.js', '.mjs', '.cjs'];

// load resolves a handler in the code directory. It has the form "file.export", "tasks" or "tasks:module,module".
async function load(code, handler) {
	const { stackTraceLimit } = Error;
	Error.stackTraceLimit = deepStack;
	try {
		return await (/^tasks(?::|$)/.test(handler) ? loadTasks(code, handler) : loadHandler(code, handler));
	} finally {
		if (Error.stackTraceLimit === deepStack) { // The function has not set it.
			Error.stackTraceLimit = stackTraceLimit;
		}
	}
}

async function loadHandler(code, handler) {
	const name = handler || defaultHandler;
	const { file, keys } = find(code, name);
	const { exports } = await loadModule(file, code);
	const named = keys.reduce((v, key) => v?.[key], exports);
	// A Workers module may be a proxy on which every name is a function, so test for it first.
	const worker = named ?? exports?.default;
	if (typeof named !== 'function' && typeof worker?.fetch === 'function' && (keys[0] === 'fetch' || !Object.hasOwn(worker, keys[0]))) {
		return require('./worker.js').handlerFor(worker);
	}
	const value = named ?? keys.reduce((v, key) => v?.[key], exports?.default);
	if (typeof value !== 'function') {
		const names = Object.keys(exports ?? {}).join(', ') || 'nothing';
		throw new CoveyError('HandlerNotFound', `${path.basename(file)} exports no function "${keys.join('.')}"; it exports ${names}`);
	}
	return value;
}

/**
 * Resolves to a handler that gives each call to its task. Its `declaredTasks` property holds the tasks' settings.
 * @type {(code: string, handler: string) => Promise<Function>}
 */
async function loadTasks(code, handler) {
	const files = (handler === 'tasks' ? [handler] : handler.slice('tasks:'.length).split(',')).map((name) => findTasks(code, name.trim()));
	const tasks = new Map();
	shared.host.declare = (task) => { // Every copy of the SDK calls this. The error's stack shows the second declaration.
		const { name } = task.settings;
		if (tasks.has(name)) {
			throw new CoveyError('DuplicateTask', `the task "${name}" is declared twice; give each task a name of its own`);
		}
		tasks.set(name, task);
	};
	for (const file of files) {
		await loadModule(file, code);
	}
	shared.host.declare = undefined;
	if (tasks.size === 0) {
		const names = files.map((file) => path.relative(code, file)).join(', ');
		throw new CoveyError('NoTasks', `no task is declared in ${names}; declare one with task(name, handler) from the package "covey"`);
	}
	const serve = (_, context) => {
		const task = tasks.get(context.task);
		if (task === undefined) {
			throw new CoveyError('UnknownTask', `the function has no task "${context.task}"; call one of ${[...tasks.keys()].join(', ')}`);
		}
		return task.run(context);
	};
	return Object.assign(serve, { raw: true, declaredTasks: Array.from(tasks.values(), (task) => task.settings) });
}

/** @type {(code: string, name: string) => string} */
function findTasks(code, name) {
	if (name === '' || !isInside(name)) {
		throw new CoveyError('BadHandler', `"${name}" is not a module of the function; the handler must have the form "tasks:module,module"`);
	}
	const file = findFile(code, name) ?? findFile(code, `${name}/index`);
	if (file === undefined) {
		throw new CoveyError('HandlerNotFound', `no file found for the tasks in "${name}"; tried ${name} and ${name}/index with ${extensions.join(', ')}`);
	}
	return file;
}

// loadModule wraps the exports, which may have a method named "then".
async function loadModule(file, code) {
	process.argv[1] = file;
	if (fs.existsSync(`${file}.map`)) {
		process.setSourceMapsEnabled(true);
	}
	try {
		if (!isModule(file, code)) {
			return { exports: require(file) };
		}
	} catch (err) {
		if (err?.code !== 'ERR_REQUIRE_ASYNC_MODULE') { // a module by its syntax, with top-level await
			throw err;
		}
	}
	return { exports: await importModule(file, code) };
}

async function importModule(file, code) {
	try {
		return await import(pathToFileURL(file).href);
	} catch (err) {
		if (err instanceof SyntaxError && err.stack.startsWith('SyntaxError')) {
			locate(err, code, file);
		}
		throw err;
	}
}

// find splits a handler name at the first dot of its last element and locates the file.
function find(code, name) {
	const slash = name.lastIndexOf('/') + 1;
	const dot = name.indexOf('.', slash);
	if (dot <= slash || dot === name.length - 1 || !isInside(name)) {
		throw new CoveyError('BadHandler', `the handler "${name}" does not have the form "file.export"`);
	}
	const file = findFile(code, name.slice(0, dot));
	if (file !== undefined) {
		return { file, keys: name.slice(dot + 1).split('.') };
	}
	const tried = extensions.map((e) => name.slice(0, dot) + e).join(', ');
	throw new CoveyError('HandlerNotFound', `no file found for the handler "${name}"; tried ${tried}`);
}

/** @type {(name: string) => boolean} */
const isInside = (name) => !path.isAbsolute(name) && !name.split('/').includes('..');

/** @type {(code: string, stem: string) => string | undefined} */
function findFile(code, stem) {
	return extensions.map((extension) => path.join(code, stem) + extension).find((file) => fs.statSync(file, { throwIfNoEntry: false })?.isFile());
}

// isModule reports whether Node treats the file as an ES module.
function isModule(file, code) {
	if (file.endsWith('.mjs')) {
		return true;
	}
	if (file.endsWith('.cjs')) {
		return false;
	}
	for (let dir = path.dirname(file); ; dir = path.dirname(dir)) {
		const description = path.join(dir, 'package.json');
		if (fs.existsSync(description)) {
			return JSON.parse(fs.readFileSync(description, 'utf8').trim()).type === 'module'; // trim drops a BOM
		}
		if (dir === code || dir === path.dirname(dir)) {
			return false;
		}
	}
}

module.exports = { load };
