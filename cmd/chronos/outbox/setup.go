package outbox

import (
	"context"
	_ "embed" // for the schema
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// Schema is the SQL that creates the table, or migrates an older one.
//
//go:embed schema.sql
var Schema string

// tableVersion is the version that Schema gives the table.
const tableVersion = 2

// accessSQL fails for a missing column or privilege, and for row-level security.
const accessSQL = `DELETE FROM chronos_outbox WHERE false;
UPDATE chronos_outbox SET error = record, id_hash = seq, overtaken = overtaken WHERE false`

// setupSQL returns no row without a working trigger. A forced policy binds the trigger too.
const setupSQL = `SELECT coalesce(substring(encode(tgargs, 'escape') FROM '^[0-9]+')::int, 1),
  coalesce(has_sequence_privilege(pg_get_serial_sequence('chronos_outbox', 'seq'), 'SELECT'), false),
  relrowsecurity AND relforcerowsecurity AND NOT (rolsuper OR rolbypassrls),
  EXISTS (SELECT FROM pg_sequence
    WHERE seqrelid = pg_get_serial_sequence('chronos_outbox', 'seq')::regclass AND seqcache > 1)
FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid
  JOIN pg_proc p ON p.oid = tgfoid JOIN pg_roles r ON r.oid = proowner
WHERE tgrelid = 'chronos_outbox'::regclass AND tgname = 'chronos_outbox_commit'
  AND tgenabled IN ('O', 'A')`

var (
	errOldTable = errors.New("chronos_outbox has version 1, whose trigger can fail serializable " +
		"transactions and reorder commits; to migrate it with its rows, " + schemaAdvice)
	errClosedSequence = errors.New("the forwarder may not read the sequence of chronos_outbox, so " +
		"it polls slowly; " + schemaAdvice)
)

// setup is what the catalog says about the table.
type setup struct {
	version                                                   int
	hasTrigger, readsSequence, isTriggerHidden, cachesNumbers bool
}

// problem returns what keeps rows from getting their order. A running forwarder still sends them.
func (s setup) problem() error {
	switch {
	case !s.hasTrigger:
		return fmt.Errorf("%w: chronos_outbox lacks the trigger that orders its rows; %s", errSetup,
			schemaAdvice)
	case s.isTriggerHidden:
		return fmt.Errorf("%w: row-level security could hide rows from the trigger that orders them; "+
			"run ALTER TABLE chronos_outbox NO FORCE ROW LEVEL SECURITY", errSetup)
	case s.cachesNumbers:
		return fmt.Errorf("%w: each session takes numbers ahead, so rows lose their order; "+
			"run ALTER TABLE chronos_outbox ALTER seq SET CACHE 1", errSetup)
	}
	return nil
}

// warning returns why Schema should run, although the table works.
func (s setup) warning() error {
	switch {
	case !s.hasTrigger:
		return nil
	case s.version < tableVersion:
		return errOldTable
	case !s.readsSequence:
		return errClosedSequence
	}
	return nil
}

// hasHorizon reports whether the forwarder can tell which numbers are settled.
func (s setup) hasHorizon() bool { return s.problem() == nil && s.warning() == nil }

// inspect fails if the forwarder cannot use the table at all.
func (t table) inspect(ctx context.Context) (s setup, _ error) {
	err := t.transact(ctx, func(ctx context.Context, tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, accessSQL); err != nil {
			return err
		}
		err := tx.QueryRow(ctx, setupSQL).
			Scan(&s.version, &s.readsSequence, &s.isTriggerHidden, &s.cachesNumbers)
		s.hasTrigger = err == nil
		if errors.Is(err, pgx.ErrNoRows) {
			return nil
		}
		return err
	})
	if err == nil && s.version > tableVersion {
		err = fmt.Errorf("%w: chronos_outbox has version %d, and this forwarder knows %d; upgrade it",
			errSetup, s.version, tableVersion)
	}
	return s, err
}

// check finds a wrong table or a missing privilege before a row is sent.
func (t table) check(ctx context.Context) error {
	s, err := t.inspect(ctx)
	if err != nil {
		return err
	}
	return s.problem()
}

// CreateTable runs Schema, unless the table exists. A migration needs the owner's privileges, and
// holds up the application for a moment, so it is left to the operator.
func (f *Forwarder) CreateTable(ctx context.Context) error {
	return f.table.transact(ctx, func(ctx context.Context, tx pgx.Tx) error {
		exists := false
		err := tx.QueryRow(ctx, "SELECT to_regclass('chronos_outbox') IS NOT NULL").Scan(&exists)
		if err == nil && !exists {
			_, err = tx.Exec(ctx, Schema)
		}
		return err
	})
}
