package api

import (
	"fmt"
	"regexp"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"
)

// softwareName matches the client software names and versions that Kafka accepts (KIP-511).
var softwareName = regexp.MustCompile(`\A[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?\z`)

// softwareBytesMax limits the length of a client software name or version in the log.
const softwareBytesMax = 64

// ApiVersions (key 18) lists the supported APIs and versions.
//
// Behavior:
//   - The response lists the API table and the features whose APIs are all supported (features.go).
//   - The response header is always version 0 (KIP-511); see Service.Start.
//   - A request with an unknown version gets a version 0 response with UNSUPPORTED_VERSION that
//     lists only this API, so that the client can retry with a supported version.
//
// Version notes:
//   - v3: flexible; a malformed client software name or version gets INVALID_REQUEST
//   - v5: cluster ID and node ID, both or neither; REBOOTSTRAP_REQUIRED if they do not match
func (s *Service) apiVersions(c *call, r *kmsg.ApiVersionsRequest) (Reply, error) {
	out := kmsg.NewPtrApiVersionsResponse()
	out.Version = c.Version
	if err := s.checkApiVersions(r); err != nil {
		out.ErrorCode = c.codeOf(err, aboutAll)
		return ready{Response: out}, nil
	}
	if countsFromNoOffset(r.ClientSoftwareName, c.ClientID) {
		c.session.countsFromNoOffset = true
	}
	if c.Version >= 3 {
		c.session.library = libraryOf(r.ClientSoftwareName)
		s.log.Debug("client", zap.String("host", c.session.clientHost),
			zap.String("software", truncateSoftware(r.ClientSoftwareName)),
			zap.String("version", truncateSoftware(r.ClientSoftwareVersion)))
	}
	out.ApiKeys = s.keys
	s.addFeatures(out)
	return ready{Response: out}, nil
}

func (s *Service) checkApiVersions(r *kmsg.ApiVersionsRequest) error {
	if r.Version < 3 {
		return nil
	}
	if !softwareName.MatchString(r.ClientSoftwareName) ||
		!softwareName.MatchString(r.ClientSoftwareVersion) {
		return fmt.Errorf("%w: malformed client software name or version", errInvalidRequest)
	}
	if r.Version < 5 {
		return nil
	}
	if (r.ClusterID == nil) != (r.NodeID == -1) {
		return fmt.Errorf("%w: cluster ID and node ID must be set together", errInvalidRequest)
	}
	if r.ClusterID == nil {
		return nil
	}
	if *r.ClusterID != s.o.Replicas.Image().ClusterID() || r.NodeID != s.o.Replicas.NodeID() {
		return fmt.Errorf("%w: the request is for another cluster or node", errRebootstrap)
	}
	return nil
}

// unsupportedApiVersions builds the response to an ApiVersions request with an unknown version.
func (s *Service) unsupportedApiVersions() *kmsg.ApiVersionsResponse {
	out := kmsg.NewPtrApiVersionsResponse()
	out.Version = 0
	out.ErrorCode = kerr.UnsupportedVersion.Code
	k := kmsg.NewApiVersionsResponseApiKey()
	own := s.rows[apiVersionsKey]
	k.ApiKey, k.MinVersion, k.MaxVersion = own.key, own.min, own.max
	out.ApiKeys = append(out.ApiKeys, k)
	return out
}

func truncateSoftware(text string) string { return text[:min(len(text), softwareBytesMax)] }
