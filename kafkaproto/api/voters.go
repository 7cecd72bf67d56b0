package api

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fixedVoters has the codes of a Kafka whose voters are set in its config (kraft.version 0), in the
// order of its checks.
func (s *Service) fixedVoters(cluster *string, complete bool) error {
	switch own := s.o.Replicas.Image().ClusterID(); {
	case cluster != nil && *cluster != own:
		return refusef(kerr.InconsistentClusterID, "this is cluster %s, not %s", own, *cluster)
	case !complete:
		return refusef(kerr.InvalidRequest,
			"a voter needs a node id and a directory id, and a new one a listener too")
	case s.o.Cluster != nil:
		return refusef(kerr.UnsupportedVersion,
			"the cluster chooses its voters by itself; a broker comes in with chronos serve --join")
	default:
		return refusef(kerr.UnsupportedVersion, "this server is the only voter; that cannot be changed")
	}
}

func namesVoter(id int32, directory [16]byte) bool { return id >= 0 && directory != [16]byte{} }

// AddRaftVoter (key 80): a valid request is refused with UNSUPPORTED_VERSION.
func (s *Service) addRaftVoter(c *call, r *kmsg.AddRaftVoterRequest) (Reply, error) {
	out := kmsg.NewPtrAddRaftVoterResponse()
	out.Version = c.Version
	err := s.fixedVoters(r.ClusterID,
		namesVoter(r.VoterID, r.VoterDirectoryID) && len(r.Listeners) > 0)
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
	return ready{Response: out}, nil
}

// RemoveRaftVoter (key 81): likewise.
func (s *Service) removeRaftVoter(c *call, r *kmsg.RemoveRaftVoterRequest) (Reply, error) {
	out := kmsg.NewPtrRemoveRaftVoterResponse()
	out.Version = c.Version
	err := s.fixedVoters(r.ClusterID, namesVoter(r.VoterID, r.VoterDirectoryID))
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
	return ready{Response: out}, nil
}

// UnregisterController (key 94): forget a controller that is gone for good.
//
// Behavior:
//   - Every broker is one, and none can be removed: INVALID_REQUEST. Every other id gets
//     CONTROLLER_ID_NOT_REGISTERED.
func (s *Service) unregisterController(
	c *call, r *kmsg.UnregisterControllerRequest,
) (Reply, error) {
	out := kmsg.NewPtrUnregisterControllerResponse()
	out.Version = c.Version
	err := refusef(kerr.ControllerIDNotRegistered, "there is no controller %d", r.ControllerID)
	if v := s.view(); v != nil && v.Broker(r.ControllerID) != nil {
		err = staysInCluster(r.ControllerID)
	} else if r.ControllerID == s.o.Replicas.NodeID() {
		err = refusef(kerr.InvalidRequest, "controller %d is this server, the only one", r.ControllerID)
	}
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
	return ready{Response: out}, nil
}
