package upgrades

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// A change keeps to its preview, whichever versions have shown it, receive the change and lead the partitions.
func TestAPreviewPassesBetweenTheVersions(t *testing.T) {
	harness.Parallel(t)
	const path = "/v1/schedules/cancel"
	c := harness.PrepareCluster(t, make([]string, 3))
	d := startReleased(t, commit070, c)
	add := func(prefix string) {
		for index := range 3 {
			d.Do(fmt.Sprintf("schedule put --topic mails --partition %d --id %s%[1]d --value v --in 1h", index, prefix))
		}
	}
	send := func(node int32, field string) (a httpapi.BulkResponse) {
		d.Must(json.Unmarshal(d.on(c.Broker(node)).post(path, `{"topic":"mails","id_prefix":"r-",`+field+"}"), &a))
		return a
	}
	d.Do("topic create mails --partitions 3 --replicas 1") // Each broker leads one.
	d.restartAs(d.current)
	c.AwaitInSync()
	d.Do("cluster wait")
	for _, ask := range [][2]int32{{1, 2}, {2, 1}} {
		add("r-shown")
		shown := send(ask[0], `"dry_run":true`)
		add("r-later")
		done, left := send(ask[1], fmt.Sprintf(`"preview":%q`, shown.Preview)), send(3, `"dry_run":true`)
		if shown.Matched != 3 || done.Done != 3 || left.Matched != 3 {
			t.Errorf("the preview is %+v, the change %+v, and the next preview %+v", shown, done, left)
		}
		d.Do("schedule cancel --yes --topic mails --id-prefix r-")
	}
}
