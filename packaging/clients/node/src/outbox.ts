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

// The first statement inserts if its transaction has written and no earlier call is open. Otherwise
// it leaves the call's mark, which a commit or any rollback removes. The second needs that mark.
const STATEMENTS = [
  "WHEN marks = '' AND pg_current_xact_id_if_assigned() IS NOT NULL THEN true " +
    "ELSE set_config('chronos.calls', marks || mark, true) IS NULL",
  'WHEN strpos(marks, mark) > 0 ' +
    "THEN set_config('chronos.calls', replace(marks, mark, ''), true) IS NOT NULL",
].map(
  (condition) =>
    'INSERT INTO chronos_outbox (queue, record) SELECT $1, r ' +
    'FROM unnest(string_to_array($2, chr(10))) WITH ORDINALITY AS t(r, n) ' +
    `WHERE (SELECT CASE ${condition} END FROM (SELECT CAST($3 AS text), ` +
    "coalesce(current_setting('chronos.calls', true), '')) AS c(mark, marks)) " +
    'ORDER BY n RETURNING 1',
);
const PLACEHOLDER = /\$\d/g;
const UNDEFINED_TABLE = '42P01';

/** Reports whether the statement has inserted the rows. */
type Run = (sql: string, values: string[]) => Promise<boolean>;

let callCount = 0;

/** Inserts all records or none. The driver's errors pass, because applications retry on some. */
export async function insert(tx: Transaction, queue: string, records: Encoded[]): Promise<void> {
  const run = runOf(tx);
  checkRows(queue, records);
  if (records.length === 0) return;
  // The JSON of a record has no line break.
  const values = [queue, records.map((record) => record.json).join('\n'), `(${callCount++})`];
  try {
    // The first goes to the driver at once, so that it precedes a rollback that follows the call.
    for (const sql of STATEMENTS) if (await run(sql, values)) return;
  } catch (cause) {
    if (!isTableMissing(cause)) throw cause;
    const advice = 'create it with the SQL that "chronos outbox --schema" prints';
    throw new ConfigError(`the database has no table chronos_outbox; ${advice}`, { cause });
  }
  throw new InvalidError(
    'tx is outside a transaction, or that has ended during this call, which has added nothing; ' +
      'await the call between BEGIN and COMMIT, or leave tx out',
  );
}

function runOf(tx: Transaction): Run {
  if (has<NodePostgres>(tx, 'query', 'escapeLiteral')) {
    return (sql, values) => hasRows(tx.query(sql, values));
  }
  if (has<PostgresJs>(tx, 'unsafe') && ('savepoint' in tx || 'release' in tx)) {
    return (sql, values) => hasRows(tx.unsafe(sql, values));
  }
  if (has<Knex>(tx, 'raw', 'isCompleted')) {
    return (sql, values) => hasRows(tx.raw(sql.replace(PLACEHOLDER, '?'), values));
  }
  if (has<Drizzle>(tx, 'execute', 'rollback')) {
    return (sql, params) =>
      hasRows(tx.execute({ getSQL: () => ({ toQuery: () => ({ sql, params }) }) } as never));
  }
  if (has<Kysely>(tx, 'executeQuery') && tx.isTransaction) {
    return (sql, parameters) => {
      const query = { kind: 'RawNode', sqlFragments: [sql], parameters: [] };
      const compiled = { sql, parameters, query, queryId: { queryId: 'chronos_outbox' } };
      return hasRows(tx.executeQuery(compiled as never));
    };
  }
  if (has<Prisma7>(tx, '$queryRawUnsafe') && !tx.$connect) {
    return (sql, values) => hasRows(tx.$queryRawUnsafe(sql, ...values));
  }
  if (has<Prisma8>(tx, 'execute') && has(tx.raw, 'sql') && !tx.runtime) {
    return async (sql, values) => {
      const template = Object.assign(sql.split(PLACEHOLDER), { raw: sql.split(PLACEHOLDER) });
      const statement = tx.raw.sql(template, ...values).affectedCount();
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
