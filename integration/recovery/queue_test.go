package recovery

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/operator"
)

// This file has the queue of a site. Each round leaves a finished, a dead, a waiting and a ready job.

const (
	queue, deadLetters = "jobs", "dlq.jobs"
	queuePartitions    = 2
)

type job struct{ Key, Value, State, Receipt string }

func jobName(fate string, round int) string { return fmt.Sprint(fate, "-", round) }

// work runs one round. The worker must get the new jobs and the ready job of the previous round, and no other.
func (s *site) work(cl *kgo.Client) {
	s.jobRounds++
	enqueue := func(fate string) string {
		name := []byte(jobName(fate, s.jobRounds))
		s.ProduceAll(cl, []*kgo.Record{
			{Topic: queue, Partition: int32(s.jobRounds % queuePartitions), Key: name, Value: name},
		})
		return string(name)
	}
	type result struct{ route, fields string }
	results := map[string]result{}
	results[enqueue("waiting")] = result{"fail", `, "retry_in": "24h"`} // The start offset stays before the others.
	results[enqueue("finished")] = result{route: "complete"}
	results[enqueue("dead")] = result{"fail", `, "final": true`}
	if s.jobRounds > 1 {
		results[jobName("ready", s.jobRounds-1)] = result{route: "complete"}
	}
	s.Await(func() error {
		for _, j := range s.post("receive", `{"max": 1000, "wait": "1s"}`) {
			r, isDue := results[j.Value]
			if !isDue {
				s.Fatalf("job %s runs in round %d", j.Value, s.jobRounds)
			}
			s.post(r.route, fmt.Sprintf(`{"receipts": [%q]%s}`, j.Receipt, r.fields))
			delete(results, j.Value)
		}
		if len(results) > 0 {
			return fmt.Errorf("these jobs do not run: %v", results)
		}
		return nil
	})
	enqueue("ready")
	s.compareJobs() // The dead letter is written in the background.
}

// post repeats a worker's request until it succeeds.
func (s *site) post(route, body string) []job {
	var response struct{ Jobs []job }
	client := http.Client{Timeout: *operator.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	url := fmt.Sprintf("http://%s/v1/shares/%s/%s", s.Broker(s.Nodes()[0]).HTTPAddr(), queue, route)
	s.Await(func() error {
		resp, err := client.Post(url, "application/json", strings.NewReader(body))
		if err != nil {
			return err
		}
		text, err := io.ReadAll(resp.Body)
		if err = errors.Join(err, resp.Body.Close()); err != nil || resp.StatusCode != http.StatusOK {
			return errors.Join(fmt.Errorf("POST %s: %s: %s", url, resp.Status, text), err)
		}
		return json.Unmarshal(text, &response)
	})
	return response.Jobs
}

// compareJobs checks that the queue lists each unfinished or dead job once, and no finished one.
func (s *site) compareJobs() {
	s.Helper()
	var want []string
	add := func(state string, round int) { want = append(want, jobName(state, round)+" is "+state) }
	for i := range s.jobRounds {
		add("waiting", i+1)
		add("dead", i+1)
	}
	add("ready", s.jobRounds)
	s.Await(func() error {
		var response struct{ Jobs []job }
		err := s.operator().Get(s.Nodes()[0], "/v1/shares/"+queue+"/jobs?limit=1000", &response)
		var got []string
		for _, j := range response.Jobs {
			got = append(got, j.Key+" is "+j.State)
		}
		return errors.Join(err, sameElements("the jobs", got, want))
	})
}

// compareQueue also checks the records of both topics, in every replica.
func (s *site) compareQueue() {
	s.Helper()
	s.compareJobs()
	var all, dead []string
	var ends [queuePartitions]int64
	for round := 1; round <= s.jobRounds; round++ {
		p := round % queuePartitions
		for _, fate := range []string{"waiting", "finished", "dead", "ready"} {
			all = append(all, placed(&kgo.Record{Partition: int32(p), Offset: ends[p], Value: []byte(jobName(fate, round))}))
			ends[p]++
		}
		dead = append(dead, jobName("dead", round))
	}
	s.wantRecords(queue, placed, all)
	s.wantRecords(deadLetters, func(r *kgo.Record) string { return string(r.Value) }, dead)
}

func placed(r *kgo.Record) string { return fmt.Sprintf("%d/%d:%s", r.Partition, r.Offset, r.Value) }

// wantRecords checks that every replica of a topic has exactly the records that want describes.
func (s *site) wantRecords(topic string, describe func(*kgo.Record) string, want []string) {
	s.Helper()
	s.Await(func() error {
		records, err := s.ReadAll(topic)
		var got []string
		for _, r := range records {
			got = append(got, describe(r))
		}
		return errors.Join(err, sameElements("the records of "+topic, got, want))
	})
}

// sameElements sorts and compares two lists.
func sameElements(what string, got, want []string) error {
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		return fmt.Errorf("%s are\n%q, want\n%q", what, got, want)
	}
	return nil
}
