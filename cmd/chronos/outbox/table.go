package outbox

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// The table is usually empty when it is analyzed, so the planner finds all plans equally cheap. The
// queries leave it one: sorting is off, and each asks for the order of the index that it needs.

// beginSQL starts every transaction.
//   - With READ COMMITTED, a read sees what the previous holder of the lock has deleted. It also
//     takes no predicate lock, which could fail the application's serializable transactions.
//   - READ WRITE fails on a standby, whose rows could be sent but not deleted.
//   - The timeouts take the lock from a frozen forwarder.
//   - Without row_security, a policy causes an error instead of hiding rows.
const beginSQL = `BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE;
SET LOCAL idle_in_transaction_session_timeout = '30s'; SET LOCAL statement_timeout = '30s';
SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL enable_sort = off;
SET LOCAL jit = off; SET LOCAL max_parallel_workers_per_gather = 0; SET LOCAL row_security = off`

// epochSQL differs for another server, after a restart, after a crash of one session, which resets
// the statistics, and for a sequence that is new or has been restarted.
const epochSQL = `concat_ws(' ', extract(epoch FROM pg_postmaster_start_time()),
  extract(epoch FROM pg_stat_get_bgwriter_stat_reset_time()),
  pg_relation_filenode(pg_get_serial_sequence('chronos_outbox', 'seq')))`

const numberingSQL = `SELECT ` + epochSQL + `, CASE WHEN has_sequence_privilege(numbers, 'SELECT')
  THEN coalesce(pg_sequence_last_value(numbers) + 1, 0) ELSE 0 END
FROM pg_get_serial_sequence('chronos_outbox', 'seq') numbers`

const committersSQL = `SELECT objid::bigint FROM pg_locks
WHERE locktype = 'advisory' AND objsubid = 2 AND classid = 'chronos_outbox'::regclass
  AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`

// sweepSQL jumps from queue to queue in the index, however many rows each has.
const sweepSQL = `WITH RECURSIVE heads AS (
  (SELECT queue, seq FROM chronos_outbox WHERE error IS NULL AND queue >= $1 ORDER BY queue, seq LIMIT 1)
  UNION ALL
  SELECT next.* FROM heads, LATERAL (SELECT queue, seq FROM chronos_outbox
    WHERE error IS NULL AND queue > heads.queue ORDER BY queue, seq LIMIT 1) next
) SELECT * FROM heads LIMIT $2`

const recentSQL = `SELECT queue, min(seq) FROM (
  SELECT queue, seq FROM chronos_outbox WHERE seq >= $1 AND error IS NULL ORDER BY seq
) recent GROUP BY queue LIMIT $2`

// retriedSQL relies on refuseSQL, which gives each refused row a hash.
const retriedSQL = `SELECT queue, min(seq) FROM (
  SELECT queue, seq FROM chronos_outbox WHERE id_hash IS NOT NULL AND error IS NULL ORDER BY id_hash
) retried GROUP BY queue LIMIT $1`

const lockSQL = `SELECT
  pg_try_advisory_xact_lock(hashtextextended($1, 'chronos_outbox'::regclass::oid::bigint)), ` +
	epochSQL

// readSQL returns the records that fit into $4 bytes, or the first alone if it fits into $5. It
// returns NULL for the others. Their size is known without reading them.
const readSQL = `SELECT seq, (extract(epoch FROM created) * 1e6)::bigint,
  (SELECT (extract(epoch FROM statement_timestamp()) * 1e6)::bigint), octet_length(record),
  CASE WHEN sum(octet_length(record)) OVER earlier <= CASE row_number() OVER earlier WHEN 1 THEN $5::int ELSE $4::int END
    THEN record END
FROM chronos_outbox WHERE (queue, seq) >= ($1, $2) AND queue <= $1 AND error IS NULL
WINDOW earlier AS (ORDER BY queue, seq ROWS UNBOUNDED PRECEDING) ORDER BY queue, seq LIMIT $3`

// amongSQL takes ascending numbers. Without their range, a planner that believes the queue to be
// short would filter all its rows.
const amongSQL = ` WHERE queue = $1 AND seq = ANY ($2::bigint[])
  AND seq BETWEEN ($2::bigint[])[1] AND ($2::bigint[])[cardinality($2::bigint[])]`

const (
	deleteSQL = `DELETE FROM chronos_outbox` + amongSQL
	remainSQL = `SELECT count(*) FROM chronos_outbox` + amongSQL + ` AND error IS NULL`
	refuseSQL = `UPDATE chronos_outbox SET error = $3, id_hash = $4 WHERE queue = $1 AND seq = $2`
)

// namesakesSQL finds the rows with the given hashes that were once refused. An operator may have
// just released one. Only a table for which $3 is true has an index of those.
const namesakesSQL = `(SELECT seq, id_hash FROM chronos_outbox
  WHERE queue = $1 AND id_hash = ANY ($2::bigint[]) AND error IS NOT NULL AND NOT overtaken ORDER BY id_hash)
UNION ALL (SELECT seq, id_hash FROM chronos_outbox
  WHERE queue = $1 AND id_hash = ANY ($2::bigint[]) AND error IS NULL AND $3::boolean ORDER BY id_hash)`

// overtakeSQL keeps a refused row from being retried after a later one with its ID.
const overtakeSQL = `UPDATE chronos_outbox SET overtaken = true,
  error = coalesce(error, 'a later row with this ID was forwarded before the retry')` + amongSQL

// countSQL counts the rows from the number $1 on, and below it those of the queues $2 from their
// floors $3 on.
const countSQL = `SELECT count(*),
  (SELECT count(*) FROM (SELECT FROM chronos_outbox WHERE error IS NOT NULL ORDER BY queue, id_hash) refused),
  coalesce(extract(epoch FROM statement_timestamp() - min(created)), 0)::float8
FROM (
  (SELECT created FROM chronos_outbox WHERE seq >= $1 AND error IS NULL ORDER BY seq)
  UNION ALL
  SELECT created FROM unnest($2::text[], $3::bigint[]) lane(name, floor), LATERAL (
    SELECT created FROM chronos_outbox
    WHERE (queue, seq) >= (name, floor) AND (queue, seq) < (name, $1) AND queue <= name AND error IS NULL
    ORDER BY queue, seq) below
) waiting`

// errIgnored is the problem of a table whose rows would be sent again and again.
var errIgnored = fmt.Errorf("%w: a trigger or a rule keeps the forwarder from deleting or marking "+
	"rows of chronos_outbox; drop it", errSetup)

// table runs the queries, each within stepTimeout. Its errors may be shown.
type table struct{ pool *pgxpool.Pool }

// call runs do, which must return only errors of pgx and those that wrap errSetup.
func (t table) call(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	err := do(ctx)
	if err != nil {
		t.pool.Reset() // After a failover, the other connections lead to the old primary too.
	}
	return explain(err)
}

// transact is like call, and commits what do has done, unless that fails.
func (t table) transact(ctx context.Context, do func(context.Context, pgx.Tx) error) error {
	return t.call(ctx, func(ctx context.Context) error {
		return pgx.BeginTxFunc(ctx, t.pool, pgx.TxOptions{BeginQuery: beginSQL},
			func(tx pgx.Tx) error { return do(ctx, tx) })
	})
}

func (t table) numbering(ctx context.Context) (n numbering, _ error) {
	err := t.call(ctx, func(ctx context.Context) error {
		return t.pool.QueryRow(ctx, numberingSQL).Scan(&n.epoch, &n.next)
	})
	return n, err
}

// committers identifies the transactions that have numbered a row, and have not ended.
func (t table) committers(ctx context.Context) (all []int64, _ error) {
	err := t.call(ctx, func(ctx context.Context) (err error) {
		rows, _ := t.pool.Query(ctx, committersSQL) // The rows have its error too.
		all, err = pgx.CollectRows(rows, pgx.RowTo[int64])
		return err
	})
	return all, err
}

// heads runs sweepSQL, recentSQL or retriedSQL.
func (t table) heads(ctx context.Context, query string, args ...any) (all []head, _ error) {
	err := t.transact(ctx, func(ctx context.Context, tx pgx.Tx) (err error) {
		rows, _ := tx.Query(ctx, query, args...) // as in committers
		all, err = pgx.CollectRows(rows, func(from pgx.CollectableRow) (h head, _ error) {
			err := from.Scan(&h.queue, &h.seq)
			return h, err
		})
		return err
	})
	return all, err
}

// census describes the whole table.
type census struct{ waiting, refused, oldestSeconds float64 }

func (t table) count(ctx context.Context, s *status) (c census, _ error) {
	err := t.transact(ctx, func(ctx context.Context, tx pgx.Tx) error {
		return tx.QueryRow(ctx, countSQL, s.listed, s.queues, s.floors).
			Scan(&c.waiting, &c.refused, &c.oldestSeconds)
	})
	return c, err
}

// tryLock returns false if another forwarder has the queue.
func tryLock(ctx context.Context, tx pgx.Tx, queue string) (isLocked bool, epoch string, _ error) {
	err := tx.QueryRow(ctx, lockSQL, queue).Scan(&isLocked, &epoch)
	return isLocked, epoch, err
}

// read returns the first waiting rows of a queue.
func read(ctx context.Context, tx pgx.Tx, queue string, floor int64, limit int) ([]row, error) {
	rows, _ := tx.Query(ctx, readSQL, queue, floor, limit, batchBytesMax, recordBytesMax) // as above
	return pgx.CollectRows(rows, func(from pgx.CollectableRow) (r row, _ error) {
		var nowMicros int64
		err := from.Scan(&r.seq, &r.createdMicros, &nowMicros, &r.bytes, &r.text)
		r.age = time.Duration(nowMicros-r.createdMicros) * time.Microsecond
		return r, err
	})
}

// settle marks the refused rows, and deletes those whose records the server has stored.
func settle(ctx context.Context, tx pgx.Tx, queue string, done result) error {
	changed := int64(0)
	count := func(tag pgconn.CommandTag) error {
		changed += tag.RowsAffected()
		return nil
	}
	var b pgx.Batch
	for _, r := range done.refused {
		b.Queue(refuseSQL, queue, r.seq, storable(r.cause.Error()), r.idHash()).Exec(count)
	}
	stored := make([]int64, len(done.stored))
	for i := range done.stored {
		stored[i] = done.stored[i].seq
	}
	b.Queue(deleteSQL, queue, stored).Exec(count)
	err := tx.SendBatch(ctx, &b).Close()
	if err != nil || changed == int64(len(stored)+len(done.refused)) {
		return err
	}
	remaining := 0 // An operator may have deleted the others.
	err = tx.QueryRow(ctx, remainSQL, queue, done.ended()).Scan(&remaining)
	if err == nil && remaining > 0 {
		return errIgnored
	}
	return err
}

// overtake marks the refused rows that come before a stored one with their ID.
func overtake(ctx context.Context, tx pgx.Tx, queue string, stored []record, hasIndex bool) error {
	last := map[int64]int64{}
	for i := range stored {
		if r := &stored[i]; r.id != "" {
			last[r.idHash()] = r.seq
		}
	}
	if len(last) == 0 {
		return nil
	}
	var seq, hash int64
	var overtaken []int64
	hashes := slices.Collect(maps.Keys(last))
	rows, _ := tx.Query(ctx, namesakesSQL, queue, hashes, hasIndex) // as above
	_, err := pgx.ForEachRow(rows, []any{&seq, &hash}, func() error {
		if seq < last[hash] {
			overtaken = append(overtaken, seq)
		}
		return nil
	})
	if err == nil && len(overtaken) > 0 {
		slices.Sort(overtaken)
		_, err = tx.Exec(ctx, overtakeSQL, queue, overtaken)
	}
	return err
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
