package main

import (
	"errors"
	"io"
	"testing"
	"time"
)

// The victim waits from 1.2 s to 1.5 s. Only a witness that waits at that time takes the verdict away.
func TestOnlyASimultaneousStallLeavesNoVerdict(t *testing.T) {
	const ms = time.Millisecond
	began := time.Now()
	baseline := span{began, began.Add(time.Second)}
	loaded := span{baseline.to, baseline.to.Add(time.Second)}
	var victim []wait
	for at := time.Duration(0); at < 2*time.Second; at += ms {
		took := ms
		if at >= 1200*ms && at < 1500*ms {
			took += 1500*ms - at
		}
		victim = append(victim, wait{began.Add(at), took})
	}
	for _, test := range []struct {
		name       string
		from, took time.Duration
		isStalled  bool
	}{
		{"the same time", 1200 * ms, 300 * ms, true},
		{"no stall", 1200 * ms, ms, false},
		{"a small part of that time", 1200 * ms, 50 * ms, false},
		{"earlier", 900 * ms, 300 * ms, false},
		{"later", 1500 * ms, 300 * ms, false},
	} {
		rounds := []wait{{began, ms}, {began.Add(5 * ms), ms}, {began.Add(test.from), test.took}}
		o := outcome{victim: compare(victim, baseline, loaded, stallsOf(rounds, baseline))}
		if err := o.err(); err == nil || errors.Is(err, errStalled) != test.isStalled {
			t.Errorf("%s: got %v; want a failure, for which a stall is the cause: %t", test.name, err, test.isStalled)
		}
	}
}

func TestPassedTrialsMustOutnumberStalledOnes(t *testing.T) {
	for _, trials := range [][]error{
		{nil},
		{errIdle},
		{errStalled, nil, nil},
		{errStalled, nil, errIdle},
		{errStalled, nil, errStalled, nil, nil},
		{errStalled, nil, errStalled, nil, errStalled},
		{errStalled, errStalled, errStalled},
	} {
		ran := 0
		_, got := judge(io.Discard, "a", func() (string, error) {
			ran++
			return "", trials[ran-1]
		})
		if ran != len(trials) || !errors.Is(got, trials[ran-1]) {
			t.Errorf("the trials %v gave %v after %d of them", trials, got, ran)
		}
	}
}
