// Serves the static assets of a Cloudflare Worker from a folder of its code.
'use strict';

const fs = require('node:fs');
const path = require('node:path');

// Browsers insist on the type of these files, or cannot tell it from the content.
const types = {
	html: 'text/html; charset=utf-8', css: 'text/css; charset=utf-8', txt: 'text/plain; charset=utf-8',
	js: 'text/javascript; charset=utf-8', mjs: 'text/javascript; charset=utf-8',
	json: 'application/json', map: 'application/json', webmanifest: 'application/manifest+json',
	xml: 'application/xml', pdf: 'application/pdf', wasm: 'application/wasm',
	svg: 'image/svg+xml', png: 'image/png', jpg: 'image/jpeg', jpeg: 'image/jpeg', gif: 'image/gif',
	webp: 'image/webp', avif: 'image/avif', ico: 'image/x-icon',
	woff: 'font/woff', woff2: 'font/woff2', mp3: 'audio/mpeg', mp4: 'video/mp4', webm: 'video/webm',
};

// open takes the `assets` of Wrangler's file. It returns the binding, and `before`, which answers
// a request in place of the Worker or returns null.
function open(code, { directory, not_found_handling: notFound, run_worker_first: workerFirst }) {
	// A request can only select one of these, so no path leads out of the folder.
	const files = new Map(list(path.join(code, directory), '/'));
	const send = (name, status) => {
		if (!files.has(name)) {
			return null;
		}
		const headers = { 'content-type': types[path.extname(name).slice(1).toLowerCase()] ?? 'application/octet-stream' };
		return new Response(fs.readFileSync(files.get(name)), { status, headers });
	};
	const fileOf = (name) => [name, name + (name.endsWith('/') ? 'index.html' : '.html')].find((n) => files.has(n));
	const find = (name) => {
		if (!fileOf(name) && files.has(`${name}/index.html`)) { // Its relative links need the slash.
			return new Response(null, { status: 307, headers: { location: `./${encodeURIComponent(path.basename(name))}/` } });
		}
		return send(fileOf(name), 200);
	};
	const fallback = () => {
		if (notFound === 'single-page-application') {
			return send('/index.html', 200);
		}
		return notFound === '404-page' ? send('/404.html', 404) : null;
	};
	const isWorkers = matcher(workerFirst);
	return {
		binding: { fetch: async (input) => find(nameOf(input.url ?? input)) ?? fallback() ?? new Response(null, { status: 404 }) },
		before(request) {
			const name = nameOf(request.url);
			// The Worker may guard a page, which has two names.
			const guarded = [name, fileOf(name) ?? name, name.replace(/(?<=\/)index(\.html)?$|\.html$/, '')].some(isWorkers);
			if (guarded || !['GET', 'HEAD'].includes(request.method)) {
				return null;
			}
			const wantsPage = Array.isArray(workerFirst) || request.headers.get('sec-fetch-mode') === 'navigate';
			return find(name) ?? (wantsPage ? fallback() : null);
		},
	};
}

// list yields the URL path and the location of each file. It skips links, hidden files and Cloudflare's own.
function* list(dir, prefix) {
	for (const entry of fs.readdirSync(dir, { withFileTypes: true })) {
		if (/^(\.(?!well-known$)|_headers$|_redirects$|_worker\.js$)/.test(entry.name)) {
			continue;
		} else if (entry.isDirectory()) {
			yield* list(path.join(dir, entry.name), `${prefix}${entry.name}/`);
		} else if (entry.isFile()) {
			yield [prefix + entry.name, path.join(dir, entry.name)];
		}
	}
}

// nameOf returns a URL's decoded path. It leaves an invalid escape as it is.
function nameOf(url) {
	return require('node:querystring').unescape(new URL(url).pathname);
}

// matcher returns a test for run_worker_first: a boolean, or patterns with * of which those with ! are exceptions.
function matcher(patterns) {
	if (!Array.isArray(patterns)) {
		return () => patterns === true;
	}
	const compile = (pattern) => new RegExp(`^${pattern.replace(/[^\w*]/g, '\\$&').replaceAll('*', '.*')}$`, 's');
	const exceptions = patterns.filter((p) => p.startsWith('!')).map((p) => compile(p.slice(1)));
	const paths = patterns.map(compile);
	return (name) => paths.some((p) => p.test(name)) && !exceptions.some((p) => p.test(name));
}

module.exports = { open };
