package pending

import (
	"encoding/json"
	"testing"
)

func TestTheTimeOfASkippedRunFromAnOldLeaderIsNoNextDue(t *testing.T) {
	const sent = `[{"Pending":1,"NextDue":7,"IsSkipped":true},{"Pending":1,"NextDue":9}]`
	var got []wireCount
	err := json.Unmarshal([]byte(sent), &got)
	if err != nil || got[0].count().NextDue != 0 || got[1].count().NextDue != 9 {
		t.Errorf("the counts are %+v, %v", got, err)
	}
}
