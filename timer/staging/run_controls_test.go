package staging

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// stageOptions stages one record of withOptions at testNow, which is 2030-03-17T17:46:40Z.
func stageOptions(t *testing.T, options string, p Plan) (Record, error) {
	t.Helper()
	b, _, err := Stage(nil, clientBatch(t, compression.None, withOptions(options)), p)
	if err != nil {
		return Record{}, err
	}
	entries, decisions := staged(t, b)
	rec, _, err := batch.ParseRecord(b[entries[0].At:])
	return Record{Position: entries[0].Position, Decision: decisions[0], Record: rec}, err
}

// Berlin's clocks skip 02:00 to 03:00 on 31 March 2030, and repeat that hour on 27 October.
func TestFirstRunsWithStartsAndLocalTimes(t *testing.T) {
	const berlin = ";tz=Europe/Berlin"
	p := plan()
	p.MaxDelay = 365 * 24 * time.Hour
	for options, want := range map[string]string{
		"ts=2030-07-01T09:00" + berlin:                            "2030-07-01T07:00:00Z",
		"tz=Europe/Berlin;ts=2030-12-01 09:00:00.25":              "2030-12-01T08:00:00.25Z",
		"ts=2030-03-31T02:30:00.5" + berlin:                       "2030-03-31T01:00:00Z",
		"ts=2030-10-27T02:30" + berlin:                            "2030-10-27T00:30:00Z",
		"ts=2030-07-01T09:00;every=1h" + berlin:                   "2030-07-01T07:00:00Z 2030-07-01T08:00:00Z",
		"ts=2030-03-31T02:30;every=1d" + berlin:                   "2030-03-31T01:00:00Z 2030-04-01T00:30:00Z",
		"cron=0 9 * * *;start=2030-07-01T09:00" + berlin:          "2030-07-01T07:00:00Z 2030-07-02T07:00:00Z",
		"cron=0 9 * * *;start=2030-07-01T09:00:00.001Z":           "2030-07-02T09:00:00Z 2030-07-03T09:00:00Z",
		"cron=0 9 * * *;start=2020-01-01T00:00Z":                  "2030-03-18T09:00:00Z 2030-03-19T09:00:00Z",
		"cron=0 9 * * *;until=2030-03-19T08:59" + berlin:          "2030-03-18T08:00:00Z",
		"ts=2030-07-01T09:00":                                     "or name the zone in chronos-schedule-tz",
		"ts=2030-07-01T09:00;tz=Berlin":                           `chronos-schedule-tz: "Berlin" is not known`,
		"ts=2030-02-30T09:00" + berlin:                            "chronos-schedule-ts: ",
		"ts=2030-07-01T09:00;expire-ts=2030-07-01T08:59" + berlin: "is not after the time at which the record is due",
		"cron=0 9 * * *;start=2032-01-01T00:00Z":                  "chronos-schedule-start: asks for",
		"cron=0 9 * * *;ts=2030-07-01T09:00Z":                     "or chronos-schedule-start",
		"cron=cron(0 9 * * ? 2029)":                               "has no future occurrence",
		"every=1m;max-lateness=30":                                "is less than a second",
	} {
		r, err := stageOptions(t, options, p)
		if err != nil {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %s", options, err, want)
			}
			continue
		}
		stored, _ := r.Decision.Options()
		var got []string
		runs := stored.Recur.Runs(0, r.Decision.Due, r.Decision.Due, testNow, entry.Never)
		for _, at := range runs[:min(len(runs), 2)] {
			got = append(got, at.Time().UTC().Format(time.RFC3339Nano))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s runs at %s, want %s", options, got, want)
		}
		// A version without local times must read the same from the stored headers.
		c, _, err := batch.ParseControl(withoutDecision(r.Record, &r.Decision), batch.ControlNames{})
		if err != nil || c.LocalDue != 0 || c.HasTs && c.Due != r.Decision.Due {
			t.Errorf("%s is stored as %+v: %v", options, c, err)
		}
	}
}

func TestOnlyRunControlsNeedTheirFormat(t *testing.T) {
	for options, want := range map[string]byte{
		"cron=cron(0 10 ? * 2-6 *)":              2,
		"cron=0 0 10 * * ? *":                    2,
		"cron=0 9 * * *;start=2030-07-01T09:00Z": 2,
		"id=a;ts=2030-07-01T09:00;tz=UTC":        2,
		"every=1m;max-lateness=10s":              5,
		"cron=cron(0 10 * * ? 2030)":             5,
	} {
		r, err := stageOptions(t, options, plan())
		if err != nil || r.Decision.version != want {
			t.Errorf("%s: version %d, want %d: %v", options, r.Decision.version, want, err)
		}
	}
}

func TestCommandsKeepTheirCause(t *testing.T) {
	k := entry.Key{Due: testNow, Epoch: 1, Offset: 2, Occurrence: 3}
	rule := Recurrence{Every: time.Second, Count: 4, Until: testNow + 5000}
	want := []Command{
		{Op: OpPauseRecord, Key: k, ID: []byte("a")},
		{Op: OpSkip, Key: k, ID: []byte("a"), Due: testNow + 3000, Cause: CauseTooLate},
		{Op: OpSkip, Key: k, ID: []byte("a"), Due: entry.Never, Cause: CausePaused},
		{Op: OpEnd, Key: k, ID: []byte("a"), Cause: CauseOverQuota},
	}
	got, err := ReadCommands(BuildCommands(testNow, []Command{
		want[0], rule.Skip(k, "a", testNow, testNow+2000, CauseTooLate),
		rule.Skip(k, "a", testNow, testNow+5000, CausePaused), want[3],
	}))
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("read %+v, %v, want %+v", got, err, want)
	}
	if _, err := ReadCommands(BuildCommands(testNow, []Command{{Op: OpSkip, Cause: 4}})); !errors.Is(err, ErrBadCommand) {
		t.Errorf("an unknown cause gives %v", err)
	}
}

func TestOnlyANewTimetableNeedsAnUnambiguousCron(t *testing.T) {
	const declaration = "id=job;cron=0 10 * * ? *"
	pending := Running{Due: testNow + 5, Cron: "0 10 * * ? *"}
	for name, c := range map[string]struct {
		running   map[string]Running
		isRefused bool
	}{
		"new":           {nil, true},
		"unchanged":     {map[string]Running{"job": {IsSame: true}}, false},
		"other content": {map[string]Running{"job": pending}, false},
		"retimed":       {map[string]Running{"job": {IsRetimed: true, HasOwnTime: true}}, true},
	} {
		p := plan()
		p.Running = c.running
		_, _, err := Stage(nil, clientBatch(t, compression.None, withOptions(declaration)), p)
		if (err != nil) != c.isRefused || err != nil && !strings.Contains(err.Error(), "EventBridge") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
