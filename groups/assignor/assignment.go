package assignor

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
)

// TopicID is the UUID of a topic.
type TopicID [16]byte

// Compare orders IDs by their bytes.
func (id TopicID) Compare(other TopicID) int { return bytes.Compare(id[:], other[:]) }

// TopicPartitions are partitions of one topic.
type TopicPartitions struct {
	Topic      TopicID `json:"Topic"`
	Partitions []int32 `json:"Partitions"`
}

// Assignment is an immutable set of partitions. Topics and partitions are sorted and unique, and no
// topic is empty, so equal sets have equal representations.
type Assignment []TopicPartitions

// NewAssignment builds an Assignment from a list in any order. It does not retain the list.
func NewAssignment(list []TopicPartitions) Assignment {
	sorted := make(Assignment, 0, len(list))
	for _, t := range list {
		if len(t.Partitions) > 0 {
			sorted = append(sorted, TopicPartitions{t.Topic, slices.Clone(t.Partitions)})
		}
	}
	slices.SortStableFunc(sorted, func(a, b TopicPartitions) int { return a.Topic.Compare(b.Topic) })
	merged := sorted[:0]
	for _, t := range sorted {
		if n := len(merged); n > 0 && merged[n-1].Topic == t.Topic {
			merged[n-1].Partitions = append(merged[n-1].Partitions, t.Partitions...)
			continue
		}
		merged = append(merged, t)
	}
	for i := range merged {
		slices.Sort(merged[i].Partitions)
		merged[i].Partitions = slices.Compact(merged[i].Partitions)
	}
	return merged
}

// All yields every partition, in order.
func (a Assignment) All() iter.Seq2[TopicID, int32] {
	return func(yield func(TopicID, int32) bool) {
		for _, t := range a {
			for _, p := range t.Partitions {
				if !yield(t.Topic, p) {
					return
				}
			}
		}
	}
}

// Count returns the number of partitions.
func (a Assignment) Count() int {
	n := 0
	for _, t := range a {
		n += len(t.Partitions)
	}
	return n
}

// Equal reports whether both sets have the same partitions.
func (a Assignment) Equal(b Assignment) bool {
	return slices.EqualFunc(a, b, func(x, y TopicPartitions) bool {
		return x.Topic == y.Topic && slices.Equal(x.Partitions, y.Partitions)
	})
}

// Union returns the partitions that are in either set.
func (a Assignment) Union(b Assignment) Assignment {
	return merge(a, b, func(inA, inB bool) bool { return inA || inB })
}

// Intersect returns the partitions that are in both sets.
func (a Assignment) Intersect(b Assignment) Assignment {
	return merge(a, b, func(inA, inB bool) bool { return inA && inB })
}

// Minus returns the partitions of a that are not in b.
func (a Assignment) Minus(b Assignment) Assignment {
	return merge(a, b, func(inA, inB bool) bool { return inA && !inB })
}

// Filter returns the partitions that keep accepts.
func (a Assignment) Filter(keep func(TopicID, int32) bool) Assignment {
	var kept Assignment
	for _, t := range a {
		var partitions []int32
		for _, p := range t.Partitions {
			if keep(t.Topic, p) {
				partitions = append(partitions, p)
			}
		}
		kept = kept.with(t.Topic, partitions)
	}
	return kept
}

func (a Assignment) with(topic TopicID, partitions []int32) Assignment {
	if len(partitions) == 0 {
		return a
	}
	return append(a, TopicPartitions{topic, partitions})
}

// merge iterates over both sets in order, and returns the partitions for which keep is true.
func merge(a, b Assignment, keep func(inA, inB bool) bool) Assignment {
	var merged Assignment
	for len(a) > 0 || len(b) > 0 {
		var x, y TopicPartitions // of the same topic; one of them may be empty
		switch order := compareFirst(a, b, TopicPartitions.compareTopic); {
		case order < 0:
			x, a = a[0], a[1:]
		case order > 0:
			y, b = b[0], b[1:]
		default:
			x, y, a, b = a[0], b[0], a[1:], b[1:]
		}
		topic := x.Topic
		if len(x.Partitions) == 0 {
			topic = y.Topic
		}
		merged = merged.with(topic, mergePartitions(x.Partitions, y.Partitions, keep))
	}
	return merged
}

func mergePartitions(a, b []int32, keep func(inA, inB bool) bool) []int32 {
	var merged []int32
	for len(a) > 0 || len(b) > 0 {
		order := compareFirst(a, b, cmp.Compare[int32])
		inA, inB := order <= 0, order >= 0
		var p int32
		if inB {
			p, b = b[0], b[1:]
		}
		if inA {
			p, a = a[0], a[1:]
		}
		if keep(inA, inB) {
			merged = append(merged, p)
		}
	}
	return merged
}

func (t TopicPartitions) compareTopic(other TopicPartitions) int {
	return t.Topic.Compare(other.Topic)
}

// compareFirst compares the heads of two lists that are not both empty; an empty one comes last.
func compareFirst[T any](a, b []T, compare func(T, T) int) int {
	switch {
	case len(a) == 0:
		return 1
	case len(b) == 0:
		return -1
	default:
		return compare(a[0], b[0])
	}
}
