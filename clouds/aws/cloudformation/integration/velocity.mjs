// Runs the Velocity Template Language as API Gateway does: with the rules of Velocity 1.7, and Java's methods.
import { Compile, parse } from 'velocityjs';

import { ExactNumber, isMap, own, parseJSON, toJSON } from './json.mjs';

// A template runs on its caller's data and cannot be interrupted, so it has limits. The first is API Gateway's.
const maxIterations = 1000;
const maxCPUMicroseconds = 1e6;
const maxPrinted = 32 << 20;

const parsed = new Map();

export function render(template, variables) {
	if (!parsed.has(template)) parsed.set(template, refuseStop(parse(template)));
	const interpreter = new Interpreter(parsed.get(template), { escape: false, customMethodHandlers: [javaMethods] });
	return interpreter.render({ ...variables, util: { ...util } });
}

// refuseStop fails on #stop, which velocityjs takes for text.
function refuseStop(asts) {
	const text = asts.flat(Infinity).map((ast) => (typeof ast === 'string' ? ast : ' ')).join('');
	if (/#\{?stop\b/.test(text)) throw new Error('#stop is not supported; use #if and #else');
	return asts;
}

// Interpreter overrides the parts of velocityjs that follow JavaScript's rules.
class Interpreter extends Compile {
	#started = process.cpuUsage();

	// checked returns a text, unless the template has exceeded a limit.
	#checked(text) {
		if (process.cpuUsage(this.#started).user > maxCPUMicroseconds) throw new Error('a template has computed for more than a second');
		if (text.length > maxPrinted) throw new Error(`a template has written more than ${maxPrinted} characters`);
		return text;
	}

	renderAstList(asts = this.asts, contextId) {
		let text = super.renderAstList([], contextId);
		for (const ast of asts) {
			if (this.runState.break) break;
			text = this.#checked(text + super.renderAstList([ast], contextId));
		}
		return text;
	}

	getReferences(ast, isPrinted) {
		const value = super.getReferences(ast, false);
		return isPrinted ? print(value) : value;
	}

	// A map has nothing of JavaScript's prototype.
	getAttributes(property, base, ast) {
		const inherited = isMap(base) && property.type !== 'index' && property.id in Object.prototype && !Object.hasOwn(base, property.id);
		const isToString = property.type === 'method' && property.id === 'toString';
		return inherited && !isToString ? undefined : super.getAttributes(property, base, ast);
	}

	// velocityjs calls this for a missing method, and goes on. Velocity does so for a value of the wrong type, but a
	// method that no type has here may be one that Java has.
	_throw(ast, { id }, kind) {
		const known = id in String.prototype || Object.values(methods).some((type) => Object.hasOwn(type, id));
		if (kind === 'TypeError' && !known) throw new Error(`the method ${id} is not supported; rewrite the template without it`);
	}

	getMacro(ast, body) {
		if (!this.macrosStore[ast.id] && !this.macros[ast.id]) throw new Error(`the macro #${ast.id} is not defined before its use`);
		return super.getMacro(ast, body);
	}

	getLiteral(literal) {
		const value = super.getLiteral(literal);
		return literal.type === 'decimal' ? asDecimal(value) : value;
	}

	getArray(literal) {
		if (!literal.isRange) return super.getArray(literal);
		const [from, to] = literal.value.map((end) => Number(typeof end === 'object' ? this.getReferences(end) : end));
		if (!Number.isSafeInteger(from) || !Number.isSafeInteger(to)) return [];
		const length = Math.abs(to - from) + 1;
		checkIterations(length);
		return Array.from({ length }, (_, i) => from + i * Math.sign(to - from));
	}

	getExpression(ast) {
		if (ast.type !== 'math') return this.getLiteral(ast);
		const operand = (i) => this.getExpression(ast.expression[i]);
		switch (ast.operator) {
			case 'parenthesis':
				return operand(0);
			case 'minus':
				return calculate('-', 0, operand(0));
			case 'not':
				return !isTrue(operand(0));
			case '&&':
				return isTrue(operand(0)) && isTrue(operand(1));
			case '||':
				return isTrue(operand(0)) || isTrue(operand(1));
			case '==':
				return areEqual(operand(0), operand(1));
			case '!=':
				return !areEqual(operand(0), operand(1));
			default:
				return calculate(ast.operator, operand(0), operand(1));
		}
	}

	getBlockIf(block) {
		const not = (ast) => ({ type: 'math', operator: 'not', expression: [ast] });
		return super.getBlockIf(block.map((ast) => (ast.condition ? { ...ast, condition: not(not(ast.condition)) } : ast)));
	}

	getBlockEach([head, ...body]) {
		const from = this.getLiteral({ ...head.from, pos: head.pos });
		const items = isMap(from) || Array.isArray(from) ? Object.values(from) : [];
		checkIterations(items.length);
		const parent = this.getReferences({ type: 'references', id: 'foreach' });
		let text = '';
		for (const [index, item] of items.entries()) {
			const foreach = { index, count: index + 1, first: index === 0, last: index + 1 === items.length, hasNext: index + 1 < items.length };
			const scope = { [head.to]: item, foreach: { ...foreach, parent }, velocityCount: foreach.count, velocityHasNext: foreach.hasNext };
			text = this.#checked(text + this.eval(body, scope));
			if (this.runState.break) break;
		}
		this.runState.break = false;
		return text;
	}
}

function checkIterations(count) {
	if (count > maxIterations) throw new Error(`a template's loop or range has ${count} items; the limit is ${maxIterations}`);
}

// print writes a value as API Gateway does.
export function print(value) {
	if (Array.isArray(value)) return toJSON(value);
	if (isMap(value)) return `{${Object.entries(value).map(([key, item]) => `${key}=${print(item)}`).join(', ')}}`;
	return String(value ?? '');
}

function isTrue(value) {
	return value !== undefined && value !== null && value !== false;
}

function isNumber(value) {
	return typeof value === 'number' || value instanceof ExactNumber;
}

// areEqual compares values of different types by their text, so a missing one equals "".
function areEqual(a, b) {
	return isNumber(a) && isNumber(b) ? calculate('<=', a, b) && calculate('>=', a, b) : print(a) === print(b);
}

const operators = {
	'+': (a, b) => a + b, '-': (a, b) => a - b, '*': (a, b) => a * b, '/': (a, b) => a / b, '%': (a, b) => a % b,
	'<': (a, b) => a < b, '<=': (a, b) => a <= b, '>': (a, b) => a > b, '>=': (a, b) => a >= b,
};

// calculate applies an operator as Java does: exactly for whole numbers, and to no other type but for + on strings.
function calculate(operator, a, b) {
	if (operator === '+' && (typeof a === 'string' || typeof b === 'string')) return print(a) + print(b);
	if (!isNumber(a) || !isNumber(b) || ('/%'.includes(operator) && Number(b) === 0)) return undefined;
	const whole = [a, b].every((value) => /^-?\d{1,40}$/.test(print(value)));
	const result = whole ? operators[operator](BigInt(print(a)), BigInt(print(b))) : operators[operator](Number(a), Number(b));
	if (typeof result === 'boolean') return result;
	if (whole) return Number.isSafeInteger(Number(result)) ? Number(result) : new ExactNumber(String(result));
	return Number.isFinite(result) ? asDecimal(result) : undefined;
}

// asDecimal keeps a number such as 2.0 from becoming a whole one.
function asDecimal(number) {
	return Number.isInteger(number) ? new ExactNumber(number.toFixed(1)) : number;
}

// javaRegExp compiles a pattern of Java. It fails on syntax that would mean something else here.
export function javaRegExp(pattern, { whole = false, global = false } = {}) {
	const [, flags = '', source] = /^(?:\(\?([ims]+)\))?(.*)$/s.exec(pattern);
	if (/\\[pPQAzZGhHRX]|\[[^\]]*&&/.test(source.replaceAll('\\\\', ''))) throw new Error(`JavaScript lacks some of the syntax of ${pattern}; rewrite it`);
	return new RegExp(whole ? `(?<![^])(?:${source})(?![^])` : source, flags + (global ? 'g' : '') + (whole ? 'y' : ''));
}

const escapes = { '\b': '\\b', '\f': '\\f', '\n': '\\n', '\r': '\\r', '\t': '\\t', '"': '\\"', "'": "\\'", '\\': '\\\\', '/': '\\/' };

const util = {
	escapeJavaScript: (value) =>
		print(value).replace(/["'\\/]|[^ -\x7f]/g, (c) => escapes[c] ?? '\\u' + c.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0')),
	parseJson: (value) => parseJSON(print(value)),
	urlEncode: (value) => new URLSearchParams({ v: print(value) }).toString().slice('v='.length),
	urlDecode: (value) => decodeURIComponent(print(value).replaceAll('+', ' ')),
	base64Encode: (value) => Buffer.from(print(value)).toString('base64'),
	base64Decode: (value) => Buffer.from(print(value), 'base64').toString(),
};

// In a replacement, Java escapes with a backslash.
function replacement(text) {
	return text.replace(/\\(.)|\$0/gs, (_, c) => (c === undefined ? '$&' : c.replace('$', '$$$$')));
}

function split(text, pattern, limit = 0) {
	const parts = [];
	let start = 0;
	for (const match of text.matchAll(javaRegExp(pattern, { global: true }))) {
		if (parts.length + 1 === limit) break;
		if (match.index + match[0].length > 0) parts.push(text.slice(start, match.index));
		start = match.index + match[0].length;
	}
	parts.push(text.slice(start));
	while (text && limit === 0 && parts.at(-1) === '') parts.pop();
	return parts;
}

// These are the methods of Java that velocityjs lacks, or that it defines otherwise.
const methods = {
	any: { equals: areEqual, toString: print },
	number: { parseInt: (_, text) => Number.parseInt(text, 10) },
	string: {
		compareTo: (s, other) => Number(s > other) - Number(s < other),
		contains: (s, part) => s.includes(part),
		equalsIgnoreCase: (s, other) => s.toLowerCase() === print(other).toLowerCase(),
		isEmpty: (s) => s === '',
		length: (s) => s.length,
		matches: (s, pattern) => javaRegExp(pattern, { whole: true }).test(s),
		replace: (s, from, to) => s.replaceAll(from, () => to),
		replaceAll: (s, pattern, to) => s.replace(javaRegExp(pattern, { global: true }), replacement(to)),
		replaceFirst: (s, pattern, to) => s.replace(javaRegExp(pattern), replacement(to)),
		split,
	},
	list: {
		add: (list, item) => list.push(item) > 0,
		addAll: (list, items) => list.push(...items) > 0,
		contains: (list, item) => list.includes(item),
		count: (list) => list.length,
		isEmpty: (list) => list.length === 0,
	},
	object: {
		containsKey: (map, key) => Object.hasOwn(map, key),
		entrySet: (map) => Object.entries(map).map(([key, value]) => ({ key, value })),
		get: own,
		getOrDefault: (map, key, byDefault) => own(map, key) ?? byDefault,
		hasNext: (foreach) => foreach.hasNext,
		isEmpty: (map) => Object.keys(map).length === 0,
		keySet: (map) => Object.keys(map),
		put,
		putAll: (map, other) => Object.entries(other).forEach(([key, value]) => put(map, key, value)),
		size: (map) => Object.keys(map).length,
		values: (map) => Object.values(map),
	},
};

function put(map, key, value) {
	const previous = own(map, key);
	Object.defineProperty(map, key, { value, enumerable: true, writable: true, configurable: true });
	return previous;
}

function methodOf({ context, property }) {
	return own(methods[Array.isArray(context) ? 'list' : typeof context], property) ?? own(methods.any, property);
}

const javaMethods = {
	uid: 'java',
	match: (call) => methodOf(call) !== undefined,
	resolve: (call) => methodOf(call)(call.context, ...call.params),
};
