package explore

import "testing"

// These are the shortest histories of faults that random incidents have found.

// inIncident runs faults on three brokers with records in the main topic, under all checks and with the operator.
func inIncident(t *testing.T, bringFaults func(o *office, m []*machine)) {
	t.Helper()
	inOffice(t, func(o *office) {
		o.afterRound, o.scrubEvery = o.watch, scrubInterval
		o.start(o.add())
		o.join()
		o.join()
		o.converge()
		o.makeMain(o.machines[0])
		o.postToAll(o.main, 4)
		o.during(func() { bringFaults(o, o.machines) })
	})
}

func TestABrokerSaysHowToRepairItsFormatFile(t *testing.T) {
	inIncident(t, func(o *office, m []*machine) {
		o.stop(m[1])
		o.flip(m[1], dataDir+"/FORMAT", 0)
	})
}
