// Transfers large objects with Covey's SDK.
const assert = require('node:assert/strict');
const zlib = require('node:zlib');
const photos = require('covey').bucket('photos');

exports.handler = async ([operation, source, target]) => {
	if (operation === 'copy') {
		return photos.put(target, await photos.open(source));
	}
	await photos.put('whole', (await photos.get(source)).value);
	const gzip = zlib.gzipSync((await photos.get('whole')).value, { level: 0 });
	const stale = await photos.open('whole');
	await photos.put('whole', 'replaced');
	await assert.rejects(photos.put('torn', stale), { type: 'Conflict' });
	return gzip.readUInt32LE(gzip.length - 8); // The CRC-32, which Node.js 18 has no function for.
};
