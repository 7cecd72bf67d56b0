// Inserts records in the application's transaction. `chronos outbox` forwards them.
import { ConfigError, InvalidError } from './errors.js';
import type { Encoded } from './record.js';

/** A `Client` of node-postgres, or the result of `pool.connect()`, after its BEGIN. */
export interface Transaction {
  query(text: string, values?: unknown[]): Promise<unknown>;
  /** A pool lacks this method. It would insert the row outside the transaction. */
  escapeLiteral(text: string): string;
}

const INSERT =
  'INSERT INTO chronos_outbox (queue, record) ' +
  'SELECT $1, r FROM unnest($2::text[]) WITH ORDINALITY AS t(r, n) ORDER BY n';
const UNDEFINED_TABLE = '42P01';

/** Inserts all records or none. The driver's errors pass, because applications retry on some. */
export async function insert(tx: Transaction, queue: string, records: Encoded[]): Promise<void> {
  if (typeof tx?.query !== 'function' || typeof tx.escapeLiteral !== 'function') {
    const why = 'a pool would insert the job outside your transaction';
    throw new InvalidError(`tx must be the node-postgres client that has run BEGIN; ${why}`);
  }
  try {
    await tx.query(INSERT, [queue, records.map((record) => record.json)]);
  } catch (cause) {
    if ((cause as { code?: string } | undefined)?.code !== UNDEFINED_TABLE) throw cause;
    const advice = 'create it with the SQL that "chronos outbox --schema" prints';
    throw new ConfigError(`the database has no table chronos_outbox; ${advice}`, { cause });
  }
}
