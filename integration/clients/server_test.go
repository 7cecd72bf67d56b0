package clients

import (
	"errors"
	"flag"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

var bootstrap = flag.String("clients.bootstrap", "",
	"address of a running broker to test, instead of starting a server")

// server is shared by all tests, so it cannot be a harness.Server, which ends with one test.
var server struct {
	process   *harness.Process // nil unless it has started
	addr, dir string
}

func TestMain(m *testing.M) {
	flag.Parse()
	if *worker != "" {
		work(*worker, strings.Split(*bootstrap, ","))
	}
	if *mayKill {
		// The driver owns the brokers. On one CPU, harness.Main would raise this limit.
		_ = flag.Set("test.parallel", "1") // A number is always valid.
		os.Exit(m.Run())
	}
	harness.Main(m, stopServer)
}

// serverAddr returns the Kafka address of the server, which starts at the first call.
func serverAddr(t *testing.T) string {
	t.Helper()
	if *bootstrap != "" {
		return *bootstrap
	}
	if err := startServer(); err != nil {
		t.Fatalf("start the server: %v", err)
	}
	select {
	case <-server.process.Exited():
		t.Fatalf("the server exited\n%s", server.process.Logs())
	default:
	}
	return server.addr
}

var startServer = sync.OnceValue(func() (err error) {
	server.dir, err = os.MkdirTemp("", "chronos-clients-")
	if err != nil {
		return err
	}
	launch, addr, err := harness.ServeLaunch(server.dir, "--compaction-check-interval", "50ms")
	if err != nil {
		return err
	}
	server.addr = addr
	server.process, err = launch.Start()
	return err
})

func stopServer() (err error) {
	if server.process != nil {
		err = server.process.Stop()
	}
	return errors.Join(err, os.RemoveAll(server.dir))
}
