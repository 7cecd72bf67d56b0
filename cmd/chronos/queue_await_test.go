package main

import (
	"bufio"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// startWorker starts a worker for one job of mails. It returns the worker's first notice, and a function that
// waits for that job.
func (s queueSession) startWorker(flags string) (notice string, job func() string) {
	s.T.Helper()
	line := "queue work mails -n 1 --bootstrap " + s.Addr + " " + flags + " -- cat"
	return watchWorker(s.T, command(s.T, strings.Fields(line)...))
}

func watchWorker(t *testing.T, cmd *exec.Cmd) (notice string, job func() string) {
	t.Helper()
	var out strings.Builder
	cmd.Stdout = &out
	notices, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	notice, _ = bufio.NewReader(notices).ReadString('\n') // The caller checks the line.
	return notice, func() string {
		rest, _ := io.ReadAll(notices)
		if err := cmd.Wait(); err != nil {
			t.Errorf("%v: %s%s", err, notice, rest)
		}
		return strings.TrimSpace(out.String())
	}
}

func TestAWorkerWithANewGroupWaitsForItsQueue(t *testing.T) {
	t.Parallel()
	const create, reset = "queue create mails --group audit", "share reset audit --to-earliest --http HTTP --topic "
	for name, lines := range map[string][]string{ // The last line ends the wait.
		"another group's queue": {"queue create mails --partitions 1", create},
		"a group's other topic": {"topic create mails other", reset + "other", reset + "mails"},
		"a group with a limit":  {"topic create mails", "share config audit --config chronos.share.rate.limit=5/s", create},
	} {
		t.Run(name, func(t *testing.T) {
			s := newQueueSession(t)
			for i := range lines {
				lines[i] = strings.Replace(lines[i], "HTTP", s.server.http, 1)
			}
			s.expect(lines[:len(lines)-1]...)
			s.enqueue("mails", []string{"earlier"})
			notice, job := s.startWorker("--group audit")
			if !strings.Contains(notice, "chronos queue create mails --group audit") {
				t.Fatalf("the worker says: %s", notice)
			}
			s.expect(lines[len(lines)-1])
			if got := job(); got != "earlier" {
				t.Errorf("the worker runs %q", got)
			}
		})
	}
}

func TestAWorkerThatMayOnlyConsumeWaitsForItsQueue(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := newSite(t)
	s.expect("admin", teamCommands(t, "billing")[0], "") // The manual's command for producers and consumers.
	s.expect("admin", "acl create billing describe-configs group:billing.* --deny", "")
	s.addProfile("billing", "billing.password")
	s.expect("admin", "queue create billing.mails --partitions 1", "")
	s.expect("billing", "produce billing.mails", "")
	cmd := command(t, "queue", "work", "billing.mails", "--group", "billing.audit", "-n", "1", "--", "cat")
	cmd.Dir, cmd.Env = s.home, append(cmd.Env, "HOME="+s.home, "CHRONOS_PROFILE=billing")
	notice, job := watchWorker(t, cmd)
	if !strings.Contains(notice, "waiting for queue billing.mails") {
		t.Fatalf("the worker says: %s", notice)
	}
	s.expect("admin", "queue create billing.mails --group billing.audit", "")
	if got := job(); got != "hello" {
		t.Errorf("the worker runs %q", got)
	}
}
