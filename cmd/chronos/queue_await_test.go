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

func TestAWorkerWithANewGroupJoinsAnotherGroupsQueue(t *testing.T) {
	for group, create := range map[string]string{"audit": "mails", "mails": "mails --group senders"} {
		s := newQueueSession(t)
		s.expect("queue create " + create + " --partitions 1")
		s.enqueue("mails", []string{"earlier"})
		notice, job := s.startWorker("--group " + group)
		if !strings.Contains(notice, "group "+group+" is new in queue mails") {
			t.Fatalf("the worker says: %s", notice)
		}
		s.await("GET /v1/shares/"+group, `"start":1`)
		s.enqueue("mails", []string{"later"})
		if got := job(); got != "later" {
			t.Errorf("group %s runs %q", group, got)
		}
	}
}

func TestAWorkerThatHasWaitedSkipsNoJobOfAnotherGroupsQueue(t *testing.T) {
	testenv.Slow(t)
	s := newQueueSession(t)
	notice, job := s.startWorker("--group audit")
	if !strings.Contains(notice, "waiting for queue mails") {
		t.Fatalf("the worker says: %s", notice)
	}
	s.expect("queue create mails --partitions 1")
	s.enqueue("mails", []string{"first"})
	if got := job(); got != "first" {
		t.Errorf("the worker runs %q", got)
	}
}

func TestAWorkerThatMayOnlyConsumeJoinsAnotherGroupsQueue(t *testing.T) {
	testenv.Slow(t)
	s := newSite(t)
	s.expect("admin", teamCommands(t, "billing")[0], "") // The manual's command for producers and consumers.
	s.expect("admin", "acl create billing describe-configs topic:billing.* --deny", "")
	s.addProfile("billing", "billing.password")
	work := func(topic, group, want string) (job func() string) {
		t.Helper()
		cmd := command(t, "queue", "work", topic, "--group", group, "-n", "1", "--", "cat")
		cmd.Dir, cmd.Env = s.home, append(cmd.Env, "HOME="+s.home, "CHRONOS_PROFILE=billing")
		notice, job := watchWorker(t, cmd)
		if !strings.Contains(notice, want) {
			t.Fatalf("the worker of %s says: %s", group, notice)
		}
		return job
	}
	s.expect("admin", "queue create billing.mails --partitions 1 --group hidden", "")
	s.expect("billing", "produce billing.mails", "")
	waiting := work("billing.mails", "billing.early", "needs DescribeConfigs on topic billing.mails")
	s.expect("admin", "queue create billing.mails", "")
	if got := waiting(); got != "hello" {
		t.Errorf("the worker that has waited runs %q", got)
	}

	work("billing.mails", "billing.audit", "group billing.audit is new in queue billing.mails")
}
