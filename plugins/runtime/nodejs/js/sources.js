// Scans the function's source files.
'use strict';

const fs = require('node:fs');
const path = require('node:path');

const limit = 20;
const timeoutMs = 5000;

// sources yields the files that may be ES modules, skipping node_modules.
function* sources(dir) {
	for (const entry of fs.readdirSync(dir, { withFileTypes: true })) {
		const file = path.join(dir, entry.name);
		if (entry.isDirectory() && entry.name !== 'node_modules') {
			yield* sources(file);
		} else if (/\.m?js$/.test(entry.name)) {
			yield file;
		}
	}
}

// imports reports whether any of the function's own modules imports the named package.
function imports(code, name) {
	const statement = new RegExp(`(?:\\bfrom|\\bimport\\s*\\(?)\\s*['"]${name}['"]`);
	for (const file of sources(code)) {
		if (statement.test(fs.readFileSync(file, 'utf8'))) {
			return true;
		}
	}
	return false;
}

// locate adds the file and line to an ES module syntax error. Node prints them only
// when the error is fatal.
function locate(err, code, first) {
	let left = limit;
	for (const file of new Set([first, ...sources(code)])) {
		const { status, stderr } = require('node:child_process').spawnSync(process.execPath, ['--check', file], { encoding: 'utf8', timeout: timeoutMs });
		if (status !== 0 && stderr.startsWith(file)) {
			err.stack = `${stderr.split('\n\n')[0]}\n\n${err.stack}`;
			return;
		}
		if (--left === 0) {
			return;
		}
	}
}

module.exports = { imports, locate };
