const { app } = require('@azure/functions');

app.get('hello', { authLevel: 'function', handler: () => ({ jsonBody: { ok: true } }) });
