package pipelines

import (
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/postgres"
)

// database is a temporary PostgreSQL server with the database shop.
type database struct {
	*postgres.Server
	t *testing.T
}

func startPostgres(t *testing.T) *database {
	return &database{postgres.Start(t, "--wal_level=logical", "--fsync=off", "--shared_buffers=16MB"), t}
}

// sql runs statements in the database shop, and returns the rows.
func (d *database) sql(statements string) string {
	d.t.Helper()
	return run(d.t, statements, d.Bin+"/psql", "--no-psqlrc", "--quiet", "--tuples-only", "--no-align",
		"--set=ON_ERROR_STOP=1", d.URL("postgres"))
}
