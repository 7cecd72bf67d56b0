package examples

import (
	"bufio"
	"io"
	"net/http"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestServicesAreShort(t *testing.T) {
	for _, q := range quickStarts {
		if lines := strings.Count(read(t, path.Join(q.dir(), q.source)), "\n"); q.isService && lines >= 40 {
			t.Errorf("%s has %d lines", q.source, lines)
		}
	}
}

// testService runs a section's commands, of which the last starts the reminder service.
func testService(t *testing.T, server *harness.Server, dir string, blocks [][]string) {
	t.Helper()
	script, want := transcript(blocks)
	cmd := shellCommand(t, server, dir, script)
	cmd.Stderr = t.Output()
	output, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = cmd.Cancel(), cmd.Wait() }() // A service ends only by a signal.
	for got, lines := "", bufio.NewScanner(output); !matches(got, want); {
		if !lines.Scan() {
			t.Fatalf("the commands printed\n%s\nwant\n%s", got, want)
		}
		got += strings.ReplaceAll(lines.Text(), colorReset, "") + "\n"
	}
	awaitText(t, server, "schedules/history?id=invoice-7", `"fate":"cancelled"`)
	awaitText(t, server, "shares/mails", `"accepted":1`)
}

func awaitText(t *testing.T, server *harness.Server, route, want string) {
	t.Helper()
	for poll, end := time.Tick(50*time.Millisecond), time.Now().Add(testenv.Patience); ; <-poll {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+server.HTTPAddr()+"/v1/"+route, nil)
		if err != nil {
			t.Fatal(err)
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(response.Body) // A part of it is tried again.
		_ = response.Body.Close()
		if strings.Contains(string(body), want) {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%s gives %s, want %s", route, body, want)
		}
	}
}
