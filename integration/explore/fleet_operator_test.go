package explore

import (
	"regexp"
	"slices"
)

// The operator does only what the manual and the error messages say. The simulation knows what has really happened,
// and fails if a broker asks for more than that justifies.

// Of the operator.
const (
	advisedWipes figure = "disks emptied on a broker's advice"
	recoveries   figure = "forced recoveries"
)

var (
	// asksForEmptyDisk matches the errors that tell the operator to start a broker with an empty directory.
	asksForEmptyDisk = regexp.MustCompile(`an empty (data directory|directory|disk|one)`)
	// vitalFile matches the files without which, as the manual says, a broker cannot start.
	vitalFile = regexp.MustCompile(`^` + dataDir + `/(groups/|metadata/|journal/|broker$|FORMAT$)`)
)

// operate is the operator's turn in a round of an incident.
func (o *office) operate() {
	o.acceptClocks()
	for _, m := range o.machines {
		o.giveJoinIfUnheard(m)
		if !m.isRunning && m.keptDown == 0 && (m.refusal == nil || o.oneIn(10)) {
			o.restart(m)
		}
	}
	o.recoverIfLost()
}

// restart starts a broker that has exited, with an empty directory if its last error asks for one.
func (o *office) restart(m *machine) {
	if o.incident != nil && m.refusal != nil && asksForEmptyDisk.MatchString(m.refusal.Error()) {
		if !m.isRestored && !slices.ContainsFunc(m.flipped, vitalFile.MatchString) {
			o.fail("broker %d asks for an empty directory, although it could heal by itself: %w", m.id, m.refusal)
		}
		o.totals[advisedWipes]++
		o.replaceDisk(m)
		o.incident.noteIntervention()
	}
	o.start(m)
}

// replaceDisk gives a machine an empty disk, and leaves its flags as they are.
func (o *office) replaceDisk(m *machine) {
	flags := m.flags
	o.destroy(func() { o.wipe(m) })
	o.incident.ruined[m], o.incident.emptied[m] = true, true
	delete(o.incident.torn, m)
	if m.flags = flags; !m.hasSeeds() {
		o.totals[emptyFirstDisks]++
	}
}

// giveJoinIfUnheard adds --join to a broker without seeds whose disk is empty, if the other brokers may not reach it.
// It could not tell then that it has had a cluster.
func (o *office) giveJoinIfUnheard(m *machine) {
	if m.hasSeeds() || !o.incident.emptied[m] || m.isUp() {
		return
	}
	if len(o.up()) == 0 || o.loses != nil || o.staleNames != nil || o.incident.hasMoved {
		o.note("broker %d is given --join", m.id)
		o.end(m)
		m.flags.Join = o.addrsBeside(m)
	}
}

func (o *office) recoverIfLost() {
}
