// tsc must accept this file, and so report an error wherever a comment expects one.
import { submit, submitAll, task } from 'covey';
import type { Client, Pool } from 'pg';
import type { PrismaClient } from './prisma/index.js';

declare const client: Client, pool: Pool, prisma: PrismaClient;
const ship = task('ship', async (order: number) => order);

await submit('ship', 1, { tx: client });
await submitAll('ship', [1], { tx: await pool.connect() });
export const ids: string[] = await prisma.$transaction(async (tx) => [await ship.submit(1, { tx }), ...await ship.submitAll([2], { tx })]);
// @ts-expect-error A pool has no transaction.
await ship.submit(1, { tx: pool });
// @ts-expect-error Neither has Prisma's own client.
await ship.submit(1, { tx: prisma });
