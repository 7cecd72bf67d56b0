package outbox

import (
	"context"
	_ "embed" // for the schema
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// Schema is the SQL that creates the table.
//
//go:embed schema.sql
var Schema string

// beginSQL starts every transaction.
//   - With READ COMMITTED, a read sees what the previous holder of the lock has deleted.
//   - READ WRITE fails on a standby, whose rows could be sent but not deleted.
//   - The timeouts take the lock from a frozen forwarder.
//   - The table is usually empty when it is analyzed, so the planner would scan and sort a backlog.
const beginSQL = `BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE;
SET LOCAL idle_in_transaction_session_timeout = '30s'; SET LOCAL statement_timeout = '30s';
SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL enable_sort = off;
SET LOCAL jit = off`

// queuesSQL jumps from queue to queue in the index, however many rows each has.
const queuesSQL = `WITH RECURSIVE names AS (
  (SELECT queue FROM chronos_outbox WHERE error IS NULL AND queue >= $1 ORDER BY queue LIMIT 1)
  UNION ALL
  SELECT (SELECT queue FROM chronos_outbox WHERE error IS NULL AND queue > names.queue ORDER BY queue LIMIT 1)
  FROM names WHERE queue IS NOT NULL
) SELECT queue FROM names WHERE queue IS NOT NULL LIMIT $2`

const lockSQL = `SELECT pg_try_advisory_xact_lock(hashtextextended($1, 'chronos_outbox'::regclass::oid::bigint))`

// readSQL returns the records that fit into $3 bytes, or the first alone if it fits into $4. It
// returns NULL for the others. Their size is known without reading them.
const readSQL = `SELECT seq, (extract(epoch FROM created) * 1e6)::bigint,
  (extract(epoch FROM statement_timestamp()) * 1e6)::bigint, octet_length(record),
  CASE WHEN sum(octet_length(record)) OVER earlier <= CASE row_number() OVER earlier WHEN 1 THEN $4::int ELSE $3::int END
    THEN record END
FROM chronos_outbox WHERE queue = $1 AND error IS NULL
WINDOW earlier AS (ORDER BY seq ROWS UNBOUNDED PRECEDING) ORDER BY seq LIMIT $2`

// deleteSQL takes descending numbers. Without their range, a planner that believes the queue to be
// short would filter all its rows.
const deleteSQL = `DELETE FROM chronos_outbox WHERE queue = $1 AND seq = ANY ($2::bigint[])
  AND seq BETWEEN ($2::bigint[])[cardinality($2::bigint[])] AND ($2::bigint[])[1]`

// overtakeSQL keeps an operator from retrying a refused row after a later one with its ID.
const overtakeSQL = `UPDATE chronos_outbox SET overtaken = true
WHERE queue = $1 AND error IS NOT NULL AND NOT overtaken AND id_hash = ANY ($3::bigint[])
  AND seq < ($2::bigint[])[array_position($3::bigint[], id_hash)]`

const refuseSQL = `UPDATE chronos_outbox SET error = $3, id_hash = nullif($4::bigint, 0) WHERE queue = $1 AND seq = $2`

const triggerSQL = `SELECT EXISTS (SELECT FROM pg_trigger
WHERE tgrelid = 'chronos_outbox'::regclass AND tgname = 'chronos_outbox_commit' AND tgenabled <> 'D')`

const countSQL = `SELECT count(*) - count(error), count(error),
  coalesce(extract(epoch FROM statement_timestamp() - min(created) FILTER (WHERE error IS NULL)), 0)::float8
FROM chronos_outbox`

// table runs the queries. Its errors may be shown.
type table struct{ pool *pgxpool.Pool }

// transact commits what do has done, unless that fails. do must return only errors of pgx.
func (t table) transact(ctx context.Context, do func(pgx.Tx) error) error {
	err := pgx.BeginTxFunc(ctx, t.pool, pgx.TxOptions{BeginQuery: beginSQL}, do)
	if err != nil {
		t.pool.Reset() // After a failover, the other connections lead to the old primary too.
	}
	return explain(err)
}

// CreateTable runs Schema, unless the table exists. Its locks would then wait for the
// application's open transactions.
func (f *Forwarder) CreateTable(ctx context.Context) error {
	return f.table.transact(ctx, func(tx pgx.Tx) error {
		exists := false
		err := tx.QueryRow(ctx, "SELECT to_regclass('chronos_outbox') IS NOT NULL").Scan(&exists)
		if err == nil && !exists {
			_, err = tx.Exec(ctx, Schema)
		}
		return err
	})
}

// check finds a wrong table or a missing privilege before a row is sent.
func (t table) check(ctx context.Context) error {
	hasTrigger := false
	err := t.transact(ctx, func(tx pgx.Tx) error {
		if err := settle(ctx, tx, "", result{}); err != nil {
			return err
		}
		return tx.QueryRow(ctx, triggerSQL).Scan(&hasTrigger)
	})
	if err == nil && !hasTrigger {
		return fmt.Errorf("%w: chronos_outbox lacks the trigger that orders its rows; %s", errSetup, schemaAdvice)
	}
	return err
}

// queues returns up to limit queues with waiting rows, in the database's order from the name first.
func (t table) queues(ctx context.Context, first string, limit int) (names []string, _ error) {
	err := t.transact(ctx, func(tx pgx.Tx) (err error) {
		rows, _ := tx.Query(ctx, queuesSQL, first, limit) // The rows have its error too.
		names, err = pgx.CollectRows(rows, pgx.RowTo[string])
		return err
	})
	return names, err
}

// census describes the whole table.
type census struct{ waiting, refused, oldestSeconds float64 }

func (t table) count(ctx context.Context) (c census, _ error) {
	err := t.pool.QueryRow(ctx, countSQL).Scan(&c.waiting, &c.refused, &c.oldestSeconds)
	return c, explain(err)
}

func tryLock(ctx context.Context, tx pgx.Tx, queue string) (isLocked bool, _ error) {
	err := tx.QueryRow(ctx, lockSQL, queue).Scan(&isLocked)
	return isLocked, err
}

// read returns the first waiting rows of a queue. It has no cursor, because a row with a lower
// number can become visible later.
func read(ctx context.Context, tx pgx.Tx, queue string, limit int) ([]row, error) {
	rows, _ := tx.Query(ctx, readSQL, queue, limit, batchBytesMax, recordBytesMax) // as in queues
	return pgx.CollectRows(rows, func(from pgx.CollectableRow) (r row, _ error) {
		var nowMicros int64
		err := from.Scan(&r.seq, &r.createdMicros, &nowMicros, &r.bytes, &r.text)
		r.age = time.Duration(nowMicros-r.createdMicros) * time.Microsecond
		return r, err
	})
}

// settle marks the refused rows, and deletes those whose records the server has stored.
func settle(ctx context.Context, tx pgx.Tx, queue string, done result) error {
	var b pgx.Batch
	for _, r := range done.refused {
		b.Queue(refuseSQL, queue, r.seq, storable(r.cause.Error()), r.idHash())
	}
	var all, named, hashes []int64
	for _, r := range slices.Backward(done.stored) { // overtakeSQL must find an ID's last row.
		all = append(all, r.seq)
		if r.id != "" {
			named, hashes = append(named, r.seq), append(hashes, r.idHash())
		}
	}
	b.Queue(deleteSQL, queue, all)
	b.Queue(overtakeSQL, queue, named, hashes)
	return tx.SendBatch(ctx, &b).Close()
}

// storable escapes what a database's encoding may lack, so that marking a row cannot fail.
func storable(text string) string {
	var out []byte
	for _, r := range text {
		if r < ' ' || r > '~' {
			out = fmt.Appendf(out, `\u%04x`, r)
		} else {
			out = append(out, byte(r))
		}
	}
	return string(out)
}
