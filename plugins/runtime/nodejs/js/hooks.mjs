// Resolves the SDK on Node versions before 22.15. See provide.js.
let url;

export function initialize(data) {
	url = data;
}

export function resolve(specifier, context, next) {
	return specifier === 'covey' ? { url, format: 'module', shortCircuit: true } : next(specifier, context);
}
