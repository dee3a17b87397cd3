// Queues a build for each push to the default branch. Covey has already verified the
// webhook's signature.
import { queue } from 'covey';

export const handler = async ({ headers, body, isBase64Encoded }) => {
	const event = headers['x-github-event'];
	const { ref, after, repository } = JSON.parse(isBase64Encoded ? Buffer.from(body, 'base64') : body);
	if (event !== 'push' || ref !== `refs/heads/${repository.default_branch}`) {
		return { statusCode: 200, body: 'nothing to do\n' };
	}
	const id = await queue('builds').send({ repository: repository.full_name, commit: after }, {
		key: repository.full_name, dedup: headers['x-github-delivery'],
	});
	return { statusCode: 202, body: `build ${id}\n` };
};
