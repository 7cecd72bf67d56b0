package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
)

// This file sends one request through the command, HTTP and apply, and compares what they store and say. The
// cases are in the files interfaces_*_test.go.

// interfaceCase is one request in the spelling of each interface. Each interface gets a name of its own, which
// replaces NAME in all lines. See interfaceSession.send for the form of a line.
type interfaceCase struct {
	name string
	// given has the lines that run first, and prepare does after them what no line can.
	given   []string
	prepare func(*interfaceSession)
	// An empty line means that the interface lacks the operation. apply has only the text of the file.
	command, http, apply string
	// state returns the stored state, or the result of a request that only reads. It may be nil.
	state func(*interfaceSession, interfaceReply) string
	want  interfaceOutcome
	// differences has the outcomes that differ on purpose, by "command", "http" or "apply".
	differences map[string]interfaceOutcome
}

type interfaceOutcome struct {
	state    string
	warnings []string // a part of each warning, in order
	refusal  string   // a part of the error, or "" for success
	because  string   // the reason for an intended difference
}

// interfaceReply is what a user sees of one line.
type interfaceReply struct {
	output, refusal string
	warnings        []string
}

// interfaceSession runs one case through one interface.
type interfaceSession struct {
	t                 *testing.T
	kafka, http, name string
}

func compareInterfaces(t *testing.T, cases []interfaceCase) {
	running := startInProcess(t)
	for i, c := range cases {
		lines := map[string]string{"command": c.command, "http": c.http}
		if c.apply != "" {
			lines["apply"] = "apply -f - <<< " + c.apply
		}
		for _, via := range []string{"command", "http", "apply"} {
			if lines[via] == "" {
				continue
			}
			t.Run(c.name+"/"+via, func(t *testing.T) {
				want, differs := c.differences[via]
				if !differs {
					want = c.want
				} else if want.because == "" {
					t.Error("the difference has no reason")
				}
				name := fmt.Sprintf("case%d%s", i, via)
				s := &interfaceSession{t, running.KafkaAddr().String(), running.HTTPAddr().String(), name}
				s.check(&c, lines[via], want)
			})
		}
	}
}

// startInProcess starts a server whose clients are the restricted team of team_test.go.
func startInProcess(t *testing.T) *server.Server {
	c, flags := config.Default(), pflag.NewFlagSet("serve", pflag.ContinueOnError)
	c.Dev, c.KafkaAddr, c.HTTPAddr = true, "127.0.0.1:0", "127.0.0.1:0"
	c.Register(flags)
	args, _ := enforcing(t)
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	if err := c.Resolve(flags, nil); err != nil {
		t.Fatal(err)
	}
	s, err := server.Start(t.Context(), server.Options{Config: c})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	if !s.AwaitCoordinators(t.Context()) {
		t.Fatal("the coordinators did not start")
	}
	admitTeam(t, s.HTTPAddr().String())
	return s
}

func (s *interfaceSession) check(c *interfaceCase, line string, want interfaceOutcome) {
	for _, earlier := range c.given {
		s.must(earlier)
	}
	if c.prepare != nil {
		c.prepare(s)
	}
	got := s.send(line)
	if (got.refusal == "") != (want.refusal == "") || !strings.Contains(got.refusal, want.refusal) {
		s.t.Fatalf("the error is %q, want %q", got.refusal, want.refusal)
	}
	areAlike := len(got.warnings) == len(want.warnings)
	for i := 0; areAlike && i < len(want.warnings); i++ {
		areAlike = strings.Contains(got.warnings[i], want.warnings[i])
	}
	if !areAlike {
		s.t.Errorf("the warnings are %q, want %q", got.warnings, want.warnings)
	}
	if c.state != nil {
		if state := c.state(s, got); state != want.state {
			s.t.Errorf("the state is %q, want %q", state, want.state)
		}
	}
}

// must returns the output of a line that has to succeed.
func (s *interfaceSession) must(line string) string {
	s.t.Helper()
	reply := s.send(line)
	if reply.refusal != "" {
		s.t.Fatalf("%s: %s", line, reply.refusal)
	}
	return reply.output
}

// send runs "METHOD /path BODY", or the arguments of chronos. An argument may have single quotes, and the text
// after " <<< " is the standard input. The reply has NAME in place of the session's name.
func (s *interfaceSession) send(line string) interfaceReply {
	line = strings.ReplaceAll(line, "NAME", s.name)
	if method, rest, _ := strings.Cut(line, " "); strings.HasPrefix(rest, "/") {
		path, body, _ := strings.Cut(rest, " ")
		return s.request(method, path, body)
	}
	line, input, _ := strings.Cut(line, " <<< ")
	var args []string
	for i, part := range strings.Split(line, "'") {
		if i%2 == 0 {
			args = append(args, strings.Fields(part)...)
		} else {
			args = append(args, part)
		}
	}
	return s.execute(args, input)
}

func (s *interfaceSession) unnamed(text string) string {
	return strings.ReplaceAll(text, s.name, "NAME")
}

func (s *interfaceSession) execute(args []string, input string) (reply interfaceReply) {
	var out, notices bytes.Buffer
	root := newRoot()
	root.SetArgs(append(args, "--bootstrap", s.kafka))
	root.SetIn(strings.NewReader(input))
	root.SetOut(&out)
	root.SetErr(&notices)
	if err := root.ExecuteContext(s.t.Context()); err != nil {
		reply.refusal = s.unnamed(notices.String() + err.Error())
	}
	reply.output = s.unnamed(out.String())
	for line := range strings.Lines(s.unnamed(notices.String()) + reply.output) {
		// A plan of apply names the key no-worker-warning.
		if before, warning, ok := strings.Cut(line, "warning: "); ok && !strings.HasSuffix(before, "-") {
			reply.warnings = append(reply.warnings, strings.TrimSpace(warning))
		}
	}
	return reply
}

func (s *interfaceSession) request(method, path, body string) interfaceReply {
	r, err := http.NewRequestWithContext(s.t.Context(), method, "http://"+s.http+path, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	var fields struct {
		Detail   string
		Warnings []string
	}
	reply := interfaceReply{output: s.unnamed(string(text))}
	s.decode(reply.output, &fields)
	reply.warnings = fields.Warnings
	if response.StatusCode >= http.StatusBadRequest {
		reply.refusal = cmp.Or(fields.Detail, response.Status)
	}
	return reply
}

func (s *interfaceSession) decode(text string, into any) {
	s.t.Helper()
	if err := json.Unmarshal([]byte(text), into); err != nil {
		s.t.Fatalf("%v in %s", err, text)
	}
}
