package assignor

// Topic is a topic that can be assigned.
type Topic struct {
	ID         TopicID
	Partitions int32
}

// Member is an assignor's input for one member.
type Member struct {
	ID string
	// InstanceID is empty for a dynamic member.
	InstanceID string
	// Topics lists the subscribed topics in ascending order. Unknown topics are ignored. Members with
	// the same subscription may share the slice, which is then resolved only once.
	Topics []TopicID
	// Assigned is the member's previous target assignment.
	Assigned Assignment
}

// Assignor returns the target assignment of each member, in the order of members. Every partition
// of a subscribed topic goes to exactly one of its subscribers. topics must be sorted by ID.
type Assignor func(members []Member, topics []Topic) []Assignment

// The names of the assignors in requests and in the configuration.
const (
	NameUniform = "uniform"
	NameRange   = "range"
)

// Names lists the assignors; the first is the default, as in Kafka.
func Names() []string { return []string{NameUniform, NameRange} }

// ByName returns the assignor of that name, or nil.
func ByName(name string) Assignor {
	switch name {
	case NameUniform:
		return Uniform
	case NameRange:
		return Range
	default:
		return nil
	}
}

// subscriptions returns each member's topics as ascending indices into topics.
func subscriptions(members []Member, topics []Topic) [][]int32 {
	index := make(map[TopicID]int32, len(topics))
	for i := range topics {
		index[topics[i].ID] = int32(i)
	}
	type shared struct { // identifies a slice by address and length
		first *TopicID
		n     int
	}
	known := make(map[shared][]int32)
	all := make([][]int32, len(members))
	for m := range members {
		ids := members[m].Topics
		if len(ids) == 0 {
			continue
		}
		key := shared{&ids[0], len(ids)}
		found, ok := known[key]
		if !ok {
			found = make([]int32, 0, len(ids))
			for _, id := range ids {
				if t, exists := index[id]; exists {
					found = append(found, t)
				}
			}
			known[key] = found
		}
		all[m] = found
	}
	return all
}
