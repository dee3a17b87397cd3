// The engine's D1, with imports. A dump arrives in parts, which wait in the database's hidden key-value table.
// One transaction then runs them all, so nothing changes unless everything succeeds.

import Binding, { D1Database as Database } from './engine.js';

// A value may have 2 MB, and a character takes up to two bytes.
const SLICE = 500_000;
// The parts of an import are deleted if its client is silent for so many milliseconds.
const ABANDONED = 10 * 60_000;

// Thrown to repeat an import with foreign keys on.
const NEEDS_KEYS = new Error('a migration needs foreign keys');

export class D1Database extends Database {
	#kv = this.ctx.storage.kv;
	#sql = this.ctx.storage.sql;

	// Takes one step of a wire.SQLImport, and returns the import's state.
	async importStep(request) {
		const run = () => this.ctx.storage.transactionSync(() => this.#step(request));
		const state = request.step === 'commit' ? await this.#withoutKeys(run) : run();
		if (state === 'staged') await this.ctx.storage.setAlarm(Date.now() + ABANDONED);
		else if (!this.#kv.get('staged')) await this.ctx.storage.deleteAlarm();
		return state;
	}

	// Turns foreign keys off, as sqlite3 does for a dump; #checkKeys makes up for it. Otherwise a table that
	// refers to itself is scanned for each row that is dropped or added.
	async #withoutKeys(run) {
		// No query may run between these steps, so nothing else may be awaited.
		await this.#enforceKeys(false);
		try {
			return run();
		} catch (error) {
			if (error !== NEEDS_KEYS) throw error;
		} finally {
			await this.#enforceKeys(true);
		}
		return run();
	}

	// The pragma has no effect until the engine has ended its implicit transaction. If that takes 30 seconds,
	// the engine reopens the database, with foreign keys on.
	#enforceKeys(wanted) {
		return this.ctx.blockConcurrencyWhile(async () => {
			for (;;) {
				this.#sql.exec(`PRAGMA foreign_keys=${wanted}`);
				if (this.#enforcesKeys() === wanted) return;
				await scheduler.wait(1);
			}
		});
	}

	#enforcesKeys() {
		return this.#sql.exec('PRAGMA foreign_keys').one().foreign_keys === 1;
	}

	alarm() {
		this.#discard();
	}

	#step({ id, step, part, statements, migrations }) {
		if (this.#kv.get(`done/${id}`)) return 'done';
		if (step === 'add' && part === 0) {
			this.#discard();
			this.#kv.put('staged', { id, slices: [] });
		}
		const staged = this.#kv.get('staged');
		if (step === 'cancel') {
			if (staged?.id === id) this.#discard();
			return 'canceled';
		}
		if (staged?.id !== id || staged.slices.length !== part) {
			throw new Error('parts of the dump are missing, because another import has begun or this one paused for ten minutes; import it again');
		}
		if (step === 'add') {
			this.#add(staged, JSON.stringify(statements ?? []));
			return 'staged';
		}
		this.#sql.exec('PRAGMA defer_foreign_keys=TRUE');
		for (const statement of this.#take(staged)) this.#exec(statement);
		if (migrations) this.#migrate(migrations);
		this.#checkKeys();
		this.#finish(id);
		return 'done';
	}

	#add(staged, text) {
		const count = Math.ceil(text.length / SLICE);
		for (let i = 0; i < count; i++) this.#kv.put(`part/${staged.slices.length}/${i}`, text.slice(i * SLICE, (i + 1) * SLICE));
		staged.slices.push(count);
		this.#kv.put('staged', staged);
	}

	#discard() {
		this.#kv.get('staged')?.slices.forEach((count, part) => {
			for (let i = 0; i < count; i++) this.#kv.delete(`part/${part}/${i}`);
		});
		this.#kv.delete('staged');
	}

	// Remembers the import for a while, because its client may have missed the answer.
	#finish(id) {
		for (const [key, time] of [...this.#kv.list({ prefix: 'done/' })]) {
			if (Date.now() - time > ABANDONED) this.#kv.delete(key);
		}
		this.#kv.put(`done/${id}`, Date.now());
		this.#kv.delete('staged');
	}

	// Deletes each part before it runs, so that the rows reuse its pages.
	*#take(staged) {
		for (const [part, count] of staged.slices.entries()) {
			let text = '';
			for (let i = 0; i < count; i++) {
				text += this.#kv.get(`part/${part}/${i}`);
				this.#kv.delete(`part/${part}/${i}`);
			}
			yield* JSON.parse(text);
		}
	}

	#exec({ sql, params = [] }, where = '') {
		try {
			const values = params.map((value) => (Array.isArray(value) ? new Uint8Array(value).buffer : value));
			for (const _ of this.#sql.exec(sql, ...values).raw());
		} catch (error) {
			throw new Error(`${where}${error.message}, in: ${sql.slice(0, 100)}`);
		}
	}

	#tables() {
		const query = "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT GLOB 'sqlite_*' AND name NOT GLOB '_cf_*'";
		return Array.from(this.#sql.exec(query), (row) => row.name);
	}

	#migrate({ create, list, all }) {
		this.#exec({ sql: create });
		const applied = new Set(Array.from(this.#sql.exec(list).raw(), ([name]) => name));
		for (const { name, statements } of all.filter(({ name }) => !applied.has(name))) {
			if (!this.#enforcesKeys() && this.#cascades(statements)) throw NEEDS_KEYS;
			for (const statement of statements) this.#exec(statement, `the dump does not suit the migration ${name}: `);
		}
	}

	// Reports whether a migration may depend on the action of a foreign key. Its first statement only records it.
	#cascades([, ...statements]) {
		if (statements.every(({ sql }) => /^(CREATE|ALTER)\b/i.test(sql))) return false;
		const schema = this.#sql.exec("SELECT sql FROM sqlite_master WHERE type = 'table'").toArray();
		return [...schema, ...statements].some(({ sql }) => /\b(CASCADE|SET\s+(NULL|DEFAULT))\b/i.test(sql));
	}

	#checkKeys() {
		for (const table of this.#tables()) {
			const [bad] = this.#sql.exec('SELECT * FROM pragma_foreign_key_check(?) LIMIT 1', table).toArray();
			if (bad) throw new Error(`FOREIGN KEY constraint failed: row ${bad.rowid} of ${table} refers to a row that ${bad.parent} lacks`);
		}
	}
}

export default class extends Binding {
	async fetch(request) {
		if (!request.url.endsWith('/import')) return super.fetch(request);
		const database = this.env.DATABASE.get(this.env.DATABASE.idFromName(this.ctx.props.database));
		try {
			return Response.json({ state: await database.importStep(await request.json()) });
		} catch (error) {
			return Response.json({ error: String(error.message ?? error) });
		}
	}
}
