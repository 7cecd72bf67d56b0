package postgres

import (
	"fmt"
	"net"
	"os"
	"os/exec"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// Standby starts a streaming replica of the server.
func (s *Server) Standby() *Server {
	s.tb.Helper()
	standby := prepare(s.tb, s.Bin, s.flags)
	s.must(run(asUser(s.Bin+"/pg_basebackup", "-D", standby.dir, "-d", s.URL("postgres"),
		"--write-recovery-conf", "--no-sync", "--checkpoint=fast")...))
	s.tb.Cleanup(standby.stop)
	standby.Up()
	return standby
}

// Promote makes a standby a primary.
func (s *Server) Promote() {
	s.tb.Helper()
	s.must(run(asUser(s.Bin+"/pg_ctl", "promote", "-D", s.dir, "--wait", "--timeout=120")...))
}

// RequireTLS restarts the server. PasswordUser then needs TLS and a client certificate too.
func (s *Server) RequireTLS(security *harness.Security) {
	s.tb.Helper()
	for setting, from := range map[string]string{
		"ssl_ca_file": security.CAFile, "ssl_cert_file": security.CertFile,
		"ssl_key_file": security.KeyFile,
	} {
		text, err := os.ReadFile(from)
		s.must(err)
		s.flags = append(s.flags, "--"+setting+"="+s.write(setting, string(text)))
	}
	s.flags = append(s.flags, "--ssl=on")
	s.write("pg_hba.conf", fmt.Sprintf("hostssl all %s samehost scram-sha-256 clientcert=verify-full\n"+
		"host all %[1]s samehost reject\n"+trustRule, PasswordUser))
	s.Kill()
	s.Up()
}

// poolerConfig has fewer sessions than a forwarder has connections, and uses them in turns.
// Whatever a client leaves in a session is thus gone in its next transaction.
const poolerConfig = `[databases]
shop = host=%s port=%s
[pgbouncer]
listen_addr = %s
listen_port = %s
unix_socket_dir =
pool_mode = transaction
default_pool_size = 3
server_round_robin = 1
server_login_retry = 1
auth_type = scram-sha-256
auth_file = %s
`

// Pooler starts PgBouncer in front of the server, for PasswordUser, and returns its address.
func (s *Server) Pooler(password string) string {
	s.tb.Helper()
	program, err := exec.LookPath("/usr/sbin/pgbouncer")
	if err != nil {
		harness.Missing(s.tb, "PgBouncer is not installed (Debian: apt-get install pgbouncer)")
	}
	host, port := s.freeAddr()
	users := s.write("pgbouncer.users", fmt.Sprintf("%q %q\n", PasswordUser, password))
	config := s.write("pgbouncer.ini", fmt.Sprintf(poolerConfig, s.Host, s.Port, host, port, users))
	command, addr := asUser(program, config), net.JoinHostPort(host, port)
	pooler, err := harness.Launch{Binary: command[0], Args: command[1:], Ready: func() error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	}}.Start()
	s.must(err)
	s.tb.Cleanup(func() {
		pooler.Kill()
		if s.tb.Failed() {
			s.tb.Logf("PgBouncer:\n%s", pooler.Logs())
		}
	})
	return addr
}
