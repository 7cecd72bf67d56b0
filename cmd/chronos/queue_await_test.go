package main

import (
	"bufio"
	"io"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// startWorker starts a worker for one job of mails. It returns the worker's first notice, and a function that
// waits for that job.
func (s queueSession) startWorker(flags string) (notice string, job func() string) {
	s.T.Helper()
	cmd := command(s.T, strings.Fields("queue work mails -n 1 --bootstrap "+s.Addr+" "+flags+" -- cat")...)
	var out strings.Builder
	cmd.Stdout = &out
	notices, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		s.T.Fatal(err)
	}
	notice, _ = bufio.NewReader(notices).ReadString('\n') // The caller checks the line.
	return notice, func() string {
		rest, _ := io.ReadAll(notices)
		if err := cmd.Wait(); err != nil {
			s.T.Errorf("%v: %s%s", err, notice, rest)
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
