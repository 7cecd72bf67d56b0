package pipelines

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// quickConnect shortens the worker's start. The default also scans every class for plugins.
const quickConnect = "plugin.discovery=service_load\n"

func TestScheduledOutbox(t *testing.T) {
	need(t, "curl", "curl")
	o := &outbox{t: t, db: startPostgres(t), restAddr: freeAddr(t)}
	plugins := t.TempDir()
	fetch(t, "debezium.xml", filepath.Join(plugins, "debezium"))
	classPath := fetch(t, "connect.xml", t.TempDir())
	tr := newTrial(t, o)

	o.db.sql("CREATE TABLE invoices (id bigint PRIMARY KEY, paid boolean);" + snippet(t, "   -- Create the outbox"))
	o.checkWrongRows()
	settings := snippet(t, "# connect.properties",
		"chronos.example.org:9092", tr.bootstrap(), "127.0.0.1:8083", o.restAddr, "/opt/connect/plugins", plugins)
	o.worker = spawnJava(t, "Connect", "-cp", classPath, "org.apache.kafka.connect.cli.ConnectDistributed",
		writeFile(t, t.TempDir(), "connect.properties", settings+quickConnect))
	tr.await("Connect has started", func() error { return o.rest(http.MethodGet, "/health", nil) })
	run(t, snippet(t, "   # Create the connector",
		"127.0.0.1:8083", o.restAddr, "postgres.example.org", o.db.Host, "5432", o.db.Port), "sh", "-e")
	tr.await("Debezium is streaming", func() error {
		if state := o.db.sql(snippet(t, "   -- Is the connector streaming?")); state != "streaming" {
			return fmt.Errorf("the query returns %q", state)
		}
		return nil
	})

	// The trial does not know this invoice, and fails if its reminder arrives.
	o.db.sql(snippet(t, "-- Remind in two weeks", "7", "-1", "COMMIT", "ROLLBACK"))
	tr.run("connect-outbox-")
}

// outbox is the pipeline from PostgreSQL through Debezium.
type outbox struct {
	t        *testing.T
	db       *database
	restAddr string
	worker   *harness.Process
}

// checkWrongRows checks that the table refuses rows that would stop the connector, or become an empty record.
func (o *outbox) checkWrongRows() {
	for _, row := range []string{
		`'{}', 'infinity', NULL, NULL`,
		`'{}', 'epoch', NULL, NULL`,
		`'{}', now() + interval '11 years', NULL, NULL`,
		`'{}', now(), '', NULL`,
		`'{}', now(), repeat('é', 128), NULL`,
		`to_jsonb(repeat('x', 1048576)), NULL, NULL, NULL`,
		`NULL, NULL, NULL, ''`,
		`NULL, now(), NULL, 'invoice-7'`,
		`NULL, NULL, 'invoice-7', 'invoice-7'`,
		`NULL, NULL, NULL, NULL`,
		`'{}', NULL, NULL, 'invoice-7'`,
	} {
		o.db.sql(`DO $$ BEGIN
			INSERT INTO outbox (topic, key, payload, due, schedule_id, cancel_id) VALUES ('reminders', 'k', ` + row + `);
			RAISE 'the table accepts this row';
			EXCEPTION WHEN check_violation THEN NULL; END $$`)
	}
}

func (o *outbox) process() *harness.Process { return o.worker }

// send commits each event in a transaction of its own, and then deletes the rows.
func (o *outbox) send(events []event) {
	const exampleID, exampleDue = "7", "now() + interval '14 days'"
	var sql strings.Builder
	for _, e := range events {
		id := strconv.Itoa(e.Invoice)
		switch {
		case e.Paid:
			sql.WriteString(snippet(o.t, "-- Cancel the reminder", exampleID, id))
		case e.Due != nil:
			due := "'" + e.Due.Format(time.RFC3339Nano) + "'"
			sql.WriteString(snippet(o.t, "-- Remind in two weeks", exampleID, id, exampleDue, due))
		case e.Invoice%2 == 0: // A row without a due time may have a schedule ID, or none.
			sql.WriteString(snippet(o.t, "-- Remind in two weeks", exampleID, id, exampleDue, "NULL"))
		default:
			sql.WriteString(snippet(o.t, "-- Send at once", exampleID, id))
		}
	}
	o.db.sql(sql.String() + snippet(o.t, "-- Empty the outbox"))
}

// restart restarts the connector's task, which then continues from the offsets that it has committed to ChronosDB.
func (o *outbox) restart() {
	// Connect refuses the request while its workers rebalance, which the loss of their coordinator can cause.
	must(o.t, harness.Eventually(stepMax, func() error {
		return o.rest(http.MethodPost, "/connectors/outbox/tasks/0/restart", nil)
	}))
}

// failure reports a failed task, because Connect does not restart one.
func (o *outbox) failure() error {
	var status struct {
		Tasks []struct{ State, Trace string }
	}
	_ = o.rest(http.MethodGet, "/connectors/outbox/status", &status) // There is no status before the connector starts.
	for _, task := range status.Tasks {
		if task.State == "FAILED" {
			return fmt.Errorf("the connector's task has failed: %s", task.Trace)
		}
	}
	return nil
}

// rest calls Connect's REST API, and decodes the response into result unless that is nil.
func (o *outbox) rest(method, path string, result any) error {
	req, err := http.NewRequestWithContext(o.t.Context(), method, "http://"+o.restAddr+path, nil)
	if err != nil {
		return err
	}
	resp, err := (&http.Client{Timeout: stepMax}).Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: %s", method, path, resp.Status)
	}
	if result == nil {
		return nil
	}
	return json.NewDecoder(resp.Body).Decode(result)
}
