package recur

import (
	"errors"
	"strings"
	"testing"
)

func TestNewExpressionsThatAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		"75-5 * * * *":         "there is no minute 75; write 0 to 59",
		"60-5 * * * * *":       "there is no second 60",
		"0 24-6 * * *":         "there is no hour 24; write 0 to 23",
		"0 1,26-5/2 * * *":     "there is no hour 26",
		"0 0 30-0 * *":         "there is no day 0; write 1 to 31",
		"0 0 1 13-2 *":         "there is no month 13",
		"0 0 * * 8-2":          "there is no day of the week 8",
		"cron(75-5 * * * ? *)": "there is no minute 75",
		"0 0 24-6 * * ? 2030":  "there is no hour 24",
		"0 10 * * ? *":         `write "cron(0 10 * * ? *)" or "0 10 * * *"`,
		"0 20 * * ? *":         `or "0 20 * * * *" for cron's`,
		"0 10 ? * 2 *":         `or "0 10 * * MON"`,
		"? 10 * * *":           "has ? as the minute",
		"0 15 10 ? * 6":        "day 6 is SAT in cron, but FRI in Quartz",
		"0 15 10 ? * 2-6":      `as in "0 15 10 ? * MON-FRI" for Quartz's meaning`,
		"15 10 ? * MON,4/2":    "day 4 is THU in cron, but WED in Quartz",
		"0 15 10 * * 6#3":      "day 6 is SAT in cron, but FRI in Quartz",
		"15 10 * * 5L":         "day 5 is FRI in cron, but THU in Quartz",
		"0 3 8-14 * */7":       "write SUN#2",
		"0 0 */2 * MON":        "only a crontab needs both",
		"0 0 */2 * */2":        "only a crontab needs both",
		"0 0 5,* * MON":        "a list of days that includes *",
	} {
		parse(t, Normalize(text), "") // A stored record keeps its timetable.
		e, ok := errors.AsType[*Error](CheckNew(Normalize(text)))
		if !ok || !strings.Contains(e.Reason, want) {
			t.Errorf("%q: %v, want %q", text, e, want)
			continue
		}
		checkMessage(t, e)
	}
}

func TestNewExpressionsThatAreAccepted(t *testing.T) {
	for _, text := range []string{
		"@daily", "0 22-6 * * *", "0 0 * NOV-FEB FRI-MON", "0 0 * * 7", "0 0 L-30 * *", "0 9 13 * FRI",
		"0 0 10 * * ?", "0 0/5 * ? * *", "0 15 10 * * 6", "0 15 10 L JUL 6", "0 15 10 ? * */2", "0 15 10 ? * 0-4",
		"0 15 10 ? * FRI#3", "0 0 */2 * *", "0 0 */1 * MON", "0 0 1-31/2 * MON", "cron(0 10 ? * 2-6 *)",
		"0 0 10 ? * 6#3 2030",
	} {
		if err := CheckNew(Normalize(text)); err != nil {
			t.Errorf("%q: %v", text, err)
		}
	}
}
