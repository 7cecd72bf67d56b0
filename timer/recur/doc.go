// Package recur computes the next due time of a recurring record. [Cron] handles cron expressions
// and intervals of calendar days in a time zone. [Every] handles fixed intervals.
//
// The package reads no clock, and its only state is a cache of time zones. The caller passes in the
// scheduled time of the previous occurrence, so that delivery delays do not accumulate. The caller
// also stores the result and enforces any count or end time.
//
// # Cron syntax
//
// An expression has five fields, or six with a leading field for the second:
//
//	field         values          names
//	second        0-59
//	minute        0-59
//	hour          0-23
//	day of month  1-31
//	month         1-12            JAN-DEC
//	day of week   0-7 (0 and 7    SUN-SAT
//	              are Sunday)
//
// A field is a comma-separated list of items. An item is *, a value or a range, with an optional
// step after a slash: "*/15", "9-17", "MON-FRI", "10/20" (starting at 10), "1,15". A range may wrap
// around ("22-2", "FRI-MON"). "?" means the same as "*". The descriptors @hourly, @daily
// (@midnight), @weekly, @monthly and @yearly (@annually) can replace the fields. The extension H,
// and an embedded time zone or interval are rejected.
//
// Quartz's seven fields, which end with a year, and EventBridge's "cron(minute hour day month
// weekday year)" have the meaning of their dialect: the days of the week count from 1 for Sunday.
// [Normalize] translates both.
//
// An item of the day fields can also name a day by its place in the month. It matches no day in a
// month that has no such day.
//
//	L           the last day
//	L-3         three days before the last day
//	LW          the last day from Monday to Friday
//	15W         the day from Monday to Friday that is nearest to the 15th, within the month
//	FRIL, 5L    the last Friday
//	FRI#3, 5#3  the third Friday
//
// A day matches if both the day of month and the day of week match. If neither field is "*" ("*/2"
// does not count as "*"), one match suffices: "0 9 13 * FRI" runs on every 13th and every Friday.
//
// [Parse] gives every stored expression its meaning. [CheckNew] refuses a new one that has a number
// outside its field, or that two dialects read differently.
//
// # Daylight saving time
//
// If the hours are explicit, each matching local time occurs once per date, regardless of zone
// transitions.
//
//   - A local time that a transition skips (a gap) occurs at the first instant after the gap.
//     Several skipped times merge into one occurrence.
//   - A local time that a transition repeats (an overlap) occurs only the first time.
//
// If the hours are a wildcard ("*" or "*/n"), every instant with a matching local time is an
// occurrence. A repeated time occurs twice, and a skipped time does not occur.
//
//	Europe/Berlin        29 March 2026, 02:00 becomes 03:00   25 October 2026, 03:00 becomes 02:00
//	30 2 * * *           03:00 +02:00                         02:30 +02:00
//	*/30 1-3 * * *       01:00 01:30 03:00 03:30              01:00 01:30 02:00 02:30 03:00 03:30
//	*/30 * * * *         ... 01:30 03:00 ...                  ... 02:00 02:30 02:00 02:30 03:00 ...
//
// An interval of days ([EveryDays]) follows the rules for explicit hours. Each occurrence has the
// local time of day of the first.
//
// A date that a zone skips entirely (Pacific/Apia, 30 December 2011) is treated as a gap.
//
// # Search algorithm
//
// The search advances field by field instead of minute by minute. The days of a month form one bit
// set, non-matching months are skipped, and the zone is consulted only near the result.
//
// For explicit hours, let reached(t) be the latest local time at any instant up to t, and first(w)
// the first instant whose local time is w or later. Both functions are monotonic. By the rules
// above, the occurrences are first(w) for each matching w. The next occurrence after t is therefore
// first(w) for the first matching w after reached(t).
package recur
