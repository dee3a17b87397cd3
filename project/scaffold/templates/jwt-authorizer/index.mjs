// An authorizer for routes with `authorizerType: jwt`. It accepts a token that JWT_ISSUER has signed
// for one of JWT_AUDIENCE and that has not expired, and hands its claims to the route's function.
import { createLocalJWKSet, createRemoteJWKSet, errors, jwtVerify } from 'jose';

const issuer = required('JWT_ISSUER');
const audiences = required('JWT_AUDIENCE').split(',').map((name) => name.trim());
// With a shared secret, anyone who can verify a token could also make one.
const algorithms = ['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512', 'ES256', 'ES384', 'ES512', 'EdDSA', 'Ed25519'];

let keys;

export async function handler(event) {
	keys ??= await findKeys();
	const token = event.authorizationToken.replace(/^Bearer +/i, '');
	let claims;
	try {
		await jwtVerify(token, keys, { issuer, algorithms, requiredClaims: ['exp'] });
		claims = exactClaims(token);
	} catch (error) {
		if (isOutage(error)) throw error;
		return refuse(error.message);
	}
	// Like API Gateway, fall back on client_id. Cognito's access tokens have no audience.
	if (![claims.aud ?? claims.client_id].flat().some((name) => audiences.includes(name))) {
		return refuse('the token is for another audience');
	}
	const scopes = claims.scope ?? claims.scp ?? null;
	return { isAuthorized: true, context: { claims, scopes: typeof scopes === 'string' ? scopes.split(' ') : scopes } };
}

// exactClaims keeps an integer that JavaScript would round as a string, or two users could become one.
function exactClaims(token) {
	const text = Buffer.from(token.split('.')[1], 'base64url').toString();
	const tooLong = (value) => /^-?\d+$/.test(value) && !Number.isSafeInteger(Number(value));
	return JSON.parse(text.replace(/"(?:[^"\\]|\\.)*"|[-\d][-+.\deE]*/g, (value) => (tooLong(value) ? `"${value}"` : value)));
}

// refuse makes the route answer with status 401.
function refuse(reason) {
	console.log('refused a token:', reason);
	return { errorMessage: 'Unauthorized' };
}

// isOutage reports whether the issuer's keys could not be had, which is no fault of the token.
function isOutage(error) {
	const unanswered = error instanceof errors.JWKSTimeout || error instanceof errors.JWKSInvalid;
	return unanswered || error.code === errors.JOSEError.code || !(error instanceof errors.JOSEError);
}

// findKeys prefers keys that are given, and otherwise asks the issuer where it has them.
async function findKeys() {
	if (process.env.JWT_JWKS) return createLocalJWKSet(JSON.parse(process.env.JWT_JWKS));
	if (process.env.JWT_JWKS_URL) return createRemoteJWKSet(new URL(process.env.JWT_JWKS_URL));
	const url = issuer.replace(/\/$/, '') + '/.well-known/openid-configuration';
	const response = await fetch(url, { signal: AbortSignal.timeout(5000) });
	if (!response.ok) throw new Error(`${url} answered with ${response.status}; set JWT_JWKS_URL`);
	return createRemoteJWKSet(new URL((await response.json()).jwks_uri));
}

function required(name) {
	if (!process.env[name]) throw new Error(`set the variable ${name} in covey.yaml`);
	return process.env[name];
}
