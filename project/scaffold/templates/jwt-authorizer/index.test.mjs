import assert from 'node:assert';
import test from 'node:test';

import { CompactSign, SignJWT, UnsecuredJWT, exportJWK, generateKeyPair } from 'jose';

const { privateKey, publicKey } = await generateKeyPair('ES256');
process.env.JWT_ISSUER = 'https://login.example.com';
process.env.JWT_AUDIENCE = 'shop';
process.env.JWT_JWKS = JSON.stringify({ keys: [await exportJWK(publicKey)] });
const { handler } = await import('./index.mjs');

const good = { iss: process.env.JWT_ISSUER, aud: 'shop', sub: 'ann', scope: 'read write', exp: Math.floor(Date.now() / 1000) + 600 };
const sign = (claims, key = privateKey) => new SignJWT({ ...good, ...claims }).setProtectedHeader({ alg: 'ES256' }).sign(key);

test('passes on the claims of a good token', async () => {
	const answer = await handler({ authorizationToken: 'Bearer ' + (await sign({})) });
	assert.deepStrictEqual(answer, { isAuthorized: true, context: { claims: good, scopes: ['read', 'write'] } });
});

test('keeps every digit of a long number', async () => {
	const payload = JSON.stringify(good).replace('{', '{"id":1152921504606846977,"text":"1152921504606846977",');
	const token = await new CompactSign(Buffer.from(payload)).setProtectedHeader({ alg: 'ES256' }).sign(privateKey);
	const answer = await handler({ authorizationToken: token });
	assert.deepStrictEqual(answer.context.claims, { ...good, id: '1152921504606846977', text: '1152921504606846977' });
});

const bad = {
	'has expired': await sign({ exp: 1 }),
	'never expires': await sign({ exp: undefined }),
	'is for another audience': await sign({ aud: 'office', client_id: 'shop' }),
	'is from another issuer': await sign({ iss: 'https://evil.example.com' }),
	'has another key': await sign({}, (await generateKeyPair('ES256')).privateKey),
	'is unsigned': new UnsecuredJWT(good).encode(),
	'is nonsense': 'nonsense',
};
for (const [fault, token] of Object.entries(bad)) {
	test(`refuses a token that ${fault}`, async () => {
		assert.deepStrictEqual(await handler({ authorizationToken: token }), { errorMessage: 'Unauthorized' });
	});
}
