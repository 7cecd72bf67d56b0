package partition

import (
	"context"

	"github.com/chronosdb/chronosdb/timer/staging"
)

// ForgetEnded cancels the ended recurring records whose schedule IDs have a prefix, so that they
// can be declared afresh.
func (p *Partition) ForgetEnded(ctx context.Context, prefix string) error {
	s := p.Schedule()
	if s == nil {
		return nil
	}
	if err := p.UpdateIndex(ctx, ""); err != nil || !s.HasEnded() {
		return err
	}
	for from := ""; ctx.Err() == nil; {
		page, next, err := s.EndedPage(prefix, from)
		if err != nil {
			return p.lookupError(err)
		}
		commands := make([]staging.Command, len(page))
		for i := range page {
			commands[i] = staging.Command{Op: staging.OpCancelledElsewhere, ID: []byte(page[i].ID)}
			commands[i].Key.Position = page[i].Position
			commands[i].Key.Offset++ // A later record with the ID stays.
		}
		if len(commands) > 0 {
			err = p.ApplyRemote(ctx, commands)
		}
		if err != nil || next == "" {
			return err
		}
		from = next
	}
	return ctx.Err()
}
