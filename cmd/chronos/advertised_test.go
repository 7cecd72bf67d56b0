package main

import (
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func startDev(t *testing.T) *serverProcess {
	t.Helper()
	cmd := command(t, "serve", "--dev", "--kafka-addr=127.0.0.1:0", "--http-addr=127.0.0.1:0")
	cmd.Env = append(cmd.Env, "TMPDIR="+t.TempDir())
	s := startCommand(t, cmd)
	t.Cleanup(func() { _ = s.cmd.Process.Signal(syscall.SIGTERM); <-s.rest; _ = s.cmd.Wait() })
	return s
}

// advertise sends a body to the route of the advertised address, and checks the response.
func (r *serverProcess) advertise(t *testing.T, addr string, status int, want string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPut,
		"http://"+r.http+"/v1/advertised-addr", strings.NewReader(`{"addr":"`+addr+`"}`))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if text, _ := io.ReadAll(response.Body); response.StatusCode != status || !strings.Contains(string(text), want) {
		t.Fatalf("%q: %s %s, want %d and %q", addr, response.Status, text, status, want)
	}
}

// mappedPort returns an address that forwards to another, like a published port of a container.
func mappedPort(t *testing.T, to string) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	pipe := func(to, from net.Conn) { _, _ = io.Copy(to, from); _ = to.Close() }
	// The goroutines end with the listener, and with their connections.
	go func() {
		for outer, err := listener.Accept(); err == nil; outer, err = listener.Accept() {
			inner, err := net.Dial("tcp", to)
			if err != nil {
				_ = outer.Close()
				continue
			}
			go pipe(inner, outer)
			go pipe(outer, inner)
		}
	}()
	return listener.Addr().String()
}

func TestDevServerWorksBehindAMappedPort(t *testing.T) {
	t.Parallel()
	s, other := startDev(t), startDev(t)
	mapped := mappedPort(t, s.kafka)
	env := []string{"CHRONOS_BOOTSTRAP=" + mapped}

	s.advertise(t, other.kafka, http.StatusOK, other.kafka)
	taken := "advertises " + other.kafka + ", but another cluster responds there"
	expect(t, env, "produce orders", exitFailed, taken)
	expect(t, env, "doctor", exitFailed, taken)
	expect(t, nil, "doctor --http "+s.http, exitFailed, taken)
	expect(t, nil, "topic describe orders --bootstrap "+other.kafka, exitFailed, "orders")

	s.advertise(t, " "+mapped+`\n`, http.StatusOK, `"`+mapped+`"`)
	for addr, want := range map[string]string{
		"": "want the host:port", "49153": "want host:port", ":1": "can reach",
		"127.0.0.1:0": "can reach", "0.0.0.0:1": "cannot connect to 0.0.0.0",
	} {
		s.advertise(t, addr, http.StatusBadRequest, want)
	}
	expect(t, env, "produce orders", 0, "sent: 1 record")
	expect(t, env, "consume orders --until end", 0, "hello")
	if out := wantOutput(t, 0, "all is well", "doctor", "--bootstrap", mapped); strings.Contains(out, "advertises") {
		t.Errorf("doctor prints %s", out)
	}
	if _, text := get(t, "http://"+s.http+"/v1/brokers"); !strings.Contains(text, mapped) {
		t.Errorf("the brokers are %s", text)
	}
}

func TestCommandsNameAWrongAdvertisedAddress(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s, dead := startDev(t), deadBroker(t)
	env := []string{"CHRONOS_BOOTSTRAP=" + s.kafka}
	expect(t, env, "produce orders", 0, "sent")
	expect(t, env, "queue create jobs", 0, "jobs")
	s.advertise(t, dead, http.StatusOK, dead)

	// Beside the server, a port of the container's host is rightly out of reach.
	wantOutput(t, 0, `(?s)all is well.*note: broker \d+ advertises `+dead+".*--advertised-addr",
		"doctor", "--bootstrap", s.kafka)
	for _, line := range []string{
		"produce orders", "produce new", "consume orders", "consume orders --until end",
		"topic create mails", "topic delete orders --yes",
		"group list", "group describe g", "txn list", "schedule put --topic orders --in 1h",
		"queue create more", "bench produce -n 10",
	} {
		t.Run(line, func(t *testing.T) {
			cmd := command(t, strings.Fields(line)...)
			cmd.Env, cmd.Stdin = append(cmd.Env, env...), strings.NewReader("hello\n")
			code, _, stderr := run(t, cmd)
			if code != exitFailed || !strings.Contains(stderr, "advertises "+dead) ||
				!strings.Contains(stderr, "--advertised-addr") || strings.Contains(stderr, "is the server running?") {
				t.Errorf("exit %d\n%s", code, stderr)
			}
		})
	}
}
