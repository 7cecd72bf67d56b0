// A row follows its transaction with each driver and ORM, and the types accept each `tx` but no
// pool. python/hosts has the same scenario.
import assert from 'node:assert/strict';
import { type TestContext, after, test } from 'node:test';

import { PrismaPg } from '@prisma/adapter-pg';
import { type Prisma, PrismaClient } from '@prisma/client';
import { defineContract, postgres15, postgresDriver } from '@prisma/orm-postgres/contract-builder';
import prisma8 from '@prisma/orm-postgres/runtime';
import type { Transaction } from 'chronosdb';
import { startServer } from 'chronosdb/testing';
import { drizzle } from 'drizzle-orm/node-postgres';
import { drizzle as drizzleOnPostgresJs } from 'drizzle-orm/postgres-js';
import knex from 'knex';
import {
  Kysely,
  PostgresDialect,
  type Transaction as KyselyTransaction,
  sql as kyselySql,
} from 'kysely';
import pg from 'pg';
import postgres from 'postgres';

import { startPostgres } from './database.mts';

const database = await startPostgres();
const chronos = await startServer({ binary: process.env.CHRONOS_BIN });
const admin = new pg.Pool({ connectionString: database.url });
after(() => Promise.all([admin.end(), chronos.close(), database.close()]));
await chronos.forwardOutbox(database.url);
await admin.query('CREATE USER shop; GRANT INSERT ON chronos_outbox TO shop');
const login = { host: database.host, user: 'shop', database: 'postgres' };
const mails = chronos.client.queue('mails');
await mails.declare({ partitions: 1 });

const VALUES = [`'); DROP TABLE x; --{"\\",\0€ ? $1 :a\n`, { n: 7 }];
const OUTSIDE = /InvalidError: tx is outside a transaction/;
const KNOWN = /InvalidError: .*node-postgres.*Postgres.js, Knex, Drizzle, Kysely or Prisma; a pool/;

type Within<T> = (body: (tx: T) => Promise<unknown>) => PromiseLike<unknown>;

interface Driver<T> {
  /** Both roll back if the body throws. */
  begin: Within<T>;
  savepoint(tx: T): Within<T>;
  /** The refusal of an ended transaction, which some libraries make themselves. */
  ended: RegExp;
  pool: Transaction;
}

async function forwarded(): Promise<unknown[]> {
  await chronos.forwardOutbox(database.url);
  const data: unknown[] = [];
  await mails.drain((job) => data.push(job.data));
  return data;
}

async function play<T extends Transaction>({ begin, savepoint, ended, pool }: Driver<T>) {
  async function addAndUndo(within: Within<T>) {
    const undone = within((tx) => mails.add('undone', { tx }).then(() => assert.fail('undo')));
    await assert.rejects(Promise.resolve(undone), /undo$/);
  }

  /** The calls are still under way, as when another part of Promise.all fails. */
  async function beginAndUndo(within: Within<T>) {
    let calls: Promise<unknown> | undefined;
    const undone = within(async (tx) => {
      calls = Promise.allSettled([1, 2, 3].map(() => mails.add('under way', { tx })));
      assert.fail('undo');
    });
    await assert.rejects(Promise.resolve(undone), /undo$/);
    await calls;
  }

  await addAndUndo(begin);
  await beginAndUndo(begin);
  let leaked: T | undefined;
  await begin(async (tx) => {
    leaked = tx;
    await beginAndUndo(savepoint(tx)); // The transaction has not written yet.
    await addAndUndo(savepoint(tx));
    await beginAndUndo(savepoint(tx));
    await savepoint(tx)((inner) => mails.add('kept', { tx: inner }));
    await mails.add('paid', { id: 'a', tx });
    const jobs = VALUES.map((data) => ({ data }));
    await mails.addMany(jobs, { tx });
    await mails.cancel('a', { tx });
    assert.deepEqual(await forwarded(), []);
  });
  await begin((tx) => Promise.all([1, 2, 3].map((data) => mails.add(data, { tx }))));
  await assert.rejects(mails.add('refused', { tx: leaked }), ended);
  await assert.rejects(mails.add('refused', { tx: pool }), KNOWN);
  assert.deepEqual(await forwarded(), ['kept', ...VALUES, 1, 2, 3]);

  await admin.query('ALTER TABLE chronos_outbox RENAME TO away');
  const added = Promise.resolve(begin((tx) => mails.add(1, { tx })));
  const error = await added.catch(String);
  await admin.query('ALTER TABLE away RENAME TO chronos_outbox');
  assert.match(String(error), /ConfigError: .*chronos outbox --schema/);
}

/** Runs a body between statements of the application's own. */
function between<T>(
  tx: T,
  run: (sql: string) => PromiseLike<unknown>,
  ...sql: string[]
): Within<T> {
  return async (body) => {
    await run(sql[0]!);
    try {
      await body(tx);
    } catch (error) {
      await run(sql[2]!);
      throw error;
    }
    await run(sql[1]!);
  };
}

const BEGIN = ['BEGIN', 'COMMIT', 'ROLLBACK'];
const SAVEPOINT = ['SAVEPOINT a', 'RELEASE a', 'ROLLBACK TO a'];

function openPool(t: TestContext): pg.Pool {
  const pool = new pg.Pool(login);
  t.after(() => pool.end());
  return pool;
}

function openPostgresJs(t: TestContext): postgres.Sql {
  const sql = postgres(login);
  t.after(() => sql.end());
  return sql;
}

test('node-postgres', async (t) => {
  const pool = openPool(t);
  const client = await pool.connect();
  const run = (sql: string) => client.query(sql);
  await play({
    begin: between(client, run, ...BEGIN),
    savepoint: (tx) => between(tx, run, ...SAVEPOINT),
    ended: OUTSIDE,
    // @ts-expect-error
    pool,
  }).finally(() => client.release());
});

test('a call that meets the rollback of its transaction inserts nothing', async (t) => {
  const tx = new pg.Client(login);
  await tx.connect();
  t.after(() => tx.end());
  await tx.query('BEGIN; SELECT pg_current_xact_id()');
  await Promise.all([tx.query('ROLLBACK'), assert.rejects(mails.add(1, { tx }), OUTSIDE)]);
  assert.deepEqual(await forwarded(), []);
});

test('calls under way at a rollback reach no other transaction', async (t) => {
  const pool = new pg.Pool({ ...login, max: 1 });
  t.after(() => pool.end());
  const db = drizzle(pool);
  const calls: Promise<unknown>[] = [];
  async function addAndFail(tx: Transaction) {
    calls.push(Promise.allSettled([1, 2, 3, 4, 5].map((data) => mails.add(data, { tx }))));
    throw new Error('undo'); // As if Promise.all had a sixth part, which fails.
  }

  await Promise.all([
    assert.rejects(db.transaction(addAndFail), /undo$/),
    db.transaction(async (tx) => {
      await Promise.all(calls); // This transaction has the same connection.
      for (const data of ['first', 'second']) {
        await assert.rejects(tx.transaction(addAndFail), /undo$/);
        await mails.add(data, { tx });
      }
      await Promise.all(calls);
    }),
  ]);
  assert.deepEqual(await forwarded(), ['first', 'second']);
});

test('a call does not overtake one that has begun before the first write', async (t) => {
  const tx = new pg.Client(login);
  await tx.connect();
  t.after(() => tx.end());
  await tx.query('BEGIN');
  const write = () => tx.query('SELECT pg_current_xact_id()');
  await Promise.all([mails.add(1, { tx }), write(), mails.add(2, { tx })]);
  const query = t.mock.method(tx, 'query');
  await mails.add(3, { tx });
  assert.equal(query.mock.callCount(), 1);
  await tx.query('COMMIT');
  assert.deepEqual(await forwarded(), [1, 2, 3]);
});

test('Postgres.js', async (t) => {
  const sql = openPostgresJs(t);
  await play<postgres.TransactionSql>({
    begin: (body) => sql.begin(body),
    savepoint: (tx) => (body) => tx.savepoint(body),
    ended: /The transaction has ended/,
    // @ts-expect-error
    pool: sql,
  });
  const reserved = await sql.reserve();
  const run = (text: string) => reserved.unsafe(text);
  await play({
    begin: between(reserved, run, ...BEGIN),
    savepoint: (tx) => between(tx, run, ...SAVEPOINT),
    ended: OUTSIDE,
    // @ts-expect-error
    pool: sql,
  }).finally(() => reserved.release());
});

test('Knex', async (t) => {
  const db = knex({ client: 'pg', connection: login });
  t.after(() => db.destroy());
  await play<knex.Knex.Transaction>({
    begin: (body) => db.transaction(body),
    savepoint: (tx) => (body) => tx.transaction(body),
    ended: /already complete/,
    // @ts-expect-error
    pool: db,
  });
});

test('Drizzle on node-postgres', async (t) => {
  const db = drizzle(openPool(t));
  await play<Parameters<Parameters<typeof db.transaction>[0]>[0]>({
    begin: (body) => db.transaction(body),
    savepoint: (tx) => (body) => tx.transaction(body),
    ended: OUTSIDE,
    // @ts-expect-error
    pool: db,
  });
});

test('Drizzle on Postgres.js', async (t) => {
  const db = drizzleOnPostgresJs(openPostgresJs(t));
  await play<Parameters<Parameters<typeof db.transaction>[0]>[0]>({
    begin: (body) => db.transaction(body),
    savepoint: (tx) => (body) => tx.transaction(body),
    ended: /Failed query: INSERT/,
    // @ts-expect-error
    pool: db,
  });
});

test('Kysely', async (t) => {
  const db = new Kysely<object>({ dialect: new PostgresDialect({ pool: openPool(t) }) });
  await play<KyselyTransaction<object>>({
    begin: (body) => db.transaction().execute(body),
    savepoint: (tx) => between(tx, (text) => kyselySql.raw(text).execute(tx), ...SAVEPOINT),
    ended: /already committed/,
    // @ts-expect-error
    pool: db,
  });
  const tx = await db.startTransaction().execute();
  await mails.add('controlled', { tx });
  await tx.commit().execute();
  assert.deepEqual(await forwarded(), ['controlled']);
});

test('Prisma 7', async (t) => {
  const db = new PrismaClient({ adapter: new PrismaPg(login) });
  t.after(() => db.$disconnect());
  await play<Prisma.TransactionClient>({
    begin: (body) => db.$transaction(body, { maxWait: 60_000, timeout: 60_000 }),
    // Its rollback of a savepoint overtakes any statement under way, unless a query waits for that.
    savepoint: (tx) => (body) =>
      tx.$transaction((inner) => body(inner).finally(() => inner.$executeRaw`SELECT 1`)),
    ended: /committed transaction/,
    // @ts-expect-error
    pool: db,
  });
});

test('Prisma 8', async (t) => {
  const contract = defineContract({ requiredCapabilities: [...postgres15, ...postgresDriver] });
  const db = prisma8({ contract, pg: openPool(t) });
  await play<Parameters<Parameters<typeof db.transaction>[0]>[0]>({
    begin: (body) => db.transaction(body, { timeout: 60_000 }),
    savepoint: (tx) => (body) => tx.transaction(body),
    ended: /after the transaction has ended/,
    // @ts-expect-error
    pool: db,
  });
});
