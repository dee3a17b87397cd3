// Makes the SDK available to functions that have not installed it.
'use strict';

const fs = require('node:fs');
const Module = require('node:module');
const path = require('node:path');
const { pathToFileURL } = require('node:url');
const { imports } = require('./sources.js');

const name = 'covey';
const note = 'imports-covey';

// provideToRequire appends the SDK to require's search path. own is the function's
// NODE_PATH, if any.
function provideToRequire(own) {
	process.env.NODE_PATH = own ? `${own}${path.delimiter}${__dirname}` : __dirname;
	Module._initPaths();
	if (own === undefined) {
		delete process.env.NODE_PATH;
	} else {
		process.env.NODE_PATH = own;
	}
}

// provideToImport makes the SDK importable. import ignores NODE_PATH, so this takes a
// resolve hook unless Node already finds the SDK. Before 22.15, hooks run in a separate
// thread that is slow to start, so the hook is registered only if the function needs
// it.
function provideToImport(code, cache) {
	if (found(path.resolve(code))) {
		return; // The sandbox mounts the SDK in a parent directory.
	}
	const url = pathToFileURL(path.join(__dirname, name, 'index.mjs')).href;
	if (Module.registerHooks) {
		Module.registerHooks({
			resolve: (specifier, context, next) => specifier === name && context.conditions?.includes('import')
				? { url, format: 'module', shortCircuit: true } : next(specifier, context),
		});
	} else if (Module.register && isImported(code, cache)) {
		Module.register(pathToFileURL(path.join(__dirname, 'hooks.mjs')).href, { data: url });
	}
}

// found reports whether Node's normal resolution finds the SDK from dir.
function found(dir) {
	const above = path.dirname(dir);
	return fs.existsSync(path.join(dir, 'node_modules', name)) || (above !== dir && found(above));
}

// noteImport caches whether the function imports the SDK, to save a scan on every
// start.
function noteImport(code, cache) {
	fs.writeFileSync(path.join(cache, note), String(imports(code, name)));
}

function isImported(code, cache) {
	const file = path.join(cache, note);
	return cache !== '' && fs.existsSync(file) ? fs.readFileSync(file, 'utf8') === 'true' : imports(code, name);
}

module.exports = { noteImport, provideToImport, provideToRequire };
