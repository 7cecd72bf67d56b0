package outbox

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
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
	if err != nil {
		return nil, explainParse(err)
	}
	config.MaxConns = connectionsMax
	c := config.ConnConfig
	if err := applyLibpq(&c.Config); err != nil {
		return nil, err
	}
	if c.ValidateConnect == nil { // A standby's rows could be sent, but not deleted.
		c.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsPrimary
	}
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
	case err == nil, errors.Is(err, errSetup):
		return err
	case !isRefusal && errors.Is(err, pgconn.ErrStandbyConnection):
		return errors.New("cannot reach PostgreSQL's primary, but only a standby")
	case errors.Is(err, pgconn.ErrPrimaryConnection), errors.Is(err, pgconn.ErrReadWriteConnection):
		return fmt.Errorf("%w: the forwarder needs the primary; remove target_session_attrs", errSetup)
	case !isRefusal:
		return fmt.Errorf("cannot reach PostgreSQL: %s", networkCause(err))
	case isConnecting:
		return explainLogin(refusal)
	}
	switch refusal.Code {
	case "42P01", "42703":
		return fmt.Errorf("%w: %s; check the database and its search_path, or %s", errSetup,
			refusal.Message, schemaAdvice)
	case "0A000", "25006":
		return fmt.Errorf("PostgreSQL says: %s; give the primary's address, without "+
			"target_session_attrs", refusal.Message)
	case "42501":
		if refusal.Routine == "check_enable_rls" {
			return fmt.Errorf("%w: row-level security could hide rows of chronos_outbox; give the "+
				"forwarder's role BYPASSRLS, or disable it for this table", errSetup)
		}
		return fmt.Errorf("%w: %s; grant SELECT, UPDATE and DELETE on chronos_outbox", errSetup,
			refusal.Message)
	}
	return fmt.Errorf("PostgreSQL says: %s (SQLSTATE %s)", refusal.Message, refusal.Code)
}

// poolerErrors gives PostgreSQL's codes to the refusals of PgBouncer, which has one code for all.
var poolerErrors = map[string]string{
	"authentication failed": "28P01", "no such database": "3D000", "startup parameter": "42704",
}

// explainLogin replaces the server's message, which quotes the user, the database or a setting.
func explainLogin(refusal *pgconn.PgError) error {
	code := refusal.Code
	for part, meant := range poolerErrors {
		if code == "08P01" && strings.Contains(refusal.Message, part) {
			code = meant
		}
	}
	switch code {
	case "28P01", "28000":
		return fmt.Errorf("%w: it refuses the login; check the user, the password and pg_hba.conf; %s",
			errSetup, escapeAdvice)
	case "3D000", "42501":
		return fmt.Errorf("%w: the database does not exist, or is closed to the user; check its name; %s",
			errSetup, escapeAdvice)
	case "42704", "42602", "22023":
		if strings.HasSuffix(refusal.Message, "parameter: options") {
			return fmt.Errorf("%w: its pooler refuses the setting options; use ALTER ROLE SET", errSetup)
		}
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
	case errors.As(err, new(*tls.CertificateVerificationError)),
		errors.As(err, new(x509.UnknownAuthorityError)), errors.As(err, new(x509.HostnameError)):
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
