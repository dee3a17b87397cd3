// An authorizer that admits a request whose header x-api-key holds one of the keys in API_KEYS.
import { createHash } from 'node:crypto';

// Comparing digests keeps the time of a lookup from revealing a key.
const digest = (key) => createHash('sha256').update(key).digest('hex');
const keys = new Set((process.env.API_KEYS ?? '').split(/[\s,]+/).filter(Boolean).map(digest));

export async function handler(event) {
	return { isAuthorized: keys.has(digest(event.authorizationToken)) };
}
