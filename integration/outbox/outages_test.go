package outbox

import (
	"flag"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"
)

var outage = flag.Duration("outbox.outage", time.Minute, "how long the database and the server are away")

func TestOutages(t *testing.T) {
	s := newShop(t, "jobs")
	running := s.spawn()
	s.add("jobs", `{"value":1}`)
	s.awaitForwarded("true")
	s.brokers[0].Kill()
	s.add("jobs", `{"value":2}`)
	running.awaitHealth("queue jobs: ")
	s.db.Kill()
	starting := s.spawn()
	both := []*forwarder{running, starting}
	for _, f := range both {
		f.awaitHealth("cannot reach PostgreSQL: connection refused")
		f.awaitMetrics(map[string]float64{"missing_queues": 0})
	}
	select {
	case <-running.Exited():
	case <-starting.Exited():
	case <-time.After(*outage):
	}
	s.db.Up()
	s.admin.Reset()
	s.add("jobs", `{"value":3}`)
	s.brokers[0].Up()
	s.awaitForwarded("true")
	s.wantValues("jobs", "1", "2", "3")
	for _, f := range both {
		f.awaitHealth("")
		s.must(f.Stop())
	}
}

// TestAFrozenForwarderLosesItsLock freezes one after its request, and before the deletion of the row.
func TestAFrozenForwarderLosesItsLock(t *testing.T) {
	s := newShop(t, "jobs")
	s.add("jobs", `{"value":1}`)
	obstacle := s.begin(s.admin, "SELECT FROM chronos_outbox FOR UPDATE")
	frozen := s.spawn()
	s.awaitRow("SELECT FROM pg_locks WHERE NOT granted")
	s.must(frozen.Freeze())
	s.must(obstacle.Rollback(t.Context()))
	s.wantValues("jobs", "1")

	s.add("jobs", `{"value":2}`)
	if out := s.chronos("outbox", "--once", s.url, "-o", "json"); out != `{"forwarded":2}`+"\n" {
		t.Errorf("the output is %q", out)
	}
	s.must(syscall.Kill(frozen.Pid(), syscall.SIGCONT))
	s.add("jobs", `{"value":3}`)
	s.awaitForwarded("true")
	s.wantValues("jobs", "1", "2", "3")
}

func TestSettingsNeverShowThePassword(t *testing.T) {
	s := newShop(t, "jobs")
	addr, pairs := s.db.Addr(), fmt.Sprintf("host=%s port=%s ", s.db.Host, s.db.Port)
	variables := []string{"PGHOST=" + s.db.Host, "PGPORT=" + s.db.Port, "PGUSER=forwarder", "PGDATABASE=shop"}
	for _, c := range []struct {
		args, env []string
		code      int
		want      string
	}{
		{[]string{pairs + "user=forwarder dbname=shop password=" + password}, nil, 0, "forwarded rows: 0"},
		{nil, append(variables, "PGPASSWORD="+password), 0, "forwarded rows: 0"},
		{[]string{s.db.URL("forwarder")}, []string{"PGPASSWORD=" + password}, 0, "forwarded rows: 0"},
		{[]string{s.db.URL("forwarder:x" + password)}, nil, 1, "refuses the login"},
		{[]string{s.db.URL("shop:" + password)}, nil, 1, "grant SELECT, UPDATE and DELETE"},
		{[]string{s.db.URL("forwarder:%" + password)}, nil, 2, "is invalid"},
		{[]string{s.url + "?sslmode=require"}, nil, 1, "refused TLS"},
		{[]string{s.url + "?sslmode=verify-full&sslrootcert=" + password}, nil, 2, "sslrootcert: no such file"},
		{[]string{s.url + "?keepalives=1&keepalives_idle=30&gssencmode=prefer&load_balance_hosts=random"}, nil, 0, "rows: 0"},
		{[]string{s.url + "?gssencmode=require"}, nil, 2, "cannot obey the setting gssencmode"},
		{[]string{s.url}, []string{"PGSSLCRL=" + password}, 2, "cannot obey PGSSLCRL"},
		{[]string{s.url + "?target_session_attrs=standby"}, nil, 1, "remove target_session_attrs"},
		{[]string{s.url + "?search_path=other"}, nil, 1, "--schema"},
		{[]string{"postgres://" + addr + "/shop?user=shop&password=a&" + password + "=b"}, nil, 1, "refuses a setting"},
		{[]string{"postgresql+psycopg://forwarder:" + password + "@" + addr + "/shop?a=b"}, nil, 2, "must begin with"},
		{[]string{pairs + "user= password=" + password}, nil, 1, "refuses the login"},
		{[]string{pairs + "user=shop dbname= password=" + password}, nil, 1, "does not exist"},
		{[]string{pairs + "password='" + password}, nil, 2, "is invalid"},
		{[]string{"host=" + s.db.Host, "password=" + password}, nil, 2, "in quotes"},
		{[]string{"--url=" + s.url}, nil, 2, "unknown flag"},
		{[]string{"--schema", s.url}, nil, 2, "only prints SQL"},
		{[]string{""}, nil, 2, "name the database"},
		{[]string{s.url, "--profile", "none"}, nil, 2, "none"},
	} {
		out, code := s.try(c.env, append([]string{"outbox", "--once"}, c.args...)...)
		if code != c.code || !strings.Contains(out, c.want) || strings.Contains(out, password) {
			t.Errorf("%q exits with %d, want %d and %q:\n%s", c.args, code, c.code, c.want, out)
		}
	}
}

func TestAWrongSetupEndsOnlyAStartingForwarder(t *testing.T) {
	s := newShop(t, "jobs")
	running := s.spawn()
	running.awaitHealth("")
	s.sql("DROP TRIGGER chronos_outbox_commit ON chronos_outbox")
	s.wantFailure("lacks the trigger", "outbox", s.url)
	running.awaitHealth("lacks the trigger")
	s.add("jobs", `{"value":1}`)
	s.awaitForwarded("true")
	s.sql("DROP TABLE chronos_outbox")
	running.awaitHealth("does not exist")
	// The new table counts from 1 again, and its row must not pass for a repetition.
	s.sql(s.chronos("outbox", "--schema") + "DROP TRIGGER chronos_outbox_commit ON chronos_outbox;" +
		"GRANT ALL ON chronos_outbox TO forwarder")
	s.add("jobs", `{"value":2}`)
	s.awaitForwarded("true")
	s.wantValues("jobs", "1", "2")
	s.must(running.Stop())
}
