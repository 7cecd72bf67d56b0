package pending

import (
	"encoding/json"
	"testing"
)

func TestOnlyAnOldBrokerGetsTheTimeOfASkippedRun(t *testing.T) {
	sent, err := json.Marshal(countsToWire([]Count{{Pending: 1, skippedDue: 7}, {Pending: 1, NextDue: 9}}))
	if err != nil {
		t.Fatal(err)
	}
	var old []Count
	if err := json.Unmarshal(sent, &old); err != nil || old[0].NextDue != 7 || old[1].NextDue != 9 {
		t.Errorf("version 0.6.0 reads %+v, %v", old, err)
	}
	var got []wireCount
	if err := json.Unmarshal(sent, &got); err != nil || got[0].count().NextDue != 0 || got[1].count().NextDue != 9 {
		t.Errorf("this version reads %+v, %v", got, err)
	}
}
