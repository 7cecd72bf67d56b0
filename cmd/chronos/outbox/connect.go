package outbox

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// No error in this file quotes any part of the URL. A password with a character that should have
// been escaped can end up in the host, the user, the database or a setting, where no redaction
// would find it.

const (
	connectTimeout = 10 * time.Second
	// connectionsMax serves the turns, the list of queues and a scrape.
	connectionsMax = turnsMax + 2

	escapeAdvice = "in a URL, write a password's special characters as %XX, or use PGPASSWORD"
	schemaAdvice = "run chronos outbox --schema | psql URL"
)

// errSetup marks what only an operator can repair.
var errSetup = errors.New("cannot use PostgreSQL")

// newPool connects to nothing yet.
func newPool(url string) (*pgxpool.Pool, error) {
	scheme, _, isURL := strings.Cut(url, "://")
	if isURL && !strings.Contains(scheme, "=") && scheme != "postgres" && scheme != "postgresql" {
		return nil, usage.Errorf("the database's URL must begin with postgres:// or postgresql://")
	}
	config, err := pgxpool.ParseConfig(url)
	if file, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, usage.Errorf("cannot read a file that the database's settings name: %v", file.Err)
	} else if err != nil {
		return nil, usage.Errorf("the database's URL or a PG* variable is invalid, and is not shown, because it may "+
			"have a password; write postgres://USER@HOST:PORT/DATABASE or key=value pairs; %s", escapeAdvice)
	}
	config.MaxConns = connectionsMax
	c := config.ConnConfig
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, connectTimeout)
	// A pooler such as PgBouncer may give each transaction another session, without its statements.
	c.DefaultQueryExecMode = pgx.QueryExecModeExec
	c.RuntimeParams["client_encoding"] = "UTF8"
	c.RuntimeParams["application_name"] = cmp.Or(c.RuntimeParams["application_name"], "chronos outbox")
	return pgxpool.NewWithConfig(context.Background(), config)
}

// explain converts an error of pgx to one that may be shown. It returns nil for nil.
func explain(err error) error {
	refusal, isRefusal := errors.AsType[*pgconn.PgError](err)
	isConnecting := errors.As(err, new(*pgconn.ConnectError))
	switch {
	case err == nil:
		return nil
	case !isRefusal:
		return fmt.Errorf("cannot reach PostgreSQL: %s", networkCause(err))
	case isConnecting:
		return explainLogin(refusal.Code)
	}
	switch refusal.Code {
	case "42P01", "42703":
		return fmt.Errorf("%w: %s; check the database and its search_path, or %s", errSetup,
			refusal.Message, schemaAdvice)
	case "42501":
		return fmt.Errorf("%w: %s; grant SELECT, UPDATE and DELETE on chronos_outbox", errSetup,
			refusal.Message)
	}
	return fmt.Errorf("PostgreSQL says: %s (SQLSTATE %s)", refusal.Message, refusal.Code)
}

// explainLogin replaces the server's message, which quotes the user, the database or a setting.
func explainLogin(code string) error {
	switch code {
	case "28P01", "28000":
		return fmt.Errorf("%w: it refuses the login; check the user, the password and pg_hba.conf; %s",
			errSetup, escapeAdvice)
	case "3D000", "42501":
		return fmt.Errorf("%w: the database does not exist, or is closed to the user; check its name; %s",
			errSetup, escapeAdvice)
	case "42704", "42602", "22023":
		return fmt.Errorf("%w: it refuses a setting in the URL; its log names the setting", errSetup)
	case "57P03":
		return errors.New("PostgreSQL is starting or stopping")
	case "53300":
		return errors.New("PostgreSQL has too many connections")
	}
	return fmt.Errorf("PostgreSQL refuses the connection with SQLSTATE %s; see its log", code)
}

func networkCause(err error) string {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	switch {
	case errors.As(err, new(*net.DNSError)), errors.As(err, new(*net.AddrError)):
		return "cannot look up its host"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "its certificate is not valid for its host, or not signed by sslrootcert"
	case errors.Is(err, context.DeadlineExceeded), pgconn.Timeout(err):
		return "it has not responded in time"
	}
	// Only the wrappers of the remaining errors name the host and the user.
	for {
		switch wrapper := err.(type) { //nolint:errorlint // This loop does the unwrapping.
		case interface{ Unwrap() []error }:
			err = wrapper.Unwrap()[0]
		default:
			if errors.Unwrap(err) == nil {
				return err.Error()
			}
			err = errors.Unwrap(err)
		}
	}
}
