const pg = require('pg');
const Redis = require('ioredis');

exports.handler = async ({ op, to }) => {
  if (op === 'postgres') {
    const client = new pg.Client(`postgres://postgres:postgres@${to}`);
    await client.connect();
    const { rows } = await client.query("select 'qu' || 'ail' as bird");
    await client.end();
    return rows[0].bird;
  }
  if (op === 'redis') {
    const client = new Redis(`redis://${to}`, { retryStrategy: null });
    return client.echo('quail').finally(() => client.disconnect());
  }
  return (await fetch(`https://${to}`)).text();
};
