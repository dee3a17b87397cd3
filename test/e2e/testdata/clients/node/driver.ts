// Performs the steps of the conformance suite with the npm package. See clients_test.go for the format.
// As a program it takes a mode: cluster or fake. As a module it has the functions `task` and `inside`, and declares the first as tasks too.
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import * as covey from 'covey';

type Fields = Record<string, unknown>;
type Step = { n: number; on?: string; name?: string; op: string; args?: unknown[]; options?: Fields };
type Task = {
	progress?: unknown; needs?: string; crash?: string; status?: number; headers?: number; sleep?: number; record?: string; attribute?: string; steps?: Step[];
	after?: boolean;
};
type Methods = Record<string, (...args: unknown[]) => unknown>;

export const task: covey.Handler<Task> = async (event, context) => {
	if (event.progress !== undefined) {
		await covey.progress(event.progress);
	}
	if (event.needs && !await covey.table('notes').get(event.needs)) {
		throw new covey.CoveyError('Missing', 'the item is missing', { final: true });
	}
	if (event.crash) {
		throw new TypeError(event.crash);
	}
	if (event.status) {
		context.setStatus(event.status);
	}
	for (let n = 0; event.headers && n < event.headers; n++) {
		context.setAttribute(`x-detail-${n}`, 'x'.repeat(60_000 / event.headers));
	}
	if (event.sleep) {
		await sleep(event.sleep * 1000, undefined, { signal: context.signal });
	}
	if (event.steps) {
		const outcomes = [];
		for (const step of event.steps) {
			outcomes.push(await inside(step));
		}
		return { group: context.group, outcomes };
	}
	if (event.record) {
		return covey.table('notes').put(`${event.record}/${context.requestId}`, 1);
	}
	if (event.after) {
		return context.after ?? null;
	}
	context.setContentType('application/json');
	return JSON.stringify(event.attribute ? context.attributes[event.attribute] : event);
};

const declared = covey.task('task', task);
covey.task('task-node', task);
const subjects = { ...covey, declared: () => declared };

const camel = (name: string) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());

function optionsOf(given: Fields): Fields {
	return Object.fromEntries(Object.entries(given).map(([name, value]) => {
		if (name === 'each') {
			return [name, (payload: Step) => optionsOf(payload.options ?? {})];
		}
		return [camel(name), ['delay', 'timeout'].includes(name) ? Number(value) * 1000 : value];
	}));
}

function plain(value: unknown): unknown {
	const item = value as covey.Item | undefined;
	if (typeof item?.text === 'function') {
		return { key: item.key, text: item.text(), revision: item.revision, type: item.contentType, attributes: item.attributes };
	}
	const schedule = value as covey.Schedule | undefined;
	if (schedule?.cron) {
		return { ...schedule, order_key: schedule.orderKey };
	}
	const status = value as covey.Status | undefined;
	return status?.waitReason ? { ...status, wait_reason: status.waitReason } : value ?? null;
}

export async function inside(step: Step): Promise<Fields> {
	if (step.op === 'together') {
		return { value: await Promise.all((step.args as Step[]).map(inside)) };
	}
	try {
		const options = optionsOf(step.options ?? {});
		const subject = step.on ? (subjects as unknown as Methods)[step.on](step.on === 'select' ? options : step.name) : covey;
		const value = await (subject as Methods)[camel(step.op)](...step.args ?? [], options);
		if (!['list', 'schedules'].includes(step.op)) {
			return { value: plain(value) };
		}
		const all = [];
		for await (const item of value as AsyncIterable<unknown>) {
			all.push(plain(item));
		}
		return { value: all };
	} catch (err) {
		if (err instanceof covey.CoveyError) {
			return { error: { type: err.type, message: err.message, platform: err.platform, ids: err.ids, notStarted: err.notStarted, retryId: err.retryId } };
		}
		return { error: { type: 'DriverFailed', message: String(err) } };
	}
}

const mode = process.argv[2];
if (mode === 'fake') {
	const functions: Record<string, covey.Handler> = process.env.CALLEE === 'task' ? {} : { task };
	covey.fakeCluster({ functions, sources: ['table/notes', 'bucket/files', 'queue/mail', 'queue/chores', 'topic/news'] });
}
if (mode === 'fake' || mode === 'cluster') {
	createInterface({ input: process.stdin }).on('line', async (line) => {
		const step: Step = JSON.parse(line);
		console.log(JSON.stringify({ n: step.n, ...await inside(step) }));
	});
}
