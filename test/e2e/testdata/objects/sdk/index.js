// An ordinary Lambda function that uses both generations of AWS's SDK.
const operations = {
	async send(...urls) {
		const { SQS } = require('@aws-sdk/client-sqs');
		for (const QueueUrl of urls) {
			await new SQS().sendMessage({ QueueUrl, MessageBody: QueueUrl });
		}
		return (await new SQS().getQueueUrl({ QueueName: 'jobs' })).QueueUrl;
	},
	// Version 2 ignores AWS_ENDPOINT_URL.
	async legacy() {
		const s3 = new (require('aws-sdk/clients/s3'))();
		await s3.putObject({ Bucket: 'photos', Key: 's3/old', Body: 'from v2' }).promise();
		const { S3 } = require('@aws-sdk/client-s3');
		return (await new S3().getObject({ Bucket: 'photos', Key: 's3/old' })).Body.transformToString();
	},
	// This client speaks only HTTP/2.
	async kinesis(endpoint) {
		const { Kinesis } = require('@aws-sdk/client-kinesis');
		return new Kinesis({ endpoint }).describeLimits({}).catch((err) => err.message);
	},
	async sign() {
		const { S3Client, GetObjectCommand, PutObjectCommand } = require('@aws-sdk/client-s3');
		const { getSignedUrl } = require('@aws-sdk/s3-request-presigner');
		const [s3, at] = [new S3Client(), { Bucket: 'photos', Key: 'js ü+.bin' }];
		return [{
			put: await getSignedUrl(s3, new PutObjectCommand(at)),
			get: await getSignedUrl(s3, new GetObjectCommand(at)),
			post: await require('@aws-sdk/s3-presigned-post').createPresignedPost(s3, at),
		}];
	},
	fetch: async (url) => (await fetch(url)).text(),
};

exports.handler = ([name, ...args]) => operations[name](...args);
