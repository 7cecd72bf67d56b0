package recur

import (
	"math/bits"
	"time"
)

const (
	// firstMs and lastMs bound the occurrences: the years 1 to 9999, which RFC 3339 can write.
	firstMs UnixMs = -62_135_596_800_000
	lastMs  UnixMs = 253_402_300_799_999
	// lastYear ends the search in local time, which can be up to a day ahead of UTC.
	lastYear = 10_000
)

// Next returns the first occurrence after an arbitrary instant. ok is false if there is none up to
// the year 9999.
func (c Cron) Next(after UnixMs) (next UnixMs, ok bool) {
	if c.zone == nil || after > lastMs {
		return 0, false
	}
	// All occurrences of an interval have the millisecond part of the first.
	after = max(after, firstMs) - c.grid.ms
	t := instant(after / 1000)
	if after%1000 < 0 {
		t-- // Rounded down, so that the second itself counts as past.
	}
	if c.wildcardHours {
		t, ok = c.nextWildcard(t)
	} else {
		t, ok = c.nextExplicit(t)
	}
	if next = UnixMs(t)*1000 + c.grid.ms; !ok || next > lastMs {
		return 0, false
	}
	return next, true
}

// NextAfterDelivery returns the first occurrence after both prev, the delivered occurrence, and
// now, its delivery time. Occurrences in between are skipped, so an outage causes only one late
// delivery. ok is as in Next.
func (c Cron) NextAfterDelivery(prev, now UnixMs) (next UnixMs, ok bool) {
	return c.Next(max(prev, now))
}

// nextExplicit handles explicit hours, for which each local time occurs once per date.
func (c *Cron) nextExplicit(after instant) (instant, bool) {
	w, ok := c.nextLocal(reached(c.zone, after) + 1)
	if !ok {
		return 0, false
	}
	return first(c.zone, w), true
}

// nextWildcard handles wildcard hours, for which every instant with a matching local time is an
// occurrence.
func (c *Cron) nextWildcard(after instant) (instant, bool) {
	t := after + 1
	for {
		s := spanAt(c.zone, t)
		w, ok := c.nextLocal(s.localAt(t))
		if !ok {
			return 0, false
		}
		if found := s.at(w); found < s.end {
			return found, true
		}
		if s.end-t >= 2*maxOffset {
			// All local times after this span are later than the local time at t, so none matches before w.
			// Skip to the earliest instant that can have local time w.
			t = max(s.end, instant(w)-maxOffset)
		} else {
			t = s.end // A backward transition can repeat a local time that matched before t.
		}
	}
}

// nextLocal returns the first matching local time at or after from.
func (c *Cron) nextLocal(from localTime) (localTime, bool) {
	if c.grid.step > 0 {
		return c.grid.next(from), true
	}
	day, second := from/secondsPerDay, from%secondsPerDay
	if second < 0 {
		day, second = day-1, second+secondsPerDay
	}
	found, ok := c.nextDay(day)
	if !ok {
		return 0, false
	}
	if found == day {
		if second, ok := c.nextSecond(int(second)); ok {
			return day*secondsPerDay + localTime(second), true
		}
		if found, ok = c.nextDay(day + 1); !ok {
			return 0, false
		}
	}
	second0, _ := c.nextSecond(0)
	return found*secondsPerDay + localTime(second0), true
}

// nextDay returns the first matching day at or after from. Both are in days since 1 January 1970.
func (c *Cron) nextDay(from localTime) (localTime, bool) {
	if c.months == 0 { // The parser accepts ranges such as 20-2, and a stored rule may have one.
		return 0, false
	}
	year, month, day := time.Unix(int64(from)*secondsPerDay, 0).UTC().Date()
	for year <= lastYear {
		if !c.years.has(year) {
			if year >= yearMax {
				break
			}
			year, month, day = year+1, time.January, 1
			continue
		}
		if m := nextBit(uint64(c.months), int(month)); m != int(month) {
			if m < 0 { // No later month of this year matches.
				year, m = year+1, nextBit(uint64(c.months), 1)
			}
			month, day = time.Month(m), 1
			continue
		}
		monthStart := time.Date(year, month, 1, 0, 0, 0, 0, time.UTC)
		days := c.daysOf(calendarMonth{monthStart.AddDate(0, 1, -1).Day(), monthStart.Weekday()})
		if d := nextBit(uint64(days), day); d > 0 {
			return localTime(monthStart.Unix()/secondsPerDay) + localTime(d-1), true
		}
		if month, day = month+1, 1; month > time.December {
			year, month = year+1, time.January
		}
	}
	return 0, false
}

// daysOf returns the matching days of a month as a bit set in which bit 1 is the first day.
func (c *Cron) daysOf(m calendarMonth) uint32 {
	all := uint32(1)<<(m.length+1) - 2
	// Rotate the weekday bits to start at the first day of the month, and repeat them five times.
	week := uint64(c.weekdays) | uint64(c.weekdays)<<7
	week = week >> int(m.firstWeekday) & (1<<7 - 1)
	byWeekday := uint32((week | week<<7 | week<<14 | week<<21 | week<<28) << 1)
	byWeekday |= m.byWeekday(c.weekdayItems)
	byDay := c.days | m.byDay(c.dayItems)
	if c.anyDay || c.anyWeekday {
		return byDay & byWeekday & all
	}
	return (byDay | byWeekday) & all
}

// nextSecond returns the first matching second of the day at or after from.
func (c *Cron) nextSecond(from int) (second int, ok bool) {
	hour, minute, second := from/secondsPerHour, from/60%60, from%60
	if h := nextBit(uint64(c.hours), hour); h != hour {
		if h < 0 {
			return 0, false
		}
		hour, minute, second = h, 0, 0
	}
	if m := nextBit(c.minutes, minute); m != minute {
		if m < 0 {
			return c.nextSecond((hour + 1) * secondsPerHour)
		}
		minute, second = m, 0
	}
	s := nextBit(c.seconds, second)
	if s < 0 {
		return c.nextSecond(hour*secondsPerHour + (minute+1)*60)
	}
	return hour*secondsPerHour + minute*60 + s, true
}

// nextBit returns the first set bit at or after from, or -1.
func nextBit(set uint64, from int) int {
	if set = set >> from << from; set == 0 {
		return -1
	}
	return bits.TrailingZeros64(set)
}
