package ids

import (
	"errors"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// found writes to a machine's empty disk what an older version writes when it founds a cluster at its level.
func (s *simulation) found(m *machine) error {
	o := s.options(s.newRand(), &process{machine: m, life: s.ctx})
	o.PeerListener, o.Config.Cluster.Peers = nil, ""
	single, err := server.Start(s.ctx, o)
	if err == nil {
		err = single.Close()
	}
	if err != nil {
		return err
	}
	store, err := metadata.OpenStore(metadata.StoreOptions{
		FS: m.disk, Dir: dataDir + "/" + datadir.Metadata, Clock: clock.Real(), Logger: zap.NewNop(),
	})
	if err != nil {
		return err
	}
	self := metadata.Broker{
		Node: int32(m.id), Incarnation: topology.FirstIncarnation, Weight: int32(o.Config.Cluster.Weight),
		PeerAddr: addrOf(peerPorts + m.id).String(), ClientAddr: addrOf(kafkaPorts + m.id).String(),
	}
	bootstrap := topology.PlanBootstrap(store.Image(), self)
	bootstrap.Level = s.level()
	identity := datadir.Identity{ClusterID: store.Image().ClusterID(), Node: self.Node, Incarnation: self.Incarnation}
	return errors.Join(log.MarkCluster(m.disk, dataDir), m.disk.WriteFileAtomic(dataDir+"/broker", identity.Encode()),
		store.Bootstrap(bootstrap), store.Close())
}
