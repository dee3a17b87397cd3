const { App, Duration, Stack } = require('aws-cdk-lib/core');
const rest = require('aws-cdk-lib/aws-apigateway');
const http = require('aws-cdk-lib/aws-apigatewayv2');
const { HttpJwtAuthorizer } = require('aws-cdk-lib/aws-apigatewayv2-authorizers');
const { HttpLambdaIntegration } = require('aws-cdk-lib/aws-apigatewayv2-integrations');
const dynamodb = require('aws-cdk-lib/aws-dynamodb');
const events = require('aws-cdk-lib/aws-events');
const { LambdaFunction } = require('aws-cdk-lib/aws-events-targets');
const kinesis = require('aws-cdk-lib/aws-kinesis');
const lambda = require('aws-cdk-lib/aws-lambda');
const { LambdaDestination, SqsDestination } = require('aws-cdk-lib/aws-lambda-destinations');
const sources = require('aws-cdk-lib/aws-lambda-event-sources');
const s3 = require('aws-cdk-lib/aws-s3');
const sns = require('aws-cdk-lib/aws-sns');
const sqs = require('aws-cdk-lib/aws-sqs');

const stack = new Stack(new App(), 'Shop');
const partitionKey = { name: 'id', type: dynamodb.AttributeType.STRING };
const seen = new dynamodb.Table(stack, 'Seen', { partitionKey });
const items = new dynamodb.TableV2(stack, 'Items', { partitionKey, dynamoStream: dynamodb.StreamViewType.NEW_IMAGE });
const dead = new sqs.Queue(stack, 'Dead');
const jobs = new sqs.Queue(stack, 'Jobs', { deadLetterQueue: { queue: dead, maxReceiveCount: 2 }, enforceSSL: true });
const news = new sns.Topic(stack, 'News');
const bus = new events.EventBus(stack, 'Bus');
const files = new s3.Bucket(stack, 'Files');
const clicks = new kinesis.Stream(stack, 'Clicks', { encryption: kinesis.StreamEncryption.UNENCRYPTED });

function add(name, handler, more = {}) {
	const added = new lambda.Function(stack, name, {
		functionName: name,
		runtime: lambda.Runtime.PYTHON_3_11,
		code: lambda.Code.fromAsset('src'),
		handler,
		timeout: Duration.seconds(30),
		...more,
	});
	seen.grantWriteData(added);
	return added.addEnvironment('SEEN', seen.tableName);
}

const last = add('last', 'app.record', { events: [new sources.SqsEventSource(dead, { batchSize: 1 })] });
const task = add('task', 'app.work', { retryAttempts: 0, onSuccess: new LambdaDestination(last), onFailure: new SqsDestination(dead) });

const startingPosition = lambda.StartingPosition.TRIM_HORIZON;
const eggs = lambda.FilterCriteria.filter({ dynamodb: { NewImage: { kind: { S: lambda.FilterRule.isEqual('egg') } } } });
const worker = add('worker', 'app.work', {
	events: [
		new sources.SqsEventSource(jobs, { batchSize: 1 }),
		new sources.SnsEventSource(news),
		new sources.S3EventSource(files, { events: [s3.EventType.OBJECT_CREATED], filters: [{ suffix: '.txt' }] }),
		new sources.KinesisEventSource(clicks, { startingPosition }),
		new sources.DynamoEventSource(items, { startingPosition, filters: [eggs] }),
	],
});
const targets = [new LambdaFunction(worker)];
new events.Rule(stack, 'Orders', { eventBus: bus, eventPattern: { source: ['shop'], detailType: ['ordered'] }, targets });
new events.Rule(stack, 'Tick', { schedule: events.Schedule.rate(Duration.minutes(1)), targets });

const front = add('front', 'app.front', {
	environment: {
		QUEUE: jobs.queueUrl,
		TOPIC: news.topicArn,
		BUS: bus.eventBusName,
		BUCKET: files.bucketName,
		STREAM: clicks.streamName,
		TABLE: items.tableName,
		TASK: task.functionName,
	},
});
seen.grantReadData(front);
jobs.grantSendMessages(front);
news.grantPublish(front);
bus.grantPutEventsTo(front);
files.grantPut(front);
clicks.grantWrite(front);
items.grantWriteData(front);
task.grantInvoke(front);
const { root, deploymentStage } = new rest.LambdaRestApi(stack, 'Rest', { handler: front, proxy: false });
root.resourceForPath('/send/{to}').addMethod('POST');
root.resourceForPath('/seen').addMethod('GET');
root.resourceForPath('/partner/{to}').addMethod('POST', undefined, { apiKeyRequired: true });
new rest.UsagePlan(stack, 'Partners', { apiStages: [{ stage: deploymentStage }] }).addApiKey(new rest.ApiKey(stack, 'Partner'));

const web = add('web', 'app.record');
web.addFunctionUrl({ authType: lambda.FunctionUrlAuthType.NONE });
const api = new http.HttpApi(stack, 'Http');
const methods = [http.HttpMethod.POST];
api.addRoutes({ path: '/items/{id}', methods, integration: new HttpLambdaIntegration('Web', web) });
api.addRoutes({
	path: '/items/admin',
	methods,
	integration: new HttpLambdaIntegration('Guarded', add('guarded', 'app.record')),
	authorizer: new HttpJwtAuthorizer('login', 'https://login.example.com', { jwtAudience: ['shop'] }),
});
