// A typical AWS Lambda function for a streaming function URL. It sends each part of a
// page as soon as it is rendered.
//
// Zip it with this file at the root and set the handler to index.handler. It runs on
// Lambda's nodejs18.x or later and on Covey's lambda runtime.

import { setTimeout as wait } from 'node:timers/promises';

const escape = (text) => String(text).replace(/[&<>"]/g, (c) => `&#${c.charCodeAt(0)};`);

// Simulates a slow data source, such as a database.
async function* sightings(count) {
  const birds = ['quail', 'wren', 'heron', 'kestrel'];
  for (let i = 0; i < count; i++) {
    await wait(1);
    yield { bird: birds[i % birds.length], number: i + 1 };
  }
}

export const handler = awslambda.streamifyResponse(async (event, responseStream, context) => {
  const query = event.queryStringParameters ?? {};
  const count = Number(query.count ?? 3);
  const wrong = !Number.isInteger(count) || count < 0 || count > 1000;
  const page = awslambda.HttpResponseStream.from(responseStream, {
    statusCode: wrong ? 400 : 200,
    headers: { 'content-type': 'text/html; charset=utf-8', 'x-request': context.awsRequestId },
  });
  if (wrong) {
    console.warn('count refused', query.count);
    page.end('<p>count is a number up to 1000</p>\n');
    return;
  }
  page.write(`<h1>${escape(query.title ?? 'Sightings')}</h1>\n<ol>\n`);
  for await (const { bird, number } of sightings(count)) {
    page.write(`<li value="${number}">${escape(bird)}</li>\n`);
  }
  page.end('</ol>\n');
});
