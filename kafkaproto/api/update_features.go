package api

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// UpdateFeatures (key 57) requests a change to finalized feature levels.
//
// Behavior:
//   - Each feature's level is fixed by the server version. An update to that level succeeds as a
//     no-op, and any other level gets INVALID_UPDATE_VERSION.
//   - The first invalid update fails the whole request.
//
// Version notes:
//   - v1: upgrade type, validate_only; v2: no per-feature results
func (s *Service) updateFeatures(c *call, r *kmsg.UpdateFeaturesRequest) (Reply, error) {
	out := kmsg.NewPtrUpdateFeaturesResponse()
	out.Version = c.Version
	for _, update := range r.FeatureUpdates {
		if err := s.checkLevel(update.Feature, update.MaxVersionLevel); err != nil {
			out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
			out.Results = nil
			break
		}
		result := kmsg.NewUpdateFeaturesResponseResult()
		result.Feature = update.Feature
		out.Results = append(out.Results, result)
	}
	return ready{out, int64(len(out.Results)) * elementBytes}, nil
}

func (s *Service) checkLevel(name string, level int16) error {
	why := "the feature is unknown"
	at := slices.IndexFunc(features, func(f feature) bool {
		return f.name == name && f.isServed(s.rows)
	})
	if at >= 0 {
		if features[at].level == level {
			return nil
		}
		why = fmt.Sprintf("this server version supports only level %d", features[at].level)
	}
	return refusef(kerr.InvalidUpdateVersion,
		"Invalid update version %d for feature %s: %s", level, name, why)
}
