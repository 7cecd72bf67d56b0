package recur

import (
	"strings"
	"time"
	_ "time/tzdata" // A container without zone files has to know the zones too.

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

const (
	// maxZones limits the cache. Only valid names are cached, and the zone database has about 600.
	maxZones = 1024
	// maxZoneBytes is longer than any name in the zone database.
	maxZoneBytes = 64

	wantZone = "; write a name of the IANA database, like Europe/Berlin or UTC (upper and lower case" +
		" matter)"
)

// zones caches the loaded time zones, because loading one is the most expensive operation in this
// package.
var zones struct {
	lockorder.Mutex[lockorder.Leaf]
	byName map[string]*time.Location
}

// zoneOf returns the named time zone. An empty name means UTC.
func zoneOf(name string) (*time.Location, error) {
	if name == "" || name == "UTC" {
		return time.UTC, nil
	}
	if problem := zoneProblem(name); problem != "" {
		return nil, &Error{Zone: true, Reason: quoted(name) + problem + wantZone}
	}
	zones.Lock()
	zone := zones.byName[name]
	zones.Unlock()
	if zone != nil {
		return zone, nil
	}
	zone, err := time.LoadLocation(name)
	if err != nil {
		return nil, &Error{Zone: true, Reason: quoted(name) + " is not known" + wantZone}
	}
	zones.Lock()
	defer zones.Unlock()
	if zones.byName == nil {
		zones.byName = make(map[string]*time.Location)
	}
	if len(zones.byName) < maxZones {
		zones.byName[name] = zone
	}
	return zone, nil
}

// zoneProblem explains why name cannot be an IANA zone, or returns "". It rejects the other names
// that package time accepts, such as the machine's local zone and file paths.
func zoneProblem(name string) string {
	first, _, _ := strings.Cut(name, "/")
	switch {
	case name == "Local", name == "localtime", name == "posixrules":
		return " is a different zone on each machine"
	case first == "posix", first == "right":
		return " is in a system-specific directory of zone files"
	case strings.ContainsRune(name, ':'), strings.Trim(name, "+-0123456789") == "":
		return " is an offset, which says nothing about when clocks change" +
			" (Etc/GMT-2 is two hours east of Greenwich: the sign is the other way round there)"
	case len(name) > maxZoneBytes:
		return " is not a zone"
	}
	for part := range strings.SplitSeq(name, "/") {
		if part == "" || strings.ContainsFunc(part, isNotZoneByte) {
			return " is not a zone"
		}
	}
	return ""
}

// isNotZoneByte reports whether r is invalid in a component of a zone name.
func isNotZoneByte(r rune) bool {
	letter := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z'
	return !letter && (r < '0' || r > '9') && r != '_' && r != '-' && r != '+'
}
