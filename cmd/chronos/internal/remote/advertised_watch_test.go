package remote

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/log/clock"
)

func TestOnlyALastingFailureOfARunningBrokerIsAWrongAddress(t *testing.T) {
	a := advertisement{node: 2, addr: "b.test:1"}
	unreachable, taken := []*AddressError{{a, errSilent}}, []*AddressError{{a, errOtherCluster}}
	var (
		running = survey{isComplete: true, isVouched: true, wrong: unreachable}
		down    = survey{isComplete: true, wrong: unreachable}
		foreign = survey{isComplete: true, wrong: taken}
		works   = survey{isComplete: true}
		doubt   = survey{}
	)
	for name, c := range map[string]struct {
		surveys   []survey // half of wrongAfter apart
		isReached bool
		isWrong   bool
		warnings  int
	}{
		"too short":            {surveys: []survey{running}},
		"lasting":              {surveys: []survey{running, running, running}, isWrong: true, warnings: 1},
		"interrupted":          {surveys: []survey{running, works, running}},
		"a broker is down":     {surveys: []survey{down, down, down}},
		"it has worked":        {surveys: []survey{running, running}, isReached: true},
		"repaired":             {surveys: []survey{running, running, works}, warnings: 1},
		"the cluster restarts": {surveys: []survey{running, running, doubt}, warnings: 1},
		"another cluster":      {surveys: []survey{foreign, foreign, doubt}, isWrong: true, warnings: 1},
	} {
		now := clock.NewManual(time.Unix(1e9, 0))
		w := newAddressWatch(target{}, now, nil)
		w.stop() // The test supplies the surveys, so nothing is dialled.
		w.noteDial(a.addr)
		if c.isReached {
			w.OnBrokerConnect(kgo.BrokerMetadata{Host: "b.test", Port: 1}, 0, nil, nil)
		}
		warnings := 0
		for _, s := range c.surveys {
			now.Advance(wrongAfter / 2)
			warnings += len(w.judge(s, now.Now()))
		}
		attempts := w.noteDial(a.addr)
		isWrong := attempts != nil && attempts.Err() != nil
		if isWrong != c.isWrong || warnings != c.warnings {
			t.Errorf("%s: wrong is %t after %d warnings, want %t and %d", name, isWrong, warnings, c.isWrong, c.warnings)
		}
	}
}

func TestAFailureWithoutAnAdvertisedAddressKeepsItsHint(t *testing.T) {
	w := newAddressWatch(target{Bootstrap: []string{"b.test:1"}}, clock.NewManual(time.Unix(1e9, 0)), nil)
	w.stop()
	w.noteDial("b.test:1")
	w.OnBrokerConnect(kgo.BrokerMetadata{Host: "b.test", Port: 1}, 0, nil, errSilent)
	if err := w.explain(ErrNoBroker); !errors.Is(err, ErrNoBroker) {
		t.Errorf("the error is %v", err)
	}
}

func TestAContainersOwnPortMayBeTheHostsPortOfAnotherBroker(t *testing.T) {
	for _, test := range []struct {
		addr    string
		cause   error
		isWrong bool
	}{
		{"localhost:9092", errOtherBroker, false},
		{"127.0.0.1:9092", errOtherBroker, false},
		{"127.0.0.1:9092", errOtherCluster, true},
		{"b.test:9092", errOtherBroker, true},
		{"b.test:9092", errSilent, false},
	} {
		e := AddressError{advertisement{node: 1, addr: test.addr}, test.cause}
		if e.IsWrongAnywhere() != test.isWrong {
			t.Errorf("%s: want %t", e.Summary(), test.isWrong)
		}
	}
}
