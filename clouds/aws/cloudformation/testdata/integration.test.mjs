// Runs the function of an integration against a server on loopback.
import assert from 'node:assert';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import test from 'node:test';

import { Exchange } from './exchange.mjs';

console.error = () => {};

const server = createServer(async (request, response) => {
	const body = await text(request);
	if (request.url === '/hang') return;
	if (request.url === '/cut') return response.write('half', () => response.destroy());
	if (request.url === '/huge') return response.end(Buffer.alloc(5 << 20));
	if (request.url === '/moved') return response.writeHead(302, { location: '/elsewhere', 'set-cookie': ['a=1', 'b=2'] }).end();
	response.writeHead(Number(request.headers['x-status'] ?? 200), { etag: 'v1' });
	response.end(JSON.stringify({ method: request.method, url: request.url, headers: request.headers, body }));
});
await once(server.listen(0, '127.0.0.1'), 'listening');
server.unref();
const origin = `http://127.0.0.1:${server.address().port}`;

let loaded = 0;

// call loads the function with an integration, and gives it a request.
async function call(integration, event = {}, path = '/') {
	process.env.INTEGRATION = `${++loaded}.json`;
	process.env.INTEGRATION_URI = origin + path;
	const defaults = { type: 'http', timeoutMs: 60000, passthrough: 'when_no_match', responses: [{ status: 200 }] };
	writeFileSync(new URL(process.env.INTEGRATION, import.meta.url), JSON.stringify({ ...defaults, ...integration }));
	const { handler } = await import(`./index.mjs?${loaded}`);
	const answer = await handler({ httpMethod: 'POST', requestContext: {}, ...event });
	const body = Buffer.from(answer.body, answer.isBase64Encoded ? 'base64' : 'utf8').toString();
	return { status: answer.statusCode, headers: answer.multiValueHeaders, body, seen: () => JSON.parse(body) };
}

const order = { id: 7, note: `it's "$context.requestId" #set($a = 1)`, size: 'big', tags: ['a', 'b'], 'ship-to': { city: 'Oslo' }, empty: '', none: null };
const event = { body: JSON.stringify(order), headers: { 'X-Who': 'ann' }, pathParameters: { id: '3' }, requestContext: { requestId: 'r1' } };

for (const [template, want] of [
	[`$input.path('$.id') $input.json('$.tags') $input.path('$.ship-to.city')`, '7 ["a","b"] Oslo'],
	[`$input.params('id') $input.params('x-who') $input.params().header.get('X-Who') $context.requestId`, '3 ann ann r1'],
	[`[$missing$input.path('$.missing')$input.params('missing')$input.path('$').none]`, '[]'],
	[`#foreach($t in $input.path('$.tags'))$t#if($foreach.hasNext),#end#end`, 'a,b'],
	[`#set($n = "$input.path('$.note')")$n`, order.note], // a request is never a template
	[String.raw`"$util.escapeJavaScript($input.path('$.note')).replaceAll("\\'","'")"`, JSON.stringify(order.note)],
	[`$input.path('$').size() $input.path('$').keySet().size() $input.path('$.size').length()`, '7 7 3'],
	[`#if($input.path('$.size').matches("b.*") && $input.path('$.tags').contains("b"))yes#end`, 'yes'],
	[`$util.urlEncode("a b&") $util.base64Decode($util.base64Encode("é")) $util.parseJson('{"a":1}').a`, 'a+b%26 é 1'],
	[`$input.json('$.none') $input.path('$.tags') $input.path('$.ship-to') $input.json('$.missing[*]')`, 'null ["a","b"] {city=Oslo} []'],
	[`#set($r = $input.path('$'))#if($r.empty)a#end#if($r.none)b#end#if($r.tags == "a,b")c#end#if(0 != "" && $r.id == "7")d#end`, 'ad'],
	[`#set($whole = 7 / 2)#set($half = 7 / 2.0)$whole $half`, '3 3.5'],
	[`#foreach($i in [1..2])#foreach($v in $input.path('$.ship-to'))$v#end#if($foreach.hasNext()),#end#end`, 'Oslo,Oslo'],
	[`#set($m = {})$m.put("__proto__", 1)$m.toString() $m #set($s = "a,b,c")$s.split(",", 2) $s.matches("(?i)A.*")`, '{__proto__=1} {__proto__=1} ["a","b,c"] true'],
	[`#foreach($a in [1..3])#if($a == 2)#break#end#foreach($b in [2..1])$foreach.parent.count$b,#end#end.`, '12,11,.'],
	[`#set($r = $input.path('$'))#if($r.none < 5 || $r.empty < 5)a#end#set($x = "v" + $r.missing + 2.0)$x$r.valueOf`, 'v2.0'],
	[`#set($p = 10.50)#set($x = $p * 2 / 4)#set($y = 1 / 0)#set($z = -1 * $x + 1)$x $y $z`, '5.25  -4.25'],
]) {
	test(`renders ${template}`, () => {
		const exchange = new Exchange(event);
		assert.strictEqual(exchange.render(template, exchange.body), want);
	});
}

function rendered(template, body) {
	return new Exchange({}).render(template, Buffer.from(body));
}

test('changes no number and no byte', () => {
	const body = '{"id":1234567890123456789,"price":10.0,"text":"10.0 \\" 1.0"}';
	assert.strictEqual(rendered(`$input.json('$') $input.path('$.id')`, body), body + ' 1234567890123456789');
	const ids = '[1234567890123456789, 1234567890123456788]';
	assert.strictEqual(rendered(`#set($l = $input.path('$'))#if($l[0] == $l[1])same#end#set($n = $l[0] + 1)$n`, ids), '1234567890123456790');
	assert.strictEqual(rendered('$input.body', [0xff, 0]), '/wA=');
});

test('a template fails if it is too much work, or would mean something else', () => {
	assert.throws(() => rendered(`#foreach($i in $input.path('$'))#end`, JSON.stringify(Array(1001).fill(0))), /the limit is 1000/);
	assert.throws(() => rendered(`#set($n = $input.path('$'))#set($all = [1..$n])`, '1e12'), /the limit is 1000/);
	assert.strictEqual(rendered(`#set($n = $input.path('$'))#set($all = [$n..$n])$all`, '1e17'), '[]');
	assert.throws(() => rendered('#foreach($i in [1..1000])$input.body#end', 'a'.repeat(1 << 20)), /more than/);
	assert.throws(() => rendered('#foreach($i in [1..1000]) '.repeat(4) + '#end'.repeat(4), ''), /more than a second/);
	assert.throws(() => rendered(String.raw`$input.body.replaceAll('\p{Cntrl}', '')`, 'a'), /lacks some of the syntax/);
	assert.throws(() => rendered('$input.body.hashCode()', 'a'), /hashCode is not supported/);
	assert.throws(() => rendered('#if(true)a#stop#end b', ''), /#stop is not supported/);
	assert.throws(() => rendered('#late()#macro(late)a#end', ''), /#late is not defined/);
	assert.throws(() => rendered(`$input.path('$[-1]')`, '[1]'), /negative index/);
	assert.throws(() => rendered(`$input.path('$.length()')`, '[1]'), /or a function/);
	assert.strictEqual(rendered(`#macro(early)a#end#early()$input.path('$').trim()$missing.hashCode()`, '1'), 'a');
});

test('a body cannot choose another queue', async () => {
	Object.assign(process.env, { AWS_ENDPOINT_URL: origin, AWS_ACCESS_KEY_ID: 'a', AWS_SECRET_ACCESS_KEY: 'b', AWS_REGION: 'us-east-1' });
	const parameters = { 'integration.request.header.Content-Type': "'application/x-www-form-urlencoded'", 'integration.request.header.Accept': "'*/*'" };
	const templates = { 'application/json': 'Action=SendMessage&MessageBody=$input.body' };
	const answer = await call({ type: 'aws', service: 'sqs', path: '1/jobs', parameters, templates }, { body: 'a&QueueUrl=other' });
	assert.deepStrictEqual(new URLSearchParams(answer.seen().body).getAll('QueueUrl'), [origin + '/1/jobs']);
});

test('a value cannot end a string of an HTTP API', () => {
	const exchange = new Exchange({ headers: { a: '","b":"forged' } });
	assert.deepStrictEqual(JSON.parse(exchange.interpolate('{"a": "${request.header.a}"}')), { a: '","b":"forged' });
});

test('passes on only what is mapped', async () => {
	const parameters = { 'integration.request.header.who': 'method.request.header.x-who', 'integration.request.querystring.v': "'1'" };
	const templates = { 'application/json': '#set($context.requestOverride.header.extra = "yes")$input.path("$.id")' };
	const { url, headers, body } = (await call({ parameters, templates }, { ...event, queryStringParameters: { q: 'a' } })).seen();
	assert.deepStrictEqual([url, headers.who, headers['x-who'], headers.extra, body], ['/?v=1', 'ann', undefined, 'yes', '7']);
});

test('a body without a template passes only if the integration says so', async () => {
	const plain = { headers: { 'Content-Type': 'text/plain' }, body: 'raw' };
	const templates = { 'application/json': '{}' };
	assert.strictEqual((await call({ templates }, plain)).seen().body, 'raw');
	assert.strictEqual((await call({ passthrough: 'when_no_templates' }, plain)).seen().body, 'raw');
	assert.strictEqual((await call({ passthrough: 'when_no_templates', templates }, plain)).status, 415);
	assert.strictEqual((await call({ passthrough: 'never' }, plain)).status, 415);
});

test('a body that is not JSON gets an error without the template', async () => {
	const answer = await call({ templates: { 'application/json': "$input.json('$.a')" } }, { body: '{bad' });
	assert.deepStrictEqual([answer.status, answer.seen()], [400, { message: 'Could not parse request body into json' }]);
});

test('a parameter stays in its place in the path', async () => {
	const withKey = (resource, key, uri = '/public/{key}') => call({ type: 'http_proxy' }, { resource, pathParameters: { key } }, uri);
	assert.strictEqual((await withKey('/{key+}', 'a/b?c#%2e%2e\\')).seen().url, '/public/a/b%3Fc%23%252e%252e%5C');
	assert.strictEqual((await withKey('/{key}', 'a/secrets')).seen().url, '/public/a%2Fsecrets');
	assert.strictEqual((await withKey('/{key+}', 'a/../../admin')).status, 400);
	assert.strictEqual((await withKey('/{key}', undefined)).status, 400);
	assert.strictEqual((await withKey('/{key+}', '/admin', '{key}/public')).status, 400);
	assert.strictEqual((await call({ type: 'http_proxy' }, { requestContext: { resourceId: '$default' }, path: '/a%2Fb/c' }, '/v1')).seen().url, '/v1/a%2Fb/c');
});

test('selects and maps the response', async () => {
	const integration = {
		parameters: { 'integration.request.header.x-status': 'method.request.header.status' },
		responses: [{ pattern: '4\\d\\d', status: 400, parameters: { 'method.response.header.Tag': 'integration.response.header.ETag' } }],
	};
	const answer = await call(integration, { headers: { status: '404' } });
	assert.deepStrictEqual([answer.status, answer.headers.tag, answer.headers.etag], [400, ['v1'], undefined]);
	assert.strictEqual((await call(integration)).status, 500);
});

test('a mock answers by its templates', async () => {
	const responses = [{ status: 200 }, { pattern: '418', status: 400, templates: { 'text/plain': '#set($context.responseOverride.status = 402)tea' } }];
	const answer = await call({ type: 'mock', templates: { 'application/json': '{statusCode: 418}' }, responses });
	assert.deepStrictEqual([answer.status, answer.headers['content-type'], answer.body], [402, ['text/plain'], 'tea']);
});

test('a proxy follows no redirect', async () => {
	const answer = await call({ type: 'http_proxy' }, {}, '/moved');
	assert.deepStrictEqual([answer.status, answer.headers['set-cookie']], [302, ['a=1', 'b=2']]);
});

test('a server that hangs, breaks off or sends too much gives an error', async () => {
	assert.strictEqual((await call({ timeoutMs: 50 }, {}, '/hang')).status, 504);
	assert.strictEqual((await call({}, {}, '/cut')).status, 500);
	assert.strictEqual((await call({}, {}, '/huge')).status, 500);
	server.closeAllConnections();
});
