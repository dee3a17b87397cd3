/// <reference types="node" />
import type { Readable } from 'node:stream';

/** Strings and bytes are sent unchanged. Other values are encoded as JSON. */
export type Payload = unknown;

/** A handler's result. An async iterable or a Readable is streamed. */
export type Answer = Payload | AsyncIterable<string | Uint8Array> | Readable;

/**
 * A function's handler. `event` is the parsed input: JSON if the content type says so or is missing ({} for an empty
 * input), a string for text, else a Buffer. `context.payload` has the bytes.
 */
export type Handler<E = any, A = Answer> = (event: E, context: Context) => A | Promise<A>;

/** A callback-style handler. It must declare three parameters. */
export type CallbackHandler<E = any> = (event: E, context: Context, callback: (error?: unknown, answer?: Answer) => void) => void;

export interface InvokeOptions {
	/** The content type of the payload; derived from it by default. */
	contentType?: string;
	/** Stops waiting for the call. By default, `context.invoke` stops when its own call is cancelled or times out. */
	signal?: AbortSignal;
	/** Resolve to a Buffer regardless of the response's content type. */
	raw?: boolean;
	/** Rejects with "Timeout" after so many milliseconds. The call may run on. */
	timeout?: number;
}

export interface Logger {
	trace(message: unknown, fields?: object): void;
	debug(message: unknown, fields?: object): void;
	info(message: unknown, fields?: object): void;
	warn(message: unknown, fields?: object): void;
	error(message: unknown, fields?: object): void;
}

/** How the calls of a group had ended, at the moment when none was left unfinished. */
export interface Ended {
	group: string;
	succeeded: number;
	failed: number;
	cancelled: number;
}

/** The request and response metadata of one call. */
export class Context {
	/** The same for every attempt of a call. */
	readonly requestId: string;
	/** Starts at 1. If it is higher, an earlier attempt may have had side effects. */
	readonly attempt: number;
	/** How often the call has run, including this time. Unlike attempt, it also counts the runs that asked for retryAfterMs. */
	readonly runs: number;
	/** Covey will not retry an ordinary error from this run. */
	readonly lastAttempt: boolean;
	readonly app: string;
	readonly function: string;
	/** The name of the task that runs, or "" in a function with one handler. */
	readonly task: string;
	readonly version: number;
	/** The id of the node that runs the call. */
	readonly node: string;
	/** When the call times out, if it has a deadline. A handler that has not returned a second later is killed. */
	readonly deadline: Date | undefined;
	/** The content type of the input, or "". */
	readonly contentType: string;
	/** A W3C traceparent, or "". */
	readonly trace: string;
	/** The nesting depth of function-to-function calls. */
	readonly depth: number;
	/** Request metadata, such as the HTTP method and path. */
	readonly attributes: Record<string, string>;
	/** The call's group, or "". The calls and messages that the handler submits inherit it. */
	readonly group: string;
	/** How the group has ended for which the call has waited, or undefined unless it was submitted with `after`. */
	readonly after: Ended | undefined;
	/** The name of the file or the object that `covey map` has sent, below the folder of its inputs, or empty. */
	readonly inputName: string;
	/** The raw input, in memory. */
	readonly payload: Buffer;
	/**
	 * Streams the raw input, or its bytes from `start` to `end` inclusive. With `handler.raw = true`, an
	 * asynchronous call's input is never loaded, so it may be far larger than the function's memory.
	 */
	input(range?: { start?: number; end?: number }): import('node:stream').Readable;
	/** Aborts when the caller disconnects, or the call is cancelled or times out. After a disconnect, the handler may still finish. */
	readonly signal: AbortSignal;
	/** A logger that tags its lines with this call's request id. */
	readonly log: Logger;
	/** The values passed to the setters, for use in tests. */
	readonly response: { contentType: string; status: number; attributes: [string, string][] };
	/** The time left until the deadline; Infinity without one. */
	getRemainingTimeInMillis(): number;
	/** Sets the response's content type. When streaming, call the setters before the first chunk. */
	setContentType(contentType: string): void;
	/** Sets the path below its --out-dir at which `covey map` saves the response. */
	setResultName(name: string): void;
	/** Sets the HTTP status on routes that forward it. An error status does not fail the call. */
	setStatus(status: number): void;
	/** Adds response metadata, such as an HTTP header. */
	setAttribute(name: string, value: string): void;
	/** Like the function `invoke`, for this call. */
	invoke<Out = any, In = Payload>(name: string, payload?: In, options?: InvokeOptions): Promise<Out>;
	/** Like the function `progress`, for this call. Use this one if calls share an instance. */
	progress(value: unknown): Promise<void>;
}

/** An error with a type that callers can branch on. Throwing one counts as a handled error. */
export class CoveyError extends Error {
	constructor(type: string, message?: string, options?: { cause?: unknown; final?: boolean; retryAfterMs?: number });
	/** A short stable name, such as "NotFound". */
	readonly type: string;
	/** A retry cannot help. An event or an asynchronous call then fails at once. */
	readonly final: boolean;
	/** The milliseconds until the next attempt, up to a day, or 0 for the usual backoff. */
	readonly retryAfterMs: number;
	/** Covey failed rather than the function. */
	readonly platform: boolean;
	/** The function failed with an unexpected exception or panic. */
	readonly unhandled: boolean;
	/** The call had no effect and is safe to retry. */
	readonly notStarted: boolean;
	/** The called function's stack trace, if available. */
	readonly remoteStack: string;
	/** If `submit` has thrown it and the call may have been stored, what to pass to `submit` for a safe repetition. */
	readonly retryId?: string;
	/** If `submitAll` has thrown it, the id of each call that is stored, or undefined. */
	readonly ids?: (string | undefined)[];
}

/** Returns the context of the current call, or undefined outside a call. In a pooled connection's callback, it may be another call's. */
export function current(): Context | undefined;

/**
 * Calls a function, without the deadline that `context.invoke` passes on. `name` may carry a version or an alias, as in
 * "resize:3". Resolves to the parsed response if it is JSON, to a string if it is text, else to a Buffer; rejects with
 * a CoveyError if the function failed.
 */
export function invoke<Out = any, In = Payload>(name: string, payload?: In, options?: InvokeOptions): Promise<Out>;

export type Priority = 'high' | 'normal' | 'low';

/** The options of a submitted call or an event. */
export interface EventOptions {
	/** The event type, such as "order.placed". */
	type?: string;
	/** Those with the same key run one at a time, in order. */
	key?: string;
	/** Further ones with the same id are dropped for ten minutes. Cancelling a call frees its id. */
	dedup?: string;
	/** Takes the place of the waiting one with the same `dedup` instead. This and the next three are for calls and queues. */
	replace?: boolean;
	/** Milliseconds before it may begin, or the time at which it may. */
	delay?: number | Date;
	/** Whose work it is, such as a customer's. Groups take turns. In a handler, the default is the call's own group, and "" means none. */
	group?: string;
	priority?: Priority;
	/** Metadata that triggers can filter on and functions can read. */
	attributes?: Record<string, unknown>;
	/** The content type of the payload; derived from it by default. */
	contentType?: string;
}

/** The options of a submitted call. */
export interface CallOptions extends EventOptions {
	/** While the function has a waiting or running call with this key, the submission is a duplicate of that call. It excludes `replace`. */
	unique?: string;
	/** A group. The call begins when that group has no unfinished call, and finds its counts in `context.after`. */
	after?: string;
}

/** A queue, topic, bus or stream of the function's app. */
export interface Source {
	/** Sends an event and resolves to its id once a majority of nodes have persisted it. */
	send(payload?: Payload, options?: EventOptions): Promise<string>;
}

/** An item's key. That of a typed table may be an object with its attributes. */
export type Key = string | Record<string, string | number>;

/** A table entry or an object. */
export interface Item {
	readonly key: string;
	/** Empty when listing a bucket. */
	readonly value: Buffer;
	readonly contentType: string;
	/** Increases with each write to the key. */
	readonly revision: number;
	readonly modified: Date;
	/** The size of the whole object, even if value holds only a range. */
	readonly size: number;
	/** An object's metadata. */
	readonly attributes: Record<string, string>;
	json(): any;
	text(): string;
}

/** A table or a bucket of the function's app. */
export interface Store {
	/** Resolves to undefined if there is no such item. offset and length select a part of an object. */
	get(key: Key, options?: { offset?: number; length?: number }): Promise<Item | undefined>;
	/**
 * Writes an item and resolves to its revision. `revision` makes the write conditional; 0 means
 * that the item must not exist. A mismatch rejects with a CoveyError of type "Conflict". A
 * table item expires after `ttl` milliseconds. `contentType` and `attributes` apply to
 * objects.
 */
	put(key: Key, value: Payload, options?: {
		revision?: number; ttl?: number; contentType?: string; attributes?: Record<string, unknown>;
	}): Promise<number>;
	/** Removes an item if it exists. */
	delete(key: Key, options?: { revision?: number }): Promise<void>;
	/** Yields the items whose keys start with prefix, in key order. */
	list(prefix?: string): AsyncIterable<Item>;
}

/** A bucket. Its objects can have any size, and `put` streams a Readable or any async iterable. */
export interface Bucket extends Store {
	/** Streams an object, or rejects with "NotFound". The stream fails with "Conflict" if the object is replaced. */
	open(key: string, options?: { offset?: number; length?: number }): Promise<import('node:stream').Readable>;
}

/** A queue. Each message is processed by one function. */
export function queue(name: string): Source;
/** A topic: each event goes to every trigger on it. */
export function topic(name: string): Source;
/** An event bus. Each event goes to the triggers whose pattern matches it. */
export function bus(name: string): Source;
/** A stream, which retains events in order for current and future consumers. */
export function stream(name: string): Source;
/** A key-value table. Values can be up to 64 KiB. */
export function table(name: string): Store;
/** An object bucket. */
export function bucket(name: string): Bucket;

/** Confirms a submitted call. */
export interface Receipt {
	id: string;
	/** An earlier call has the same `dedup` or `unique`, so this one does not run. `id` is then that of the earlier call. */
	duplicate: boolean;
}

/** Makes a submission resolve to a receipt instead of an id. */
export interface WithReceipt {
	receipt: true;
}

/** A `Client` of pg, such as one from `pool.connect()`, or the argument of Prisma's interactive `$transaction`. */
export type Transaction =
	| { query(text: string, values: any[]): Promise<unknown>; escapeLiteral(text: string): string }
	| { $executeRawUnsafe(text: string, ...values: any[]): Promise<unknown>; $connect?: undefined };

interface InTransaction {
	/** Makes each call a row of the table `covey_outbox` in this PostgreSQL transaction. It runs only if that commits. The cluster is not contacted. */
	tx?: Transaction;
}

export interface SubmitOptions extends CallOptions, InTransaction {
	/** The milliseconds after which `submit` gives up. Outside a function, the default is ten seconds without progress. */
	timeout?: number;
	/** That of an earlier `submit`'s error. The cluster then stores the call only if it has not yet. */
	retryId?: string;
}

/** With `receipt: true`, it also says whether the call was a duplicate. */
export function submit<In = Payload>(name: string, payload: In, options: SubmitOptions & WithReceipt): Promise<Receipt>;
/**
 * Invokes a function asynchronously and resolves to the call's id once it is persisted.
 * The call survives a restart of every node and is retried on failure.
 */
export function submit<In = Payload>(name: string, payload?: In, options?: SubmitOptions): Promise<string>;

export interface SubmitAllOptions<In> extends Omit<CallOptions, 'dedup' | 'replace' | 'unique'>, InTransaction {
	/** Returns further options for one payload, such as its `dedup`, its `unique` or its `group`. */
	each?: (payload: In) => Omit<CallOptions, 'attributes' | 'type'>;
}

/** With `receipt: true`, it also says which calls were duplicates. */
export function submitAll<In = Payload>(name: string, payloads: Iterable<In>, options: SubmitAllOptions<In> & WithReceipt): Promise<Receipt[]>;
/** Submits one call for each payload, up to 256 in a request, and resolves to their ids. If some are not stored, see `CoveyError.ids`. */
export function submitAll<In = Payload>(name: string, payloads: Iterable<In>, options?: SubmitAllOptions<In>): Promise<string[]>;

export type State = 'waiting' | 'running' | 'succeeded' | 'failed' | 'cancelled';

/** The state of a submitted call. It is kept for a day after the call's end. */
export interface Status<Progress = any> {
	id: string;
	function: string;
	status: State;
	/** Why a waiting call is not due yet. */
	waitReason?: 'delayed' | 'retrying';
	/** The group for whose end a delayed call waits. */
	after?: string;
	/** The running call has been cancelled, and ends as "cancelled" once its handler has stopped. */
	cancelling: boolean;
	attempts: number;
	group: string;
	priority: Priority;
	/** What the handler has last reported, if anything. */
	progress?: Progress;
	/** Why the last attempt has failed. */
	reason?: string;
	error?: { errorType: string; errorMessage: string; stackTrace?: string[] };
	/** The id of the call that has replaced this one. */
	replacedBy?: string;
	/** Times in RFC 3339. `next` is when a delay or a backoff ends. */
	accepted: string;
	next?: string;
	finished?: string;
}

export interface AppOption {
	/** The app of the calls, if it is not the function's or the client's own. */
	app?: string;
}

export interface WaitOptions {
	/** Rejects with "Timeout" after so many milliseconds. Neither this nor the signal cancels a call. */
	timeout?: number;
	signal?: AbortSignal;
}

export function status<Progress = any>(id: string, options?: AppOption): Promise<Status<Progress>>;

/**
 * Waits for a submitted call to end, and resolves to its result as `invoke` does. Rejects with the function's
 * CoveyError if the call has failed for good, and with "Cancelled" if it was cancelled or replaced.
 */
export function wait<Out = any>(id: string, options?: WaitOptions & AppOption & { raw?: boolean }): Promise<Out>;

/** Removes a submitted call that waits, or stops one that runs. Resolves to true if it ends as cancelled, and to false if it had succeeded or failed. */
export function cancel(id: string, options?: AppOption): Promise<boolean>;

/** In a handler, shows a JSON value of up to 4 KiB in the call's status. Each report costs about as much as a table's write. */
export function progress(value: unknown): Promise<void>;

export interface Conditions {
	/** A name as for `submit`, so it may name another app. */
	function?: string;
	group?: string;
	status?: State;
	errorType?: string;
	since?: Date;
	until?: Date;
}

/** Submitted calls that meet some conditions. */
export interface Selection {
	list(): AsyncIterable<Status>;
	/** Cancels the calls that wait or run, and resolves to how many. */
	cancel(): Promise<number>;
	/** Runs the calls that have failed again, under their ids, and resolves to how many. */
	redrive(): Promise<number>;
	/** Deletes the results of the calls that have ended, and resolves to how many. Dead letters stay. */
	delete(): Promise<number>;
}

export type Counts = Record<State | 'total', number>;

/** The calls of one customer, upload or other group, in all of the app's functions. */
export interface Group extends Selection {
	counts(): Promise<Counts>;
	/** Resolves once no call waits or runs. */
	wait(options?: WaitOptions): Promise<Counts>;
}

/** Returns the calls that were submitted with a group. */
export function group(name: string, options?: AppOption): Group;

/** Returns the submitted calls that meet all conditions. */
export function select(conditions: Conditions, options?: AppOption): Selection;

/** A schedule's time zone, and the options of its calls. With `unique`, a run is skipped while the one before has not ended. */
export interface ScheduleOptions extends Pick<CallOptions, 'attributes' | 'contentType' | 'key' | 'priority' | 'unique'> {
	/** Such as "Europe/Berlin". The default is UTC. */
	zone?: string;
	/** A schedule inherits no group. */
	group?: string;
}

/** A stored schedule. */
export interface Schedule<In = any> {
	key: string;
	cron: string;
	/** "" means UTC. */
	zone: string;
	/** As it was stored. Its type is not checked again. */
	payload: In;
	/** The times of the next run, which a fake lacks, and of the last one. */
	next: Date | undefined;
	last: Date | undefined;
	/** Why the last run has submitted no call, or "". */
	problem: string;
	group: string;
	priority: Priority;
	/** The option `key`. */
	orderKey: string;
	unique: string;
	attributes: Record<string, string>;
}

/**
 * Creates or replaces the function's schedule with a key, which is any text of up to 256 bytes. Deploys leave it alone.
 * At each time of `cron`, Covey submits a call with the payload, which may have 32 KiB.
 */
export function schedule<In = Payload>(name: string, key: string, cron: string, payload?: In, options?: ScheduleOptions): Promise<void>;

/** Deletes the function's schedule with a key, and resolves to whether there was one. The calls that it has submitted stay. */
export function unschedule(name: string, key: string): Promise<boolean>;

/** Yields the schedules that programs have made for a function, in the order of their keys. */
export function schedules<In = any>(name: string): AsyncIterable<Schedule<In>>;

/** One function, with the types of its input and its result. */
export interface TypedFunction<In, Out> {
	invoke(payload: In, options?: Omit<InvokeOptions, 'raw'>): Promise<Out>;
	submit(payload: In, options: SubmitOptions & WithReceipt): Promise<Receipt>;
	submit(payload: In, options?: SubmitOptions): Promise<string>;
	submitAll(payloads: Iterable<In>, options: SubmitAllOptions<In> & WithReceipt): Promise<Receipt[]>;
	submitAll(payloads: Iterable<In>, options?: SubmitAllOptions<In>): Promise<string[]>;
	status(id: string): Promise<Status>;
	wait(id: string, options?: WaitOptions): Promise<Out>;
	cancel(id: string): Promise<boolean>;
	schedule(key: string, cron: string, payload: In, options?: ScheduleOptions): Promise<void>;
	unschedule(key: string): Promise<boolean>;
	schedules(): AsyncIterable<Schedule<In>>;
}

/** Names a function and its types once. The types are not checked at run time. */
export function newFunction<In = Payload, Out = any>(name: string): TypedFunction<In, Out>;

/** A task's settings. covey.yaml can override them. Durations are in milliseconds. */
export interface TaskOptions {
	timeout?: number;
	/** How often a submitted call is tried, including the first time. */
	attempts?: number;
	/** The pause before the first retry. Later pauses grow up to `maxBackoff`. */
	minBackoff?: number;
	maxBackoff?: number;
	/** A submitted call that has not succeeded after this long becomes a dead letter. */
	maxAge?: number;
	/** The most calls per second, in the whole cluster. */
	rate?: number;
	/** The most calls that run at once. */
	maxConcurrency?: number;
	/** This and the next limit each group of the task's calls. */
	groupRate?: number;
	groupMaxConcurrency?: number;
	/** Among the tasks of a function, a higher priority gets the next free place. */
	priority?: Priority;
	/** Gives each call an instance of its own. */
	job?: boolean;
	/** Calls the task without an input, by an expression such as "0 3 * * *". */
	schedule?: string;
	/** The schedule's time zone, such as "Europe/Berlin". */
	zone?: string;
}

/** A schema of zod, valibot or another library that implements https://standardschema.dev. */
export interface Schema<In = unknown, Parsed = In> {
	readonly '~standard': {
		readonly validate: (value: unknown) => unknown;
		readonly types?: { readonly input: In; readonly output: Parsed } | undefined;
	};
}

/** What JSON makes of a value. A Date, for example, becomes a string. */
export type AsJSON<T> =
	unknown extends T ? T :
	T extends { toJSON(): infer J } ? J :
	T extends (...args: never[]) => unknown ? undefined :
	T extends object ? { [K in keyof T]: AsJSON<T[K]> } : T;

/** What a caller gets if a handler returns T. */
export type Result<T> = unknown extends T ? T : T extends void ? null : T extends Uint8Array | ArrayBuffer ? Buffer : AsJSON<T>;

export type TaskSubmitOptions = Omit<SubmitOptions, 'contentType'>;
export type TaskSubmitAllOptions<In> = Omit<SubmitAllOptions<In>, 'contentType'>;

/** The typed calls of a task. They work in a function and in any other program, as the module's functions of the same names do. */
export interface Task<In, Out> {
	readonly name: string;
	/** Rejects with "InvalidInput" if the input does not fit the schema, or would not arrive as it is. */
	readonly submit: {
		(input: In, options: TaskSubmitOptions & WithReceipt): Promise<Receipt>;
		(input: In, options?: TaskSubmitOptions): Promise<string>;
	};
	/** Stores no call if any input is invalid. */
	readonly submitAll: {
		(inputs: Iterable<In>, options: TaskSubmitAllOptions<In> & WithReceipt): Promise<Receipt[]>;
		(inputs: Iterable<In>, options?: TaskSubmitAllOptions<In>): Promise<string[]>;
	};
	readonly wait: (id: string, options?: WaitOptions) => Promise<Result<Out>>;
	/** Checks the input as `submit` does, and runs no middleware. */
	readonly schedule: (key: string, cron: string, input: In, options?: Omit<ScheduleOptions, 'contentType'>) => Promise<void>;
	readonly unschedule: (key: string) => Promise<boolean>;
	readonly schedules: () => AsyncIterable<Schedule<In>>;
}

export type TaskHandler<In, Out> = (input: In, context: Context) => Out | Promise<Out>;

/**
 * Declares a task with a schema. That gives the types, checks each submission and each call, and restores dates and BigInts.
 * A call that does not fit fails with "InvalidInput", without a retry.
 */
export function task<In, Parsed, Out>(
	name: string, options: TaskOptions & { schema: Schema<In, Parsed> }, handler: TaskHandler<Parsed, Out>,
): Task<In, Out>;
export function task<In = void, Out = void>(name: string, options: TaskOptions & { schema?: undefined }, handler: TaskHandler<In, Out>): Task<In, Out>;
/**
 * Declares a task. A function with `handler: tasks` serves every task that its modules declare while they load.
 * Without a schema, the input may hold only what JSON keeps as it is.
 */
export function task<In = void, Out = void>(name: string, handler: TaskHandler<In, Out>): Task<In, Out>;

/** Each hook calls `next` to go on, and returns its result. It may first change the inputs and the options. */
export interface Middleware {
	/** Runs once around each `submit` or `submitAll` of a task. */
	submit?: (
		submission: { readonly task: string; inputs: unknown[]; options: TaskSubmitOptions & { attributes: Record<string, unknown> } },
		next: () => Promise<unknown>,
	) => Promise<unknown>;
	/** Runs around each call of a task. */
	run?: (call: { readonly task: string; input: unknown; readonly context: Context }, next: () => Promise<unknown>) => Promise<unknown>;
}

/**
 * Adds middleware to all tasks of the process. The first that is added is the outermost. It replaces any of the same name,
 * so a module that is loaded twice adds it once.
 */
export function use(name: string, middleware: Middleware): void;

export interface ClientOptions {
	/** One or more nodes, as "host:port" or URLs. The default is COVEY_ADDR, and else those of the login that COVEY_CONTEXT names. */
	address?: string | string[];
	/** The default is COVEY_TOKEN, and else the login's. */
	token?: string;
	/** The default is COVEY_APP, and else "default". */
	app?: string;
	/** The path of a PEM file with the CA to trust. The default is COVEY_CA, and else the CA that the token names and the system's. */
	ca?: string;
	/** The name of a login. It overrides the environment. */
	context?: string;
}

/** A cluster and an app, for a program that needs settings of its own. It connects when it is used, and needs no closing. */
export class Client {
	constructor(options?: ClientOptions);
	readonly invoke: typeof invoke;
	readonly submit: typeof submit;
	readonly submitAll: typeof submitAll;
	readonly status: typeof status;
	readonly wait: typeof wait;
	readonly cancel: typeof cancel;
	readonly schedule: typeof schedule;
	readonly unschedule: typeof unschedule;
	readonly schedules: typeof schedules;
	readonly group: typeof group;
	readonly select: typeof select;
	readonly newFunction: typeof newFunction;
	readonly queue: typeof queue;
	readonly topic: typeof topic;
	readonly bus: typeof bus;
	readonly stream: typeof stream;
	readonly table: typeof table;
	readonly bucket: typeof bucket;
}

/** A call or an event that a fake cluster has accepted. */
export interface FakeCall extends Omit<CallOptions, 'type' | 'contentType'> {
	id: string;
	/** In milliseconds, also if it was given as a time. */
	delay?: number;
	/** The function's name, or a source such as "queue/orders". */
	target: string;
	/** As a handler gets it. */
	payload: any;
	status: State;
	attempts: number;
	progress?: any;
	error?: CoveyError;
	cancelling?: boolean;
	replacedBy?: string;
}

export interface FakeCluster {
	/** The submitted calls, in order. */
	readonly calls: FakeCall[];
	/** The synchronous calls. */
	readonly invoked: FakeCall[];
	/** The events and messages. */
	readonly sent: FakeCall[];
	/** Runs up to limit waiting calls, including those that they submit, and resolves to how many. A failure is in its call's `error`. */
	run(limit?: number): Promise<number>;
	close(): void;
}

/**
 * Creates a cluster in memory. Until it is closed, it serves the module's functions and every Client.
 * `functions` maps names to handlers, or lists names whose calls the test will not run. `sources` lists queues, tables and the like, as in "table/totals".
 * It also knows every task that the process has declared. It refuses other names, and whatever exceeds a cluster's default limits.
 * A submitted call runs once, when the test calls `run` or waits for it. A call with `after` runs its group first. Schedules are stored, and never run.
 * With COVEY_EAGER=1, a task's call runs before `submit` resolves, and `submit` rejects with its error. Delays take no time.
 */
export function fakeCluster(options?: { functions?: Record<string, Handler<any, any>> | string[]; sources?: string[] }): FakeCluster;

/** A logger that tags its lines with the current request id. */
export const log: Logger;

/** A test stub for queues, tables and other resources. plugins/frame/operation.go lists the options. */
export type Platform = (op: string, target: string, payload: Buffer, options: Record<string, string>) =>
	Promise<{ body?: Uint8Array; contentType?: string; attributes?: [string, string][] }>;

/**
 * Creates a context for testing a handler without a node. `invoke` stubs other functions and
 * `platform` stubs all other host calls.
 */
export function testContext(
	fields?: Partial<Omit<Context, 'invoke'>> & { invoke?: (name: string, payload?: Payload) => any; platform?: Platform },
): Context;

/** Runs fn with a current context, for tests. */
export function withContext<A extends any[], R>(context: Context, fn: (...args: A) => R, ...args: A): R;
