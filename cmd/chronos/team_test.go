package main

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/admin"
)

// This file makes the clients of a test's server the restricted team of the manual, so that the tests of commands
// also show that what a team is allowed to do works.
//
// The team is User:ANONYMOUS, so its clients need no credentials, and hash no password. It has the ACLs that the
// manual's commands give to billing, with each of teamPrefixes in place of "billing.".

const accessPage, teamPassword = "../../docs/security/access.md", "a-long-enough-password"

// teamPrefixes cover the names that begin with a lowercase letter, except for dead-letter topics.
var teamPrefixes = strings.Fields("a b c da de di do dr du e f g h i j k l m n o p q r s t u v w x y z")

// teamCommands returns the manual's commands that create a team, for a team with the given name.
func teamCommands(t *testing.T, team string) (lines []string) {
	t.Helper()
	page, err := os.ReadFile(accessPage)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(page)) {
		if strings.HasPrefix(line, "chronos user create billing ") || strings.HasPrefix(line, "chronos acl create billing ") {
			lines = append(lines, strings.NewReplacer("chronos ", "", "billing", team, "'", "").Replace(line))
		}
	}
	if len(lines) < 2 {
		t.Fatalf("%s no longer creates the team billing", accessPage)
	}
	return lines
}

// enforcing returns the flags of a server that enforces ACLs, and has the user admin.
func enforcing(t *testing.T) (flags []string, passwordFile string) {
	t.Helper()
	passwordFile = filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(passwordFile, []byte(teamPassword), 0o600); err != nil {
		t.Fatal(err)
	}
	return []string{"--authorization=enforce", "--admin-password-file=" + passwordFile}, passwordFile
}

// site is a server with passwords. Each of its users has a profile.
type site struct {
	t      *testing.T
	server *serverProcess
	home   string
}

func newSite(t *testing.T, teams ...string) site {
	t.Helper()
	flags, passwordFile := enforcing(t)
	s := site{t, start(t, t.TempDir(), append(flags, "--kafka-protocol=sasl_plaintext")...), t.TempDir()}
	t.Cleanup(func() { s.server.stop(t, syscall.SIGKILL) })
	s.addProfile("admin", passwordFile)
	for _, team := range teams {
		for _, line := range teamCommands(t, team) {
			s.expect("admin", line, "")
		}
		s.addProfile(team, team+".password")
	}
	return s
}

func (s site) addProfile(user, passwordFile string) {
	s.t.Helper()
	s.expect(user, "profile set "+user+" --bootstrap "+s.server.kafka+" --user "+user+" --password-file "+passwordFile, "")
}

// expect runs a line as a user, and checks that the output has a text. A line that begins with "!" must fail.
func (s site) expect(user, line, want string) {
	s.t.Helper()
	cmd := command(s.t, strings.Fields(strings.TrimPrefix(line, "!"))...)
	cmd.Dir, cmd.Stdin = s.home, strings.NewReader("hello\n")
	cmd.Env = append(cmd.Env, "HOME="+s.home, "CHRONOS_PROFILE="+user)
	if code, out, notices := run(s.t, cmd); (code != 0) != (line[0] == '!') || !strings.Contains(out+notices, want) {
		s.t.Errorf("%s: chronos %s: exit %d, want %q in\n%s%s", user, line, code, want, out, notices)
	}
}

// asAdmin sends a request that must succeed, and decodes the response.
func asAdmin(t *testing.T, method, url string, body, into any) {
	t.Helper()
	var sent bytes.Buffer
	if body != nil {
		_ = json.NewEncoder(&sent).Encode(body) // The server reports a missing body.
	}
	r, err := http.NewRequestWithContext(t.Context(), method, url, &sent)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	r.SetBasicAuth("admin", teamPassword)
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if text, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusOK || json.Unmarshal(text, into) != nil {
		t.Fatalf("%s %s: %s %s", method, url, response.Status, text)
	}
}

// manualACLs has the result of the manual's commands, which run once for all tests.
var manualACLs struct {
	sync.Once
	admin.ACLPage
}

// admitTeam gives the team its ACLs on a server that has the flags of enforcing.
func admitTeam(t *testing.T, httpAddr string) {
	t.Helper()
	manualACLs.Do(func() {
		asAdmin(t, "GET", "http://"+newSite(t, "billing").server.http+"/v1/acls", nil, &manualACLs.ACLPage)
	})
	var all []admin.ACL
	for _, prefix := range teamPrefixes {
		for _, rule := range manualACLs.ACLs {
			rule.Principal, rule.Resource = "User:ANONYMOUS", strings.Replace(rule.Resource, "billing.", prefix, 1)
			all = append(all, rule)
		}
	}
	for some := range slices.Chunk(all, 200) {
		asAdmin(t, "POST", "http://"+httpAddr+"/v1/acls", admin.ACLs{ACLs: some}, new(admin.CreatedACLs))
	}
}

// startForTeam is like start, but the server's clients are the team.
func startForTeam(t *testing.T, args ...string) *serverProcess {
	t.Helper()
	flags, _ := enforcing(t)
	r := start(t, t.TempDir(), append(flags, args...)...)
	t.Cleanup(func() {
		if r.cmd.ProcessState == nil {
			r.stop(t, syscall.SIGKILL)
		}
	})
	admitTeam(t, r.http)
	return r
}

func TestTheTeamIsRestricted(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t)
	s.expect("queue create mails", "!topic create Foreign", "!topic create dlq.Foreign", "!queue create a --group Foreign")
	if got := s.call("GET /v1/clock"); !strings.Contains(got, "needs Describe on the cluster") {
		t.Errorf("the team gets %s", got)
	}
}
