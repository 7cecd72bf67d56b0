// Runs the outbox with node-postgres and Debian's PostgreSQL.
import assert from 'node:assert/strict';
import { test } from 'node:test';

import { startServer } from 'chronosdb/testing';
import postgres from 'pg';

import { markPaid } from '../../../../../docs/examples/node/reminders-in-postgres.js';
import { startPostgres } from './database.mts';

const binary = process.env.CHRONOS_BIN;

test('only the jobs of committed transactions arrive', { timeout: 120_000 }, async (t) => {
  const { url, close } = await startPostgres();
  t.after(close);
  const chronos = await startServer({ binary });
  t.after(chronos.close);
  const reminders = chronos.client.queue('reminders');
  await reminders.declare({ partitions: 1 });
  const pool = new postgres.Pool({ connectionString: url });
  const tx = await pool.connect();
  const hostile = `'); DROP TABLE x; --{"\\",\0€`;
  try {
    await assert.rejects(reminders.add(0, { tx }), /ConfigError: .*chronos outbox --schema/);
    await assert.rejects(reminders.add(0, { tx: pool }), /InvalidError: .*a pool would/);
    await assert.rejects(chronos.forwardOutbox('mysql://shop:secret@db'), (error) => {
      return /must begin with postgres/.test(error.message) && !/secret/.test(error.stack);
    });
    await chronos.forwardOutbox(url);
    await tx.query('BEGIN');
    await reminders.add('rolled back', { tx });
    await tx.query('ROLLBACK');
    await tx.query('BEGIN');
    await reminders.add('paid', { id: 'invoice-7', delay: '14d', tx });
    await reminders.addMany([{ data: 1 }, { data: hostile }, { data: 3, delay: '14d' }], { tx });
    await tx.query('CREATE TABLE invoices AS SELECT 7 AS id, false AS paid');
    await tx.query('COMMIT');
    await markPaid(tx, reminders);
  } finally {
    tx.release();
    await pool.end();
  }
  await chronos.forwardOutbox(url);
  await chronos.advance('14d');
  const data = [];
  await reminders.drain((job) => data.push(job.data));
  assert.deepEqual(data, [1, hostile, 3]);
});
