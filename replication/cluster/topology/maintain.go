package topology

import "github.com/chronosdb/chronosdb/replication/metadata"

// Plan returns the commands of one automatic metadata change, if it is due.
type Plan func(*metadata.Image, *View) []metadata.Command

// ControllerPlans lists the automatic changes in the order in which the controller makes them. They
// return nothing on another broker.
var ControllerPlans = []Plan{
	planPurges, ifController(planDepartures), ifController(planPromotions),
	ifController(planVoterExchange),
}

// ifController returns a plan that only the controller makes.
func ifController(plan Plan) Plan {
	return func(image *metadata.Image, v *View) []metadata.Command {
		if v.Controller() != v.Self {
			return nil
		}
		return plan(image, v)
	}
}

// purgesMax limits the topics that one proposal purges.
const purgesMax = 1000

// planPurges removes deleted topics from the metadata once every broker has deleted their files.
// They must stay listed until then, because a broker never deletes files merely for being absent
// from the metadata.
func planPurges(image *metadata.Image, v *View) (commands []metadata.Command) {
	if v.Controller() != v.Self || len(v.Brokers) != len(image.Brokers()) {
		return nil
	}
	for _, s := range v.Brokers {
		if s.Version < v.Image.Version() || !s.IsReconciled {
			return nil
		}
	}
	for _, t := range v.Image.Deleted() {
		if image.IsDeleted(t.ID) && len(commands) < purgesMax {
			commands = append(commands, metadata.Command{PurgedTopic: &metadata.PurgedTopic{ID: t.ID}})
		}
	}
	return commands
}
