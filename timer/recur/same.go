package recur

import "reflect"

// IsSame reports whether two valid cron expressions are spellings of the same times.
func IsSame(a, b string) bool {
	x, errA := Parse(Normalize(a), "")
	y, errB := Parse(Normalize(b), "")
	return errA == nil && errB == nil && reflect.DeepEqual(x, y)
}
