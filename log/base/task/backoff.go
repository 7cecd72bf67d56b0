package task

// Backoff is the rule of a pause that doubles from Min to Max. T is a duration, or a count of ticks
// or milliseconds. The caller keeps the last pause, and starts over by setting it to 0 or Min.
type Backoff[T ~int | ~int64] struct{ Min, Max T }

// NewBackoff returns the backoff with these bounds.
func NewBackoff[T ~int | ~int64](first, longest T) Backoff[T] { return Backoff[T]{first, longest} }

// Next returns the pause that follows last. After 0, that is Min.
func (b Backoff[T]) Next(last T) T { return min(max(2*last, b.Min), b.Max) }

// After returns the pause that follows a number of earlier pauses.
func (b Backoff[T]) After(pauses int) T {
	pause := b.Min
	for ; pauses > 0 && pause < b.Max; pauses-- {
		pause = b.Next(pause)
	}
	return pause
}
