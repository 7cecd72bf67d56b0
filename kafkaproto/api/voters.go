package api

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// voterChangeError returns the error for a request to change the voters. The codes and the order of
// the checks match Kafka with a static quorum (kraft.version 0).
func (s *Service) voterChangeError(cluster *string, complete bool) error {
	switch own := s.o.Replicas.Image().ClusterID(); {
	case cluster != nil && *cluster != own:
		return refusef(kerr.InconsistentClusterID, "this is cluster %s, not %s", own, *cluster)
	case !complete:
		return refusef(kerr.InvalidRequest,
			"a voter needs a node ID and a directory ID, and a new voter also needs a listener")
	case s.o.Cluster != nil:
		return refusef(kerr.UnsupportedVersion,
			"the cluster selects its quorum voters automatically; add a broker with chronos serve --join")
	default:
		return refusef(kerr.UnsupportedVersion, "this server is the only voter; that cannot be changed")
	}
}

func isValidVoter(id int32, directory [16]byte) bool { return id >= 0 && directory != [16]byte{} }

// AddRaftVoter (key 80) rejects every valid request with UNSUPPORTED_VERSION.
func (s *Service) addRaftVoter(c *call, r *kmsg.AddRaftVoterRequest) (Reply, error) {
	out := kmsg.NewPtrAddRaftVoterResponse()
	out.Version = c.Version
	err := s.voterChangeError(r.ClusterID,
		isValidVoter(r.VoterID, r.VoterDirectoryID) && len(r.Listeners) > 0)
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
	return ready{Response: out}, nil
}

// RemoveRaftVoter (key 81) rejects every valid request with UNSUPPORTED_VERSION.
func (s *Service) removeRaftVoter(c *call, r *kmsg.RemoveRaftVoterRequest) (Reply, error) {
	out := kmsg.NewPtrRemoveRaftVoterResponse()
	out.Version = c.Version
	err := s.voterChangeError(r.ClusterID, isValidVoter(r.VoterID, r.VoterDirectoryID))
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
	return ready{Response: out}, nil
}

// UnregisterController (key 94) requests the permanent removal of a controller.
//
// Behavior:
//   - Every broker counts as a controller until it is removed, so a broker's ID gets
//     INVALID_REQUEST. Any other ID gets CONTROLLER_ID_NOT_REGISTERED.
func (s *Service) unregisterController(
	c *call, r *kmsg.UnregisterControllerRequest,
) (Reply, error) {
	out := kmsg.NewPtrUnregisterControllerResponse()
	out.Version = c.Version
	err := refusef(kerr.ControllerIDNotRegistered, "there is no controller %d", r.ControllerID)
	if v := s.view(); v != nil && v.Broker(r.ControllerID) != nil {
		err = cannotUnregister(r.ControllerID, "is also a controller")
	} else if r.ControllerID == s.o.Replicas.NodeID() {
		err = refusef(kerr.InvalidRequest,
			"controller %d is the only controller and cannot be unregistered", r.ControllerID)
	}
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
	return ready{Response: out}, nil
}
