package outbox

import (
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func TestTLS(t *testing.T) {
	onEachVersion(t, func(s *shop) {
		security, stranger := harness.NewSecurity(s), harness.NewSecurity(s)
		s.db.RequireTLS(security)
		s.admin.Reset()
		cert, key := security.ClientCert("forwarder")
		client := s.url + "?sslcert=" + cert + "&sslkey=" + key
		trusting := client + "&sslrootcert=" + security.CAFile
		var want []string
		for i, url := range []string{
			client, client + "&sslmode=require&channel_binding=require", trusting + "&sslmode=verify-ca",
			trusting + "&sslmode=verify-full&ssl_min_protocol_version=TLSv1.3",
		} {
			s.add("jobs", fmt.Sprintf(`{"value":%d}`, i))
			s.chronos("outbox", "--once", url)
			want = append(want, strconv.Itoa(i))
		}
		s.wantValues("jobs", want...)
		for url, text := range map[string]string{
			s.url + "?sslmode=disable":                                     "refuses the login",
			s.url + "?sslmode=require":                                     "refuses the login",
			client + "&sslmode=verify-full&sslrootcert=" + stranger.CAFile: "not signed by sslrootcert",
			client + "&sslmode=verify-ca&sslrootcert=" + stranger.CAFile:   "not signed by sslrootcert",
		} {
			s.wantFailure(text, "outbox", "--once", url)
		}
		s.url = trusting + "&sslmode=verify-full&ssl_max_protocol_version=TLSv1.2&fallback_application_name=shop"
		s.spawn()
		s.awaitRow("SELECT FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE application_name = 'shop' AND version = 'TLSv1.2'")
	})
}

func TestPgBouncer(t *testing.T) {
	onEachVersion(t, func(s *shop) {
		s.url = strings.Replace(s.url, s.db.Addr(), s.db.Pooler(password), 1)
		for url, text := range map[string]string{
			strings.Replace(s.url, password, "x"+password, 1): "refuses the login",
			s.url + "2":                       "does not exist",
			s.url + "?options=-c%20jit%3Doff": "refuses the setting options",
		} {
			s.wantFailure(text, "outbox", "--once", url)
		}
		s.url += "?keepalives=1&tcp_user_timeout=5000"
		stop := s.startCounting(4)
		killed, other := s.spawn(), s.spawn()
		killed.awaitHealth("")
		s.awaitJobs(100)
		killed.Kill()
		s.awaitJobs(100)
		s.wantCounted(stop())
		other.awaitMetrics(map[string]float64{"waiting_rows": 0, "problems": 0})
	})
}

// The replica has missed a deletion and some numbers. It thus has a row again, and hands out numbers
// that the forwarder has taken for settled.
func TestAPromotedReplica(t *testing.T) {
	onEachVersion(t, func(s *shop) {
		const numbered, lost, later = `format('{"value":%s}', n)`, 100, 150
		s.add("jobs", `{"value":"once"}`)
		standby := s.db.Standby()
		s.wantFailure("only a standby", "outbox", "--once", standby.URL("forwarder:"+password))
		s.url = strings.Replace(s.url, s.db.Addr(), standby.Addr()+","+s.db.Addr(), 1)
		// The forwarder passes over the standby. The lock of the queue keeps its row until that is down.
		blocker := s.begin(s.admin, "SELECT pg_advisory_xact_lock(hashtextextended('jobs', 'chronos_outbox'::regclass::oid::bigint))")
		f := s.spawn()
		f.awaitHealth("")
		standby.Kill()
		s.must(blocker.Rollback(s.Context()))
		s.addMany("jobs", numbered, lost)
		s.awaitForwarded("true")
		s.awaitPolls(15)

		s.must(f.Freeze())
		s.db.Kill()
		standby.Up()
		standby.Promote()
		s.db = standby
		s.admin = s.connect("postgres")
		s.addMany("jobs", strings.Replace(numbered, "n)", fmt.Sprint("n + ", lost, ")"), 1), later)
		s.must(syscall.Kill(f.Pid(), syscall.SIGCONT))
		s.awaitForwarded("true")
		want := []string{"once"}
		for n := range lost + later {
			want = append(want, strconv.Itoa(n+1))
		}
		s.wantValues("jobs", want...)
		f.awaitHealth("")
	}, withStatements)
}
