import { app, output } from '@azure/functions';

const queue = { queueName: 'greetings', connection: 'AzureWebJobsStorage' };
const greetings = output.storageQueue(queue);

export function greet(request, context) {
	const name = request.query.get('name') ?? 'world';
	context.extraOutputs.set(greetings, { name });
	return { body: `Hello, ${name}!\n` };
}

// With the level anonymous, anybody could call it.
app.get('greet', { authLevel: 'function', extraOutputs: [greetings], handler: greet });

app.storageQueue('record', { ...queue, handler: ({ name }, context) => context.log(`greeted ${name}`) });
