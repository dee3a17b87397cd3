// tsc must accept this file, and so report an error wherever a comment expects one.
import * as v from 'valibot';
import { z } from 'zod';
import { queue, task, use } from 'covey';

type Image = { url: string; width?: number };

const resize = task('resize', { attempts: 5 }, async (image: Image, context) => ({ url: image.url, attempt: context.attempt, at: new Date() }));
const id: string = await resize.submit({ url: 'a' }, { group: 'acme' });
export const result: { url: string; attempt: number; at: string } = await resize.wait(id);
export const duplicate: boolean = (await resize.submit({ url: 'a' }, { receipt: true })).duplicate;
export const ids: string[] = await resize.submitAll([{ url: 'a' }], { each: (image) => ({ dedup: image.url }) });
// @ts-expect-error The field has another name.
await resize.submit({ address: 'a' });
// @ts-expect-error The input is missing.
await resize.submit();
// @ts-expect-error The field has another type.
await resize.submitAll([{ url: 1 }]);
// @ts-expect-error A date in a result arrives as a string.
(await resize.wait(id)).at.getTime();
// @ts-expect-error The setting has another name.
task('bad', { retries: 5 }, async () => {});

await resize.submit({ url: 'a' }, { unique: 'a', after: 'upload' });
// @ts-expect-error A message cannot be unique.
await queue('mail').send(1, { unique: 'a' });
task('total', (_: void, { after }) => after?.failed.toFixed());
await resize.schedule('logo', '0 6 * * *', { url: 'a' }, { zone: 'Europe/Berlin' });
// @ts-expect-error The field has another name.
await resize.schedule('logo', '0 6 * * *', { address: 'a' });
// @ts-expect-error A schedule has no delay.
await resize.schedule('logo', '0 6 * * *', { url: 'a' }, { delay: 1 });
for await (const { payload, next } of resize.schedules()) {
	payload.url.repeat(next?.getDay() ?? 0);
}

const tidy = task('tidy', async () => {});
export const nothing: null = await tidy.wait(await tidy.submit());
// @ts-expect-error It takes no input.
await tidy.submit(1);

const remind = task('remind', { schema: z.object({ at: z.date(), times: z.number().default(1) }) }, ({ at, times }) => at.getTime() * times);
export const product: number = await remind.wait(await remind.submit({ at: new Date() }));
// @ts-expect-error The schema wants a date.
await remind.submit({ at: 'today' });
// @ts-expect-error The handler disagrees with the schema.
task('bad', { schema: z.string() }, (n: number) => n);

const charge = task('charge', { schema: v.object({ cents: v.bigint() }) }, ({ cents }) => cents > 0n);
// @ts-expect-error The schema wants a BigInt.
await charge.submit({ cents: 1 });

use('tenant', {
	submit(submission, next) {
		submission.options.attributes.tenant = 'acme';
		return next();
	},
	run: ({ context }, next) => (context.attributes.tenant ? next() : Promise.resolve(null)),
});
