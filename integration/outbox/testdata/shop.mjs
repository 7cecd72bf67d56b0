// @ts-check
// Commits two transactions, and rolls one back.
import { Client } from 'chronosdb';
import pg from 'pg';

const [, url = '', server = '', name = ''] = process.argv.slice(2);
const queue = new Client(server).queue(name);
const tx = new pg.Client(url);
await tx.connect();

await tx.query('BEGIN');
await queue.add("100% é\0'", { tx });
await queue.addMany(
  [7, 8].map((n) => ({ data: n, id: `invoice-${n}`, delay: '14d' })),
  { tx },
);
await tx.query('COMMIT; BEGIN');
await queue.add('rolled back', { tx });
await queue.cancel('invoice-8', { tx });
await tx.query('ROLLBACK; BEGIN');
await queue.cancel('invoice-7', { tx });
await tx.query('COMMIT');
await tx.end();
