// Inserts records in the application's transaction. `chronos outbox` forwards them.
import { ConfigError, InvalidError } from './errors.js';
import type { Encoded } from './record.js';
import { checkRows } from './row.js';

// Each of these has a member that the pool or the database object of its library lacks.
interface NodePostgres {
  query(text: string, values?: unknown[]): Promise<unknown>;
  escapeLiteral(text: string): string;
}

type PostgresJs = { unsafe(text: string, values: string[]): PromiseLike<unknown> } & (
  { savepoint: unknown } | { release: unknown }
);

interface Knex {
  raw(text: string, values: string[]): PromiseLike<unknown>;
  isCompleted(): boolean;
}

interface Drizzle {
  execute(query: never): PromiseLike<unknown>;
  rollback(): never;
}

interface Kysely {
  executeQuery(query: never): Promise<unknown>;
  readonly isTransaction: true;
}

interface Prisma7 {
  $queryRawUnsafe(text: string, ...values: string[]): PromiseLike<unknown>;
  $connect?: undefined;
}

interface Prisma8 {
  readonly raw: { sql(parts: TemplateStringsArray, ...values: string[]): Prisma8Statement };
  execute(plan: never): PromiseLike<{ affectedRows: number }>;
  runtime?: undefined;
}

interface Prisma8Statement {
  affectedCount(): { build(): unknown };
}

/**
 * A client of node-postgres after its BEGIN, or a transaction of Postgres.js, Knex, Drizzle, Kysely
 * or Prisma. The library never commits it or rolls it back.
 */
export type Transaction = NodePostgres | PostgresJs | Knex | Drizzle | Kysely | Prisma7 | Prisma8;

// The statement inserts only if its transaction has an ID, and otherwise gives it one. So it
// inserts at its second run at the latest, unless each run is a transaction of its own.
const INSERT =
  'INSERT INTO chronos_outbox (queue, record) SELECT $1, r ' +
  'FROM unnest(string_to_array($2, chr(10))) WITH ORDINALITY AS t(r, n) ' +
  'WHERE (SELECT CASE WHEN pg_current_xact_id_if_assigned() IS NULL ' +
  'THEN pg_current_xact_id() IS NULL ELSE true END) ORDER BY n RETURNING 1';
const RUNS = 2;
const PLACEHOLDER = /\$\d/g;
const TEMPLATE = Object.assign(INSERT.split(PLACEHOLDER), { raw: INSERT.split(PLACEHOLDER) });
const UNDEFINED_TABLE = '42P01';

/** Runs the statement once, and reports whether it has inserted the rows. */
type Run = (values: string[]) => Promise<boolean>;

/** For each `tx`, the end of its latest call. A later one must not come between that one's runs. */
const latestCalls = new WeakMap<Transaction, Promise<unknown>>();

/** Inserts all records or none. The driver's errors pass, because applications retry on some. */
export async function insert(tx: Transaction, queue: string, records: Encoded[]): Promise<void> {
  const run = runOf(tx);
  checkRows(queue, records);
  if (records.length === 0) return;
  // The JSON of a record has no line break.
  const values = [queue, records.map((record) => record.json).join('\n')];
  const begin = () => runUntilInserted(run, values);
  const call = latestCalls.get(tx)?.then(begin, begin) ?? begin();
  latestCalls.set(tx, call);
  try {
    await call;
  } catch (cause) {
    if (!isTableMissing(cause)) throw cause;
    const advice = 'create it with the SQL that "chronos outbox --schema" prints';
    throw new ConfigError(`the database has no table chronos_outbox; ${advice}`, { cause });
  } finally {
    if (latestCalls.get(tx) === call) latestCalls.delete(tx);
  }
}

async function runUntilInserted(run: Run, values: string[]): Promise<void> {
  for (let i = 0; i < RUNS; i++) if (await run(values)) return;
  throw new InvalidError(
    'tx is outside a transaction, so no rollback could undo this call; ' +
      'await the call between BEGIN and COMMIT, or leave tx out',
  );
}

function runOf(tx: Transaction): Run {
  if (has<NodePostgres>(tx, 'query', 'escapeLiteral')) {
    return (values) => hasRows(tx.query(INSERT, values));
  }
  if (has<PostgresJs>(tx, 'unsafe') && ('savepoint' in tx || 'release' in tx)) {
    return (values) => hasRows(tx.unsafe(INSERT, values));
  }
  if (has<Knex>(tx, 'raw', 'isCompleted')) {
    return (values) => hasRows(tx.raw(INSERT.replace(PLACEHOLDER, '?'), values));
  }
  if (has<Drizzle>(tx, 'execute', 'rollback')) {
    const wrap = (params: string[]) => ({ toQuery: () => ({ sql: INSERT, params }) });
    return (values) => hasRows(tx.execute({ getSQL: () => wrap(values) } as never));
  }
  if (has<Kysely>(tx, 'executeQuery') && tx.isTransaction) {
    const query = { kind: 'RawNode', sqlFragments: [INSERT], parameters: [] };
    const compiled = { sql: INSERT, query, queryId: { queryId: 'chronos_outbox' } };
    return (parameters) => hasRows(tx.executeQuery({ ...compiled, parameters } as never));
  }
  if (has<Prisma7>(tx, '$queryRawUnsafe') && !tx.$connect) {
    return (values) => hasRows(tx.$queryRawUnsafe(INSERT, ...values));
  }
  if (has<Prisma8>(tx, 'execute') && has(tx.raw, 'sql') && !tx.runtime) {
    return async (values) => {
      const statement = tx.raw.sql(TEMPLATE, ...values).affectedCount();
      return (await tx.execute(statement.build() as never)).affectedRows > 0;
    };
  }
  throw new InvalidError(
    'tx must be a client of node-postgres that has run BEGIN, or a transaction of Postgres.js, ' +
      'Knex, Drizzle, Kysely or Prisma; a pool would insert the job outside your transaction',
  );
}

function has<T>(value: unknown, ...methods: (keyof T)[]): value is T {
  return methods.every((name) => typeof (value as T | undefined)?.[name] === 'function');
}

/** A result is the list of rows, or has it as a field. With Drizzle, that depends on the driver. */
async function hasRows(query: PromiseLike<unknown>): Promise<boolean> {
  const result = await query;
  return (Array.isArray(result) ? result : (result as { rows: unknown[] }).rows).length > 0;
}

interface DriverError {
  code?: string;
  sqlState?: string;
  cause?: DriverError;
  meta?: { driverAdapterError?: { cause?: { originalCode?: string } } };
}

/** Drizzle and both versions of Prisma wrap the driver's error, each in its own way. */
function isTableMissing(thrown: unknown): boolean {
  const { code, sqlState, cause, meta } = (thrown ?? {}) as DriverError;
  const codes = [code, sqlState, cause?.code, meta?.driverAdapterError?.cause?.originalCode];
  return codes.includes(UNDEFINED_TABLE);
}
