package upgrades

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// A leader of 0.6.0 cannot keep a change to its preview. Upgraded brokers can, also at level 6.
func TestAPreviewIsKeptOrRefused(t *testing.T) {
	t.Parallel()
	const path = "/v1/schedules/cancel"
	c := harness.PrepareCluster(t, make([]string, 3))
	d := startReleased(t, commit060, c)
	current, released := d.current, d.released
	restart := func(node int32, binary string) {
		c.Broker(node).Stop()
		d.on(c.Broker(node)).startAs(binary)
		c.AwaitInSync()
		d.Do("cluster wait")
	}
	add := func(prefix string) {
		for index := range 3 {
			d.Do(fmt.Sprintf("schedule put --topic mails --partition %d --id %s%[1]d --value v --in 1h", index, prefix))
		}
	}
	send := func(node int32, field string) (a httpapi.BulkResponse) {
		d.Must(json.Unmarshal(d.on(c.Broker(node)).post(path, `{"topic":"mails","id_prefix":"r-",`+field+"}"), &a))
		return a
	}
	wantRefused := func(field string) {
		t.Helper()
		body := strings.NewReader(`{"topic":"mails","id_prefix":"r-",` + field + "}")
		response, err := http.Post("http://"+c.Broker(1).HTTPAddr()+path, "application/json", body)
		d.Must(err)
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		if err != nil || response.StatusCode != http.StatusConflict || !strings.Contains(string(text), "0.6.0 leads") {
			t.Fatalf("%s: %v, %s", response.Status, err, text)
		}
	}
	d.Do("topic create mails --partitions 3 --replicas 1") // Each broker leads one.
	add("r-shown")
	restart(1, current)
	wantRefused(`"dry_run":true`)
	restart(2, current)
	restart(3, current)
	shown := send(1, `"dry_run":true`)
	token := fmt.Sprintf(`"preview":%q`, shown.Preview)
	add("r-later")
	restart(3, released)
	wantRefused(token)
	restart(3, current)
	if done, left := send(2, token), send(3, `"dry_run":true`); shown.Matched != 3 || done.Done != 3 || left.Matched != 3 {
		t.Errorf("the preview is %+v, the change %+v, and the next preview %+v", shown, done, left)
	}
}
